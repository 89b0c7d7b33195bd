//! The state machines, tested through their public API with scripts, models and golden files.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod bounds;
mod chunks;
mod controller;
mod golden;
mod groups;
mod harness;
mod hostile;
mod kafka;
mod model;
mod node_changes;
mod queue;
mod released;
mod replica_sets;
mod restore;
mod rounds;
mod scripts;
mod transactions;
