//! `flotilla export` and `flotilla apply`: the objects of a cluster as a YAML file.
//!
//! Each kind of object has a module that parses it, exports it and plans its changes. A declared and an existing object are
//! compared in their exported form, so that applying an export changes nothing.

mod acls;
pub(crate) mod apply;
pub(crate) mod export;
mod file;
mod grants;
mod plan;
mod queues;
mod quotas;
mod reader;
mod schedules;
mod schemas;
mod state;
#[cfg(test)]
mod tests;
mod topics;
