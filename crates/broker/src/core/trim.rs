//! Moves a partition's log start, and accounts for the queue records that this deletes before they are settled.

use super::Core;
use crate::routes::TopicRoute;
use crate::telemetry::metrics::{CauseLabel, DROP_CAUSES};
use bytes::Bytes;
use flotilla_machine::Command;
use flotilla_machine::queue::{Queue, Record};
use flotilla_raft::{Proposal, Shard};
use flotilla_types::topic::ResolvedSettings;
use flotilla_types::{FeatureLevel, GroupId, Offset, ShardId, TimestampMs, sqs};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{OnceLock, Weak};

/// Why unsettled records are deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DropCause {
    /// The partition exceeds `retention_bytes`.
    #[default]
    Size,
    /// The records have exceeded their retention time, and the topic or the group does not let it wait any longer.
    Delay,
    /// An operator requested it.
    Trim,
}

impl DropCause {
    const fn label(self) -> CauseLabel {
        let [size, delay, trim] = DROP_CAUSES;
        CauseLabel {
            cause: match self {
                Self::Size => size,
                Self::Delay => delay,
                Self::Trim => trim,
            },
        }
    }
}

/// Whether retention by time may pass parked jobs. The other two limits delete them by their position in the log.
pub(crate) fn passes_jobs(settings: &ResolvedSettings) -> bool {
    settings.retention_bytes.is_none() && settings.max_retention_delay.is_none()
}

/// The limits of a partition.
pub(crate) struct PartitionLimits {
    /// Those that apply to all its records.
    pub settings: ResolvedSettings,
    /// Whether `retention_bytes` is a cluster-wide default, which waits for queue groups.
    pub has_default_size: bool,
    /// The queue whose SQS messages expire after the retention time.
    pub sqs_queue: Option<GroupId>,
}

/// Stores the dead letters that a trim would otherwise lose. Implemented by the queues, which the core cannot import.
pub(crate) trait SaveDeadLetters: Send + Sync {
    /// Saves those of the records below `end`. A failure is logged and does not prevent the trim.
    fn save<'a>(&'a self, shard: &'a Shard, end: Offset, cause: DropCause) -> BoxFuture<'a, ()>;
}

/// Replayed records whose new dead letter is not stored, with their state. A trim would delete their only copy.
type Replayed = BTreeMap<(Offset, GroupId), Record>;

fn replayed_below(shard: &Shard, end: Offset) -> Replayed {
    let by_group = of_queues(shard, |queue| {
        let dead = queue.dead().take_while(|(offset, _)| *offset < end);
        let replayed = queue.replayed(end).chain(dead.filter(|(_, record)| record.is_replayed));
        Some(replayed.map(|(offset, record)| (offset, record.clone())).collect::<Vec<_>>())
    });
    let mut replayed = Replayed::new();
    for (group, records) in by_group {
        replayed.extend(records.into_iter().map(|(offset, record)| ((offset, group.clone()), record)));
    }
    replayed
}

/// The end of a trim that does not wait for unsettled records. The default trims nothing.
#[derive(Clone, Debug, Default)]
pub(crate) struct ForcedTrim {
    end: Offset,
    pub cause: DropCause,
    /// The records whose save failed. They are dropped, so that an unavailable dead-letter topic cannot fill the disk.
    unsaved: Replayed,
}

impl ForcedTrim {
    /// The end, lowered to the first replayed record that the save did not attempt. Call it from the `choose` of
    /// [`Core::propose_log_start`], which excludes a concurrent replay.
    pub(crate) fn safe_end(&self, shard: &Shard) -> Offset {
        let mut replayed = replayed_below(shard, self.end).into_iter();
        let is_new = |(key, record): &(_, Record)| self.unsaved.get(key) != Some(record);
        replayed.find(is_new).map_or(self.end, |((offset, _), _)| offset)
    }
}

/// What orders trims and the queues' work on the same records.
#[derive(Default)]
pub(crate) struct Trims {
    /// Partitions in which records are being reopened, once per request.
    suspended: Mutex<Vec<ShardId>>,
    /// The last log start that this node has proposed for each partition.
    pub proposed: Mutex<BTreeMap<ShardId, Offset>>,
    /// Why each partition's last trim that did not wait for a group was made. Parked jobs are dropped after the trim.
    pub causes: Mutex<BTreeMap<ShardId, DropCause>>,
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
    /// Each group that has unsettled records below the new start, with its stored count of dropped records.
    unsettled: Vec<(GroupId, u64)>,
}

impl Core {
    /// In a queue that SQS has created, `max_retention_delay` applies only to the SQS messages of that queue.
    pub(crate) fn partition_limits(&self, topic: &TopicRoute, shard: &Shard) -> PartitionLimits {
        let (mut settings, mut sqs_queue) = (topic.resolved, None);
        if settings.max_retention_delay == Some(sqs::RETENTION_DELAY) && self.has_level(FeatureLevel::V0_5) {
            let owners = of_queues(shard, |queue| queue.settings().owns_dead_letters.filter(|owns| *owns));
            sqs_queue = owners
                .into_iter()
                .map(|(group, _)| group)
                .find(|group| group.as_str() == topic.name.as_str());
            // The queue may have been deleted while another group has kept its topic.
            if sqs_queue.is_some() || settings.max_batch_bytes == sqs::BATCH_MAX_BYTES as usize {
                settings.max_retention_delay = None;
            }
        }
        PartitionLimits { settings, has_default_size: topic.config.retention_bytes.is_none(), sqs_queue }
    }

