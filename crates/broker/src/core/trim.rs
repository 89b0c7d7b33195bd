//! Moves a partition's log start, and accounts for the queue records that this deletes before they are settled.

use super::Core;
use crate::metrics::{CauseLabel, DROP_CAUSES};
use bytes::Bytes;
use flotilla_machine::Command;
use flotilla_machine::queue::Queue;
use flotilla_raft::{Proposal, Shard};
use flotilla_types::{FeatureLevel, GroupId, Offset, ShardId, TimestampMs};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::sync::{OnceLock, Weak};

/// Why unsettled records are deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DropCause {
    /// The partition exceeds `retention_bytes`.
    Size,
    /// An operator requested it.
    Trim,
}

impl DropCause {
    const fn label(self) -> CauseLabel {
        let [size, trim] = DROP_CAUSES;
        CauseLabel {
            cause: match self {
                Self::Size => size,
                Self::Trim => trim,
            },
        }
    }
}

/// Stores the dead letters that a trim would otherwise lose. Implemented by the queues, which the core cannot import.
pub(crate) trait SaveDeadLetters: Send + Sync {
    /// Saves those of the records below `end`. Returns false after a failure, which is logged and does not prevent the
    /// trim.
    fn save<'a>(&'a self, shard: &'a Shard, end: Offset, cause: DropCause) -> BoxFuture<'a, bool>;
}

/// The end of a trim that does not wait for unsettled records. The default trims nothing.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ForcedTrim {
    end: Offset,
    /// Whether all replayed records below `end` became dead letters again.
    is_saved: bool,
}

impl ForcedTrim {
    /// The end, lowered to the first record that was replayed after the save: that record has no dead letter. Call it
    /// from the `choose` of [`Core::propose_log_start`], which excludes a concurrent replay.
    pub(crate) fn safe_end(self, shard: &Shard) -> Offset {
        if !self.is_saved {
            return self.end;
        }
        let replayed = of_queues(shard, |queue| queue.replayed(self.end).next().map(|(offset, _)| offset));
        replayed.into_iter().map(|(_, offset)| offset).min().unwrap_or(self.end)
    }
}

/// What orders trims and the queues' work on the same records.
#[derive(Default)]
pub(crate) struct Trims {
    /// Partitions in which records are being reopened, once per request.
    suspended: Mutex<Vec<ShardId>>,
    /// Set once, when the broker is assembled.
    pub dead_letters: OnceLock<Weak<dyn SaveDeadLetters>>,
}

/// Suspends the trims of a partition while records are reopened: a trim that is planned before a record is open again,
/// and applied afterwards, would delete it.
pub(crate) struct TrimsSuspended<'a> {
    trims: &'a Trims,
    shard: ShardId,
}

impl Drop for TrimsSuspended<'_> {
    fn drop(&mut self) {
        let mut suspended = self.trims.suspended.lock();
        if let Some(position) = suspended.iter().position(|shard| *shard == self.shard) {
            suspended.swap_remove(position);
        }
    }
}

/// A trim that is about to be proposed.
#[derive(Debug)]
pub(crate) struct PlannedTrim {
    command: Command,
    /// Each group that has unsettled records below the new start: their number, and its stored count so far.
    unsettled: Vec<(GroupId, (u64, u64))>,
}

impl Core {
    pub(crate) fn suspend_trims(&self, shard: ShardId) -> TrimsSuspended<'_> {
        self.trims.suspended.lock().push(shard);
        TrimsSuspended { trims: &self.trims, shard }
    }

    /// Runs before a trim that does not wait for unsettled records.
    pub(crate) async fn save_dead_letters(&self, shard: &Shard, end: Offset, cause: DropCause) -> ForcedTrim {
        let is_saved = match self.trims.dead_letters.get().and_then(Weak::upgrade) {
            Some(queues) => queues.save(shard, end, cause).await,
            None => false,
        };
        ForcedTrim { end, is_saved }
    }

    /// Proposes the log start that `choose` returns. `None` if it returns none, or while trims are suspended.
    pub(crate) fn propose_log_start(
        &self,
        shard: &Shard,
        now: TimestampMs,
        choose: impl FnOnce() -> Option<Offset>,
    ) -> Option<(PlannedTrim, Proposal)> {
        // Held until the proposal has its place in the log.
        let suspended = self.trims.suspended.lock();
        if suspended.contains(&shard.id()) {
            return None;
        }
        let trim = self.plan_trim(shard, choose()?, now);
        let proposal = shard.propose(trim.command.clone(), Bytes::new());
        Some((trim, proposal))
    }

    fn plan_trim(&self, shard: &Shard, log_start: Offset, now: TimestampMs) -> PlannedTrim {
        let unsettled = of_queues(shard, |queue| {
            (queue.start() < log_start).then(|| (queue.open(log_start), queue.dropped()))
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
        let label = cause.label();
        let cause = label.cause;
        for (group, (planned, before)) in &trim.unsettled {
            // The stored count is exact: it leaves out what was settled while the trim was in flight.
            let records = if matches!(trim.command, Command::Discard { .. }) {
                let after = shard.read(|state| Some(state.partition()?.queues().get(group)?.dropped()));
                after.unwrap_or(0).saturating_sub(*before)
            } else {
                *planned
            };
            if records > 0 {
                self.metrics.queue_dropped.get_or_create(&label).inc_by(records);
                tracing::warn!(%group, topic = %topic.name, %partition, records, cause, "unsettled records dropped");
            }
        }
    }

    /// The groups that keep records of a partition led here beyond its retention time, each with their number.
    pub(crate) fn past_retention(&self, shard: &Shard) -> Vec<(GroupId, u64)> {
        let Some(expired) = self.expired.lock().get(&shard.id()).copied() else { return Vec::new() };
        of_queues(shard, |queue| (queue.start() < expired).then(|| expired.get() - queue.start().get()))
    }
}

/// What `read` finds in each queue group of a partition.
pub(crate) fn of_queues<T>(shard: &Shard, read: impl Fn(&Queue) -> Option<T>) -> Vec<(GroupId, T)> {
    shard.read(|state| {
        let queues = state.partition().into_iter().flat_map(|partition| partition.queues().iter());
        queues.filter_map(|(group, queue)| read(queue).map(|found| (group.clone(), found))).collect()
    })
}
