//! Validation of an operator's input, so that the CLI and the console accept the same values and give the same warnings.
//!
//! This code is not in `types`, which every user of the client library compiles.

pub mod access;
mod amount;
pub mod position;
pub mod principal_mapping;
pub mod quota;
pub mod rate;
pub mod seek;
pub mod trace_target;

pub use amount::{duration, positive_duration, size};
