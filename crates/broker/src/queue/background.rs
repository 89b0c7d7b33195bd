//! The periodic work of a partition's leader for its queue groups.

mod maintenance;
mod retention;
pub(super) mod sweep;
