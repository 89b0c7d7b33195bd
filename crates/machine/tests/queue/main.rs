//! Queue groups of a partition: settlements that come late, twice and from the wrong worker, over changes of leader.
#![allow(clippy::unwrap_used, reason = "a test fails by it")]

#[path = "../harness/mod.rs"]
mod harness;

mod bounds;
mod control;
mod formats;
mod model;
mod retention;
mod settings;
mod stories;
mod transactions;
mod world;
