//! What the process says of itself: log lines, spans and where they go.

mod conventions;
pub mod export;
mod json;
pub mod log;
mod rate_limit;
pub mod ring;
pub mod traces;

pub use log::{Levels, escape, filter, start};
