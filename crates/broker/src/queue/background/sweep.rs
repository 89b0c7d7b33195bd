//! Advances the backlog of each group that this node leads, also while it has no worker.
//!
//! A group without a backlog costs nothing beyond a check of its start offset.

use crate::core::of_queues;
use crate::fetch::Isolation;
use crate::queue::QueueManager;
use crate::queue::partition::{QueuePartition, read_queue};
use crate::queue::state::budget::FATES_MIN;
use crate::queue::types::names::LETTERS_GROUP;
use flotilla_machine::queue::Queue;
use flotilla_raft::Shard;
use flotilla_types::{GroupId, Offset, ShardId};
use futures::stream::{self, StreamExt};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The interval between sweeps.
pub(in crate::queue) const SWEEP_INTERVAL: Duration = Duration::from_secs(2);
/// After a round of steps, the task sleeps for as long, up to this time, so that workers get the partitions and the CPU.
const PAUSE_MAX: Duration = Duration::from_millis(200);
/// The number of groups that take a step at once. A step mostly waits for its commit.
const CONCURRENCY: usize = 8;
/// How long a request for statistics may wait for steps, and how many it may take per partition.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(200);
const REFRESH_STEPS_MAX: usize = 64;

impl QueueManager {
    pub(super) async fn run_sweeps(&self) {
        let mut wait = SWEEP_INTERVAL;
        loop {
            tokio::time::sleep(wait).await;
            let started = self.clock.monotonic();
            self.log.filters.evict_idle(started);
            let mut pending = self.backlogs_with_work().await;
            // Each round takes one step per group, so that a large backlog does not delay the others.
            while !pending.is_empty() && self.clock.monotonic().since(started) < SWEEP_INTERVAL {
                self.local.budget.is_sweeping.store(true, Ordering::Relaxed);
                let round = self.clock.monotonic();
                let steps = stream::iter(pending.into_iter().map(step).collect::<Vec<_>>());
                pending =
                    steps.buffered(CONCURRENCY).collect::<Vec<_>>().await.into_iter().flatten().collect();
                tokio::time::sleep(self.clock.monotonic().since(round).min(PAUSE_MAX)).await;
            }
            self.local.budget.is_sweeping.store(!pending.is_empty(), Ordering::Relaxed);
            wait = SWEEP_INTERVAL.saturating_sub(self.clock.monotonic().since(started));
        }
    }

    async fn backlogs_with_work(&self) -> Vec<Arc<QueuePartition>> {
        let led: Vec<Arc<Shard>> =
            self.routes().partitions().filter_map(|(_, _, placed)| self.led(placed.shard)).collect();
        let mut pending = Vec::new();
        for shard in led {
            let end = end_of(&shard);
            for (group, ()) in of_queues(&shard, |queue| has_backlog(queue, end).then_some(())) {
                pending.extend(self.backlog_with_work(&shard, &group).await);
            }
        }
        pending
    }

    /// The internal group of a dead-letter topic has no work, because dead letters are neither delayed nor expire.
    async fn backlog_with_work(&self, shard: &Shard, group: &GroupId) -> Option<Arc<QueuePartition>> {
        if group.as_str() == LETTERS_GROUP || self.check_writable(shard.id()).is_err() {
            return None;
        }
        self.serve(shard.id(), group).await.ok().filter(|queue| queue.has_work() == Ok(true))
    }

    /// Does what the background task has not done yet, within a time limit, so that statistics include recent records.
    pub(crate) async fn refresh_backlog(&self, shards: &BTreeMap<ShardId, Arc<Shard>>, group: &GroupId) {
        let refresh = async {
            for shard in shards.values() {
                let end = end_of(shard);
                let mut next = match read_queue(shard, group, |queue| has_backlog(queue, end)) {
                    Some(true) => self.backlog_with_work(shard, group).await,
                    _ => None,
                };
                for _ in 0..REFRESH_STEPS_MAX {
                    let Some(queue) = next else { break };
                    next = step(queue).await;
                }
            }
        };
        tokio::time::timeout(REFRESH_TIMEOUT, refresh).await.ok();
    }
}

fn end_of(shard: &Shard) -> Offset {
    crate::fetch::bound(Isolation::ReadCommitted, &shard.progress())
}

/// Invalid jobs, listed keys and fates can remain after the last job.
fn has_backlog(queue: &Queue, end: Offset) -> bool {
    queue.start() < end
        || queue.parking().first().is_some()
        || !queue.parking().keys().is_empty()
        || queue.fate_count() > FATES_MIN
}

/// Returns the group if it has more work.
async fn step(queue: Arc<QueuePartition>) -> Option<Arc<QueuePartition>> {
    let has_more = queue.advance().await.unwrap_or_else(|error| {
        tracing::debug!(group = %queue.group, shard = %queue.id(), %error, "cannot advance the backlog of a queue group");
        false
    });
    has_more.then_some(queue)
}
