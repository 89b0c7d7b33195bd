//! The web console. `routes` applies the security checks to the table in `rows`, and the other modules test behavior.

mod actions;
mod browser;
mod groups;
pub(super) mod log;
mod overview;
mod port;
mod produce;
mod queue_data;
mod queues;
mod records;
mod routes;
mod rows;
mod sessions;
mod site;
mod topics;
mod trace_data;
mod traces;
