//! Queue administration: group policies, queue depth, dead letters, cancellation and schedules. Any node accepts these calls.
//!
//! The calls are methods of [`crate::Admin`].

mod cancel;
mod dead_letters;
mod policy;
mod schedules;
mod settings;
mod stats;

pub use cancel::{CancelTarget, Cancelled};
pub use dead_letters::{
    Cause, Chosen, DeadLetter, DeadLetterDetails, DeadLetterRun, DeadLetters, Progress, ReplayTo,
};
pub use flotilla_types::rate::{InvalidRate, Rate};
pub use flotilla_types::schedule::Recurrence;
pub use flotilla_types::selector::{InvalidSelector, Selector};
pub use flotilla_types::share::{InvalidShare, Share};
pub use policy::{QueueGroup, QueuePolicy, QueueWarning};
pub use schedules::{Schedule, ScheduleSpec};
pub use settings::{QueueChanges, QueueSettings};
pub use stats::{Depth, QueueDetails, QueueRetention, QueueStats, SideStats};
