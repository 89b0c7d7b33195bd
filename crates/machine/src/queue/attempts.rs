//! The latest attempts of a group in a partition, which show whether it is failing.

use super::{Cause, ERROR_MAX_BYTES, End};
use crate::encoding::fields;
use flotilla_types::TimestampMs;

/// The number of failures whose times are kept.
pub const LATEST_FAILURES: usize = 3;

/// A time of 0 means never.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attempts {
    /// The last acknowledgement.
    pub succeeded_at: TimestampMs,
    /// The failed attempts since then, and the time of the first.
    pub failures: u64,
    pub since: TimestampMs,
    /// The times of the last ones, newest first.
    pub failed_at: Vec<TimestampMs>,
    /// The start of the last one's reason.
    pub last_error: String,
}

fields!(Attempts { succeeded_at, failures, since, failed_at, last_error });

impl Attempts {
    /// Counts the end of a delivery.
    pub fn record(&mut self, how: &End, now: TimestampMs) {
        if let Some(reason) = how.failure() {
            if self.failures == 0 {
                self.since = now;
            }
            self.failures = self.failures.saturating_add(1);
            self.failed_at.truncate(LATEST_FAILURES - 1);
            self.failed_at.insert(0, now);
            reason[..reason.floor_char_boundary(ERROR_MAX_BYTES)].clone_into(&mut self.last_error);
        } else if *how == End::Acknowledged {
            *self = Self { succeeded_at: now, ..Self::default() };
        }
    }

    /// Follows a reset of the log time.
    pub(super) fn limit_times(&mut self, now: TimestampMs) {
        for time in self.failed_at.iter_mut().chain([&mut self.succeeded_at, &mut self.since]) {
            *time = now.min(*time);
        }
    }
}

impl End {
    /// The reason, if this ends a failed attempt.
    pub fn failure(&self) -> Option<&str> {
        match self {
            Self::Failed { reason, .. } | Self::Rejected { cause: Cause::Rejected, reason, .. } => {
                Some(reason)
            }
            Self::Acknowledged | Self::Released { .. } | Self::Suspected { .. } | Self::Rejected { .. } => {
                None
            }
        }
    }
}
