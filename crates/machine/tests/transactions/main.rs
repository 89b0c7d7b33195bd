//! Transactions over a coordinator, two partitions and a group, with messages that come late and twice.
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

#[path = "../harness/mod.rs"]
mod harness;

mod bounds;
mod coordinator;
mod groups;
mod ids;
mod kafka;
mod model;
mod settlements;
mod stories;
mod world;
