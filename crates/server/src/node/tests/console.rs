//! The web console. `routes` applies the security checks to the table in `rows`, and the other modules test behavior.

mod access;
mod actions;
mod archive;
mod browser;
mod effects;
mod groups;
mod jobs;
pub(super) mod log;
mod nodes;
mod overview;
mod port;
mod produce;
mod queue_data;
mod queues;
mod records;
mod routes;
mod rows;
mod schemas;
mod sessions;
mod site;
mod topics;
mod trace_data;
mod traces;
mod transactions;
mod warnings;
