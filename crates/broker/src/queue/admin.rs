//! Describes, changes and explains queue groups and their jobs, through any node.

mod explain;
pub(crate) mod groups;
pub(crate) mod jobs;
pub(crate) mod list;
mod overview;
pub(crate) mod seek;
pub(crate) mod stats;
pub(crate) mod warnings;