    pub(crate) fn suspend_trims(&self, shard: ShardId) -> TrimsSuspended<'_> {
        self.trims.suspended.lock().push(shard);
        TrimsSuspended { trims: &self.trims, shard }
    }

    /// Runs before a trim that does not wait for unsettled records.
    pub(crate) async fn save_dead_letters(&self, shard: &Shard, end: Offset, cause: DropCause) -> ForcedTrim {
        let before = replayed_below(shard, end);
        if let Some(queues) = self.trims.dead_letters.get().and_then(Weak::upgrade) {
            queues.save(shard, end, cause).await;
        }
        let mut unsaved = replayed_below(shard, end);
        // Any other record was replayed or returned during the save, so the next save covers it.
        unsaved
            .retain(|key, record| before.get(key).is_some_and(|old| old == record || record.dead.is_some()));
        // A record with a pending settlement can be saved only after its transaction has ended, so the trim waits.
        unsaved.retain(|(offset, group), _| {
            shard.read(|state| {
                let queue = state.partition().and_then(|partition| partition.queues().get(group));
                queue.is_none_or(|queue| queue.pending(*offset).is_none())
            })
        });
        ForcedTrim { end, cause, unsaved }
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
        let log_start = choose()?;
        self.trims.proposed.lock().insert(shard.id(), log_start);
        let trim = self.plan_trim(shard, log_start, now);
        let proposal = shard.propose(trim.command.clone(), Bytes::new());
        Some((trim, proposal))
    }

    /// Proposes a log start that no unsettled job is lost to. Returns `false` while trims are suspended.
    pub(crate) fn propose_keeping_jobs(&self, shard: &Shard, log_start: Offset, now: TimestampMs) -> bool {
        let suspended = self.trims.suspended.lock();
        if !suspended.contains(&shard.id()) {
            self.trims.proposed.lock().insert(shard.id(), log_start);
            drop(shard.propose(Command::TrimKeepingJobs { log_start, now }, Bytes::new()));
        }
        !suspended.contains(&shard.id())
    }

    fn plan_trim(&self, shard: &Shard, log_start: Offset, now: TimestampMs) -> PlannedTrim {
        let unsettled = of_queues(shard, |queue| (queue.start() < log_start).then(|| queue.dropped()));
        let has_ids =
            shard.read(|state| state.partition().is_some_and(|state| !state.message_ids().is_empty()));
        let command = if has_ids {
            Command::TrimKeepingIds { log_start, now }
        } else if unsettled.is_empty() {
            Command::Trim { log_start, now }
        } else {
            Command::Discard { log_start, now }
        };
        PlannedTrim { command, unsettled }
    }

    /// Counts and logs the records that an applied trim has dropped.
    pub(crate) fn report_dropped(&self, shard: &Shard, trim: &PlannedTrim, cause: DropCause) {
        if !trim.unsettled.is_empty() {
            self.trims.causes.lock().insert(shard.id(), cause);
        }
        for (group, before) in &trim.unsettled {
            // The stored count is exact: it leaves out what was settled while the trim was in flight.
            let after = shard.read(|state| Some(state.partition()?.queues().get(group)?.dropped()));
            self.count_dropped(shard, group, after.unwrap_or(0).saturating_sub(*before));
        }
    }

    /// Counts and logs records that the partition's last forced trim has dropped.
    pub(crate) fn count_dropped(&self, shard: &Shard, group: &GroupId, records: u64) {
        let routes = self.routes();
        if let Some((topic, partition, _)) = routes.of_shard(shard.id()).filter(|_| records > 0) {
            let label = self.trims.causes.lock().get(&shard.id()).copied().unwrap_or_default().label();
            self.metrics.queue_dropped.get_or_create(&label).inc_by(records);
            tracing::warn!(%group, topic = %topic.name, %partition, records, cause = label.cause, "unsettled records dropped");
        }
    }

    /// The groups that keep records of a partition led here beyond its retention time, each with their number.
    pub(crate) fn past_retention(&self, shard: &Shard) -> Vec<(GroupId, u64)> {
        let Some(expired) = self.expired.lock().get(&shard.id()).copied() else { return Vec::new() };
        let log_start = shard.progress().log_start;
        of_queues(shard, |queue| {
            queue
                .retained_from()
                .map(|from| from.max(log_start))
                .filter(|from| *from < expired)
                .map(|from| expired.get() - from.get())
        })
    }

    /// Like `past_retention`, without the groups that only wait for delayed jobs.
    pub(crate) fn late_past_retention(&self, shard: &Shard) -> Vec<(GroupId, u64)> {
        let mut groups = self.past_retention(shard);
        groups
            .retain(|(group, _)| !self.notices.delayed_groups.lock().contains(&(shard.id(), group.clone())));
        groups
    }
}

/// What `read` finds in each queue group of a partition.
pub(crate) fn of_queues<T>(shard: &Shard, read: impl Fn(&Queue) -> Option<T>) -> Vec<(GroupId, T)> {
    shard.read(|state| {
        let queues = state.partition().into_iter().flat_map(|partition| partition.queues().iter());
        queues.filter_map(|(group, queue)| read(queue).map(|found| (group.clone(), found))).collect()
    })
}
