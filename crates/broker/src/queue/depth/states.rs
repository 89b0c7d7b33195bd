//! The unsettled jobs by their [state](crate::queue::JobState).

use super::Depth;
use crate::queue::QueueManager;
use flotilla_raft::Shard;
use flotilla_types::GroupId;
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

impl QueueManager {
    /// The second argument of [`JobCounts::new`].
    pub(in crate::queue) fn retrying_here(&self, shard: &Shard, group: &GroupId) -> (u64, u64) {
        let now = self.clock.wall();
        let retrying = shard.read(|state| {
            let partition = state.partition()?;
            Some(partition.queues().get(group)?.retrying(partition.log_time().max(now)))
        });
        retrying.map_or((0, 0), |retrying| (retrying.in_backoff, retrying.due))
    }

    /// The jobs of a group in a partition that this node leads, and its depth.
    pub(crate) async fn jobs_here(&self, shard: &Shard, group: &GroupId) -> (JobCounts, Depth) {
        let depth = match self.depth_here(shard, group).await {
            Some(depth) => depth,
            None => self.depth_of_log(shard).await,
        };
        (JobCounts::new(&depth, self.retrying_here(shard, group)), depth)
    }
}
