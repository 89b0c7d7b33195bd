//! Compaction on a cluster of three nodes.

mod failures;
mod fixture;
mod records;
mod scheduling;
