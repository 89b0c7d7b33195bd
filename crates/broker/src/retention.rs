//! Retention by time and size, and the checkpoints of idle partitions. Each node handles the partitions that it leads.
//!
//! A round first determines what is due in every partition, and then confirms the settings with the controller. In this
//! order, a record that was appended after a change of the settings is never deleted by the earlier ones.

mod confirmation;
#[cfg(test)]
mod settings_tests;

use crate::core::followers::Followers;
use crate::core::{DropCause, PartitionLimits, of_queues, passes_jobs};
use crate::expiry::{Kept, Limits, Standing, deletion_time, standing, start_by_size, start_by_time};
use crate::fetch::{self, Reader};
use crate::queue::QueueManager;
use crate::queue::admin::jobs::ExpiryCursor;
use crate::routes::TopicRoute;
use crate::telemetry::metrics::GroupPartitionLabels;
use confirmation::Confirmation;
use flotilla_machine::Command;
use flotilla_machine::queue::Queue;
use flotilla_raft::Shard;
use flotilla_types::topic::ResolvedSettings;
use flotilla_types::{Monotonic, Offset, ShardId, TimestampMs};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// On quiet partitions a checkpoint is made after this share of the retention time.
const CHECKPOINTS_PER_RETENTION: i64 = 10;
/// The same where records are kept for ever.
const CHECKPOINT_EVERY: Duration = Duration::from_secs(24 * 3600);
/// Longest time that retention by time waits for the records of all queue groups.
const RECORDS_TIMEOUT: Duration = Duration::from_secs(3600);
/// Interval between two searches for the records that dead letters refer to.
const REFERENCES_INTERVAL: Duration = Duration::from_secs(60);
/// Pairs of group and partition in the metric of records past their retention.
const SHOWN_MAX: usize = 1_000;

/// Measures the age of records whose append time lies in the future: those below `end` existed at `at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Observed {
    end: Offset,
    at: Monotonic,
    /// Records below this offset are known to be older than the retention.
    expired: Offset,
}

/// What a leader remembers of a partition from round to round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Memory {
    kept: Kept,
    observed: Option<Observed>,
    /// Since when records have been due while some queue groups had no record.
    awaits_records: Option<Monotonic>,
    expiry: ExpiryCursor,
    /// The first record that a dead letter without a copy needs, and when that was determined.
    referenced: Option<(Offset, Monotonic)>,
}

/// The records of a partition that its topic's settings allow to delete.
#[derive(Clone, Copy, Debug)]
struct Due {
    /// The records below this offset are deleted once all queue groups have settled them.
    if_settled: Offset,
    /// The records below this offset are older than the retention time.
    expired: Offset,
    /// The records below this offset are deleted in any case.
    forced: Offset,
    cause: DropCause,
    now: TimestampMs,
}

pub(crate) async fn keep_retention(queues: Arc<QueueManager>) {
    let mut memories = BTreeMap::new();
    loop {
        tokio::time::sleep(queues.config.retention_interval).await;
        retain_all(&queues, &mut memories).await;
    }
}

/// One round that knows of none before.
#[cfg(test)]
pub(crate) async fn retain_once(queues: &QueueManager) {
    retain_all(queues, &mut BTreeMap::new()).await;
}

/// One round over the partitions that this node leads.
async fn retain_all(queues: &QueueManager, memories: &mut BTreeMap<ShardId, Memory>) {
    // What is left in it after the round is of partitions that are led elsewhere or are gone.
    let mut before = std::mem::take(memories);
    let routes = queues.routes();
    let (mut followers, mut past_retention, mut due) = (Followers::default(), Vec::new(), Vec::new());
    for (topic, partition, placed) in routes.partitions() {
        let Some(shard) = queues.led(placed.shard) else { continue };
        let replicas = shard.replicas();
        let lags = queues.lags.note(placed.shard, &replicas, queues.clock.monotonic());
        let lost = routes.healing.get(&placed.shard).map(|healing| &healing.lost[..]).unwrap_or_default();
        followers.note(queues.info.id, placed.replicas.len(), lost, replicas.iter().zip(lags));
        let mut memory = before.remove(&placed.shard).unwrap_or_default();
        match find_due(&queues.log.reader, &shard, &queues.partition_limits(topic, &shard), &mut memory).await
        {
            Ok(_) if topic.is_read_only() => drop(queues.expired.lock().remove(&placed.shard)),
            Ok(Some(records)) => due.push((topic, shard.clone(), records)),
            Ok(None) => maintain(&queues.log.reader, &shard, &topic.resolved),
            Err(error) => {
                tracing::warn!(shard = %placed.shard, %error, "retention postponed to the next round");
            }
        }
        memories.insert(placed.shard, memory);
        queues.check_delays(&shard, topic.resolved.retention).await;
        for (group, records) in queues.late_past_retention(&shard) {
            let (group, topic, partition) = (group.to_string(), topic.name.to_string(), partition.get());
            past_retention.push((GroupPartitionLabels { group, topic, partition }, records as i64));
        }
    }
    let mut confirmation = Confirmation::new(&queues.core);
    for (topic, shard, records) in due {
        let memory = memories.entry(shard.id()).or_default();
        delete(queues, &shard, topic, records, memory, &mut confirmation).await;
        maintain(&queues.log.reader, &shard, &topic.resolved);
    }
    confirmation.report();
    queues.expired.lock().retain(|shard, _| memories.contains_key(shard));
    queues.notices.delayed_groups.lock().retain(|(shard, _)| memories.contains_key(shard));
    let worst = queues.metrics.highest("flotilla_queue_past_retention_records", past_retention, SHOWN_MAX);
    queues.metrics.queue_past_retention.show(worst);
    followers.show(&queues.metrics);
}

