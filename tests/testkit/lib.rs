//! Helpers for the tests of all crates: waiting for a condition, and recording spans.

mod spans;
mod wait;

pub use spans::RecordedSpans;
pub use wait::{Outcome, PROGRESS, eventually, until};
