//! Moves a partition's log start, and accounts for the queue records that this deletes before they are settled.

use super::Core;
use crate::metrics::CauseLabel;
use flotilla_machine::Command;
use flotilla_raft::Shard;
use flotilla_types::{FeatureLevel, GroupId, Offset, TimestampMs};

/// Why unsettled records are deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DropCause {
    /// The partition exceeds `retention_bytes`.
    Size,
    /// An operator requested it.
    Trim,
}

/// A trim that is about to be proposed.
#[derive(Debug)]
pub(crate) struct PlannedTrim {
    pub command: Command,
    /// Each group that has unsettled records below the new start: their number, and its stored count so far.
    unsettled: Vec<(GroupId, u64, u64)>,
}

impl Core {
    pub(crate) fn plan_trim(&self, shard: &Shard, log_start: Offset, now: TimestampMs) -> PlannedTrim {
        let unsettled: Vec<_> = shard.read(|state| {
            let queues = state.partition().into_iter().flat_map(|partition| partition.queues().iter());
            let behind = queues.filter(|(_, queue)| queue.start() < log_start);
            behind.map(|(group, queue)| (group.clone(), queue.open(log_start), queue.dropped())).collect()
        });
        let is_counted = self.serving().is_ok_and(|serving| serving.host.level() >= FeatureLevel::RETENTION);
        let command = if is_counted && !unsettled.is_empty() {
            Command::Discard { log_start, now }
        } else {
            Command::Trim { log_start, now }
        };
        PlannedTrim { command, unsettled }
    }

    /// Counts and logs the records that an applied trim has dropped.
    pub(crate) fn report_dropped(&self, shard: &Shard, trim: &PlannedTrim, cause: DropCause) {
        let routes = self.routes();
        let Some((topic, partition, _)) = routes.of_shard(shard.id()) else { return };
        let cause = match cause {
            DropCause::Size => "size",
            DropCause::Trim => "trim",
        };
        for (group, planned, before) in &trim.unsettled {
            // The stored count is exact: it leaves out what was settled while the trim was in flight.
            let records = if matches!(trim.command, Command::Discard { .. }) {
                let after = shard.read(|state| Some(state.partition()?.queues().get(group)?.dropped()));
                after.unwrap_or(0).saturating_sub(*before)
            } else {
                *planned
            };
            if records > 0 {
                self.metrics.queue_dropped.get_or_create(&CauseLabel { cause }).inc_by(records);
                tracing::warn!(%group, topic = %topic.name, %partition, records, cause, "unsettled records dropped");
            }
        }
    }

    /// The groups that keep records of a partition led here beyond its retention time, each with their number.
    pub(crate) fn past_retention(&self, shard: &Shard) -> Vec<(GroupId, u64)> {
        let Some(expired) = self.expired.lock().get(&shard.id()).copied() else { return Vec::new() };
        shard.read(|state| {
            let queues = state.partition().into_iter().flat_map(|partition| partition.queues().iter());
            let holding = queues.filter(|(_, queue)| queue.start() < expired);
            holding.map(|(group, queue)| (group.clone(), expired.get() - queue.start().get())).collect()
        })
    }
}