/// Applies this node's copy of the settings, which may be outdated. Changes no replicated state.
async fn find_due(
    reader: &Reader,
    shard: &Shard,
    limits: &PartitionLimits,
    memory: &mut Memory,
) -> Result<Option<Due>, fetch::Error> {
    let config = &limits.settings;
    let (standing, now) = (shard.read(standing), deletion_time(reader));
    let by_time = start_by_time(reader, shard, &standing, config.retention, now).await?;
    let by_time = by_time.max(start_by_observation(reader, &standing, config, now, &mut memory.observed));
    let by_size = start_by_size(reader, shard, &standing, config.retention_bytes, &mut memory.kept).await?;
    let (if_settled, by_size) =
        if limits.has_default_size { (by_time.max(by_size), Offset(0)) } else { (by_time, by_size) };
    let longest = Limits::of(config).longest;
    let mut by_delay = Offset(0);
    if if_settled > standing.log_start {
        reader.expired.lock().insert(shard.id(), if_settled);
        by_delay = start_by_time(reader, shard, &standing, longest, now).await?;
    } else {
        reader.expired.lock().remove(&shard.id());
    }
    // Retention may have emptied the log and passed some jobs before `max_retention_delay` was set.
    let ends_passed_jobs = longest
        .is_some_and(|longest| standing.last_append < now.saturating_sub(longest.as_millis() as i64))
        && of_queues(shard, Queue::retained_from).iter().any(|(_, first)| *first < standing.log_start);
    let (forced, cause) = match by_delay.max(by_size) {
        _ if ends_passed_jobs => (standing.next_offset, DropCause::Delay),
        forced if forced <= standing.log_start => {
            (Offset(0), if if_settled > by_time { DropCause::Size } else { DropCause::Delay })
        }
        forced => (forced, if by_delay > by_size { DropCause::Delay } else { DropCause::Size }),
    };
    let is_due = if_settled > standing.log_start || forced > Offset(0);
    Ok(is_due.then_some(Due { if_settled, expired: by_time, forced, cause, now }))
}

/// Proposes a later log start, if the settings are confirmed and the queue groups allow it.
async fn delete(
    queues: &QueueManager,
    shard: &Arc<Shard>,
    topic: &TopicRoute,
    due: Due,
    memory: &mut Memory,
    confirmation: &mut Confirmation<'_>,
) {
    let Due { if_settled, expired, forced, cause, now } = due;
    let limit = queues.retention_limit(topic, shard.id()).unwrap_or(Offset(u64::MAX));
    let (mut if_settled, forced) = (if_settled.min(limit), forced.min(limit));
    // A group without a record may be missing in this partition. One lost partition must not stop retention for ever.
    let clock = queues.clock.monotonic();
    if !queues.has_queue_records()
        && clock.since(*memory.awaits_records.get_or_insert(clock)) < RECORDS_TIMEOUT
    {
        if_settled = Offset(0);
    }
    // The next two steps settle records, which is irreversible too.
    if !confirmation.confirm(topic, shard.id()).await {
        return;
    }
    if let Err(error) = queues.sync_partition(topic.id, shard).await {
        tracing::warn!(shard = %shard.id(), %error, "retention by time waits for the partition's queue groups");
        if_settled = Offset(0);
    }
    // The partition may have received its groups since `due` was determined.
    let limits = queues.partition_limits(topic, shard);
    let is_forced = cause == DropCause::Size || limits.settings.max_retention_delay.is_some();
    let forced = if is_forced { forced } else { Offset(0) };
    if let Some(group) = &limits.sqs_queue
        && let Err(error) = queues.expire_messages(shard, group, expired, &mut memory.expiry).await
    {
        tracing::warn!(shard = %shard.id(), %error, "the expiry of SQS messages is postponed to the next round");
    }
    memory.referenced = match memory.referenced.filter(|(_, at)| clock.since(*at) < REFERENCES_INTERVAL) {
        None => {
            queues.first_referenced(topic, shard).await.filter(|first| *first < if_settled).zip(Some(clock))
        }
        recent => recent,
    };
    let if_settled = memory.referenced.map_or(if_settled, |(first, _)| first.min(if_settled));
    if let Err(error) = queues.skip_to_first_letter(shard, if_settled).await {
        tracing::warn!(shard = %shard.id(), %error, "cannot prepare queue groups for retention");
    }
    let forced = queues.save_dead_letters(shard, forced, cause).await;
    let passes = || passes_jobs(&limits.settings) && queues.propose_passing_trim(shard, if_settled, now);
    if confirmation.confirm(topic, shard.id()).await
        && (passes() || queues.propose_trim(shard, if_settled, forced, now))
    {
        queues.metrics.trims.inc();
    }
}

