//! The unsettled jobs by their [state](crate::queue::JobState).

use super::Depth;
use serde::{Deserialize, Serialize};

/// The number of jobs in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobCounts {
    /// Due, and not failed yet.
    pub waiting: u64,
    /// Delayed, snoozed or rescheduled.
    pub delayed: u64,
    /// Held by a worker.
    pub running: u64,
    /// Waiting for the next attempt.
    pub retrying: u64,
    /// Waiting for a transaction.
    pub uncommitted: u64,
    /// Dead or expired, but without a dead letter yet.
    pub dying: u64,
}

impl JobCounts {
    /// `retrying` has the retrying jobs that are in their backoff, and those that are due.
    pub(crate) fn new(depth: &Depth, (in_backoff, due): (u64, u64)) -> Self {
        // The sources are not read atomically, and a backoff may have ended in only one of them.
        let ready = depth.available + depth.blocked;
        let retrying = (in_backoff + due).min(ready + depth.delayed);
        let of_delayed = in_backoff.max(retrying.saturating_sub(ready)).min(depth.delayed).min(retrying);
        Self {
            waiting: ready - (retrying - of_delayed),
            delayed: depth.delayed - of_delayed,
            running: depth.acquired,
            retrying,
            uncommitted: depth.in_transaction,
            dying: depth.archiving,
        }
    }

    /// The depth.
    pub const fn total(&self) -> u64 {
        self.waiting + self.delayed + self.running + self.retrying + self.uncommitted + self.dying
    }

    /// Adds another partition.
    pub fn add(&mut self, other: Self) {
        self.waiting += other.waiting;
        self.delayed += other.delayed;
        self.running += other.running;
        self.retrying += other.retrying;
        self.uncommitted += other.uncommitted;
        self.dying += other.dying;
    }
}
