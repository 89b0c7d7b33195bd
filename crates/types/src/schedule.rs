//! The rule of a recurring schedule. The broker validates and evaluates it.

use crate::duration;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// The header with the name of the schedule that produced a record.
pub const NAME_HEADER: &str = "schedule.name";
/// The header with the time at which that record was due, in RFC 3339.
pub const TIME_HEADER: &str = "schedule.time";

/// When a schedule is due.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Recurrence {
    /// At a fixed interval, starting one interval after the schedule is created or resumed.
    Every(Duration),
    /// At the local times that match a cron expression.
    Cron {
        /// Minute, hour, day of month, month and day of week.
        expression: String,
        /// An IANA time zone, such as `Europe/Berlin`.
        zone: String,
    },
}

/// Further settings of a schedule. The defaults describe one that was stored without them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleOptions {
    /// Each record expires this long after it was produced.
    pub expire_after: Option<Duration>,
    /// Whether the schedule moves to the partition of its key when partitions are added.
    pub follows_key: bool,
    /// Whether steps in its expression have the same meaning as in Debian's cron.
    pub is_debian_cron: bool,
}

impl fmt::Display for Recurrence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Every(interval) => write!(f, "every {}", duration::format(*interval)),
            Self::Cron { expression, zone } => write!(f, "{expression} ({zone})"),
        }
    }
}
