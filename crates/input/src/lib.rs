//! Validation of an operator's input, so that the CLI and the console accept the same values and give the same warnings.

pub mod access;
mod amount;
pub mod position;
pub mod principal_mapping;
pub mod quota;
pub mod rate;
pub mod seek;
pub mod trace_target;

pub use amount::{duration, positive_duration, size};
