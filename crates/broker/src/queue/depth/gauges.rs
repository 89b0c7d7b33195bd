//! The gauges that describe a whole group, as far as this node leads its partitions.

use super::Depth;
use crate::groups::status::GroupStatus;
use crate::queue::QueueManager;
use crate::queue::partition::read_queue;
use crate::queue::types::names::LETTERS_GROUP;
use crate::telemetry::metrics::GroupLabel;
use flotilla_raft::Shard;
use flotilla_types::GroupId;
use std::collections::BTreeMap;

/// Each group's runnable jobs and status.
#[derive(Debug, Default)]
pub(in crate::queue) struct Gauges(BTreeMap<GroupId, (u64, GroupStatus)>);

impl Gauges {
    /// Adds a partition of a group.
    pub fn add(&mut self, queues: &QueueManager, shard: &Shard, group: &GroupId, depth: &Depth) {
        let now = queues.clock.wall();
        let limits =
            read_queue(shard, group, |queue| (queue.paused_until(now), queue.policy().max_in_flight));
        let Some((paused_until, max_in_flight)) = limits.filter(|_| group.as_str() != LETTERS_GROUP) else {
            return;
        };
        let is_paused = paused_until.is_some();
        let capacity = if is_paused { 0 } else { u64::from(max_in_flight).saturating_sub(depth.acquired) };
        let (streak, _) = queues.attempts_here(shard, group);
        let (runnable, status) = self.0.entry(group.clone()).or_default();
        *runnable += depth.acquired + depth.available.min(capacity);
        *status = status.merge(GroupStatus::of_queue(0, false, is_paused, streak));
    }

    /// Replaces the series of the previous round.
    pub fn show(self, queues: &QueueManager) {
        let (now, mut runnable, mut failing) = (queues.clock.wall(), Vec::new(), Vec::new());
        for (group, (jobs, status)) in self.0 {
            let label = GroupLabel { group: group.to_string() };
            runnable.push((label.clone(), jobs as i64));
            failing.push((label, i64::from(status.is_failing(now))));
        }
        queues.metrics.queue_runnable.show(runnable);
        queues.metrics.queue_failing.show(failing);
    }
}
