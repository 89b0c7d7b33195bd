//! Queue administration: group policies, queue depth and dead letters. Any node accepts these calls.
//!
//! The calls are methods of [`crate::Admin`].

mod dead_letters;
mod policy;
mod settings;
mod stats;

pub use dead_letters::{
    Cause, Chosen, DeadLetter, DeadLetterDetails, DeadLetterRun, DeadLetters, Progress, ReplayTo,
};
pub use flotilla_types::rate::{InvalidRate, Rate};
pub use flotilla_types::share::{InvalidShare, Share};
pub use policy::{QueueGroup, QueuePolicy, QueueWarning};
pub use settings::{QueueChanges, QueueSettings};
pub use stats::{Depth, QueueDetails, QueueRetention, QueueStats, SideStats};
