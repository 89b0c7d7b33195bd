//! Queue administration: queues, group policies, queue depth, jobs, dead letters and schedules. Any node accepts these calls.
//!
//! The calls are methods of [`crate::Admin`].

mod cancel;
mod dead_letters;
mod jobs;
mod overview;
mod policy;
mod queues;
mod reschedule;
mod resolve;
mod schedules;
mod selector;
mod settings;
mod stats;
mod wait;

pub use cancel::Cancelled;
pub use dead_letters::{
    Cause, Chosen, DeadLetter, DeadLetterDetails, DeadLetterRun, DeadLetters, Progress, ReplayTo,
};
pub use flotilla_types::api::QueueStart;
pub use flotilla_types::queue_settings::InvalidSetting;
pub use flotilla_types::rate::{InvalidRate, Rate};
pub use flotilla_types::schedule::Recurrence;
pub use flotilla_types::selector::{InvalidSelector, Selector};
pub use flotilla_types::share::{InvalidShare, Share};
pub use jobs::{Job, JobPage, JobQuery, JobState};
pub use overview::{QueueOverview, QueueState};
pub use policy::{QueueGroup, QueuePolicy, QueueWarning};
pub use queues::{DeleteOptions, DeletedQueue, UNTIL_RESUMED};
pub use reschedule::{Due, Rescheduled};
pub use resolve::ResolvedQueue;
pub use schedules::{Schedule, ScheduleSpec};
pub use selector::{ChangeOptions, JobSelector, JobSelector as CancelTarget};
pub use settings::{QueueChanges, QueueSettings};
pub use stats::{Depth, QueueDetails, QueueRetention, QueueStats, SideStats};
pub use wait::JobAddress;
