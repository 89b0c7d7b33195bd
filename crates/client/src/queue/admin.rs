//! Queues from outside: policies of groups, how deep queues are, and dead letters. Any node answers.
//!
//! The calls are methods of [`crate::Admin`].

mod dead_letters;
mod policy;
mod stats;

pub use dead_letters::{Cause, Chosen, DeadLetter, DeadLetterRun, DeadLetters, Progress, ReplayTo};
pub use policy::{QueueGroup, QueuePolicy, QueueWarning};
pub use stats::{Depth, QueueRetention, QueueStats};