/// Proposes the maintenance that appends would otherwise cause. It deletes no record.
fn maintain(reader: &Reader, shard: &Shard, config: &ResolvedSettings) {
    let (standing, now) = (shard.read(standing), deletion_time(reader));
    if checkpoint_due(&standing, config, now) {
        return propose_quietly(reader, shard, Command::Checkpoint { now });
    }
    let has_expired_ids = |state: &flotilla_machine::Shard| {
        state.partition().is_some_and(|partition| partition.message_ids().has_expired(now))
    };
    // No further trim would follow in an empty partition.
    if standing.log_start == standing.next_offset && shard.read(has_expired_ids) {
        // The present log start would delete the jobs that retention has passed.
        propose_quietly(reader, shard, Command::TrimKeepingIds { log_start: Offset(0), now });
    }
}

/// Like [`start_by_time`], by the monotonic clock, while append times lie in the future.
fn start_by_observation(
    reader: &Reader,
    standing: &Standing,
    config: &ResolvedSettings,
    now: TimestampMs,
    observed: &mut Option<Observed>,
) -> Offset {
    let Some(keep) = config.retention.filter(|_| now > 0 && standing.last_append > now) else {
        *observed = None;
        return Offset(0);
    };
    let current = Observed { end: standing.next_offset, at: reader.clock.monotonic(), expired: Offset(0) };
    let observed = observed.get_or_insert(current);
    if current.at.since(observed.at) >= keep {
        *observed = Observed { expired: observed.end, ..current };
    }
    observed.expired
}

/// The outcome is not waited for: what is lost is proposed again in the next round.
fn propose_quietly(reader: &Reader, shard: &Shard, command: Command) {
    let proposal = shard.propose(command, bytes::Bytes::new());
    let id = shard.id();
    reader.background.spawn(async move {
        if let Err(error) = proposal.await {
            tracing::debug!(shard = %id, %error, "housekeeping postponed to the next round");
        }
    });
}

/// Whether something was appended since the last checkpoint, and that is long ago.
fn checkpoint_due(standing: &Standing, config: &ResolvedSettings, now: TimestampMs) -> bool {
    let every = config.retention.map_or(CHECKPOINT_EVERY.as_millis() as i64, |keep| {
        keep.as_millis() as i64 / CHECKPOINTS_PER_RETENTION
    });
    match standing.checkpoint {
        Some((offset, time)) => offset < standing.next_offset && now.saturating_sub(time) >= every,
        None if standing.log_start > Offset(0) => true,
        None => standing.next_offset > Offset(0) && now.saturating_sub(standing.last_append) >= every,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::topic::TopicSettings;

    #[test]
    fn quiet_partitions_get_a_checkpoint_per_tenth_of_their_retention() {
        let config = TopicSettings::default().resolved();
        let tenth = 7 * 24 * 3600 * 100;
        let quiet = Standing { next_offset: Offset(9), last_append: 1, ..Standing::default() };
        assert!(!checkpoint_due(&quiet, &config, tenth));
        assert!(checkpoint_due(&quiet, &config, tenth + 1));
        let done = Standing { checkpoint: Some((Offset(9), tenth)), ..quiet };
        assert!(!checkpoint_due(&done, &config, tenth * 5), "nothing new since");
        let more = Standing { next_offset: Offset(10), ..done };
        assert!(checkpoint_due(&more, &config, tenth * 5));
        assert!(!checkpoint_due(&Standing::default(), &config, i64::MAX), "nothing was ever appended");
    }
}
