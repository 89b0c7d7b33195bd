//! Counts a group's unsettled records in one partition, by state.
//!
//! | Count | Source |
//! | --- | --- |
//! | unsettled offsets, backoffs, pending dead letters | the replicated state |
//! | leased and key-blocked records | the lease table |
//! | aborted, filtered, expired and producer-delayed records | the survey |
//! | aborted records behind an open transaction | the partition's index |

mod aborted;
mod age;
mod backlog;

use super::QueueManager;
use super::partition::read_queue;
use super::table::Counts;
use super::types::survey::Survey;
use super::types::timeline::Run;
use aborted::Aborted;
use flotilla_machine::queue::Queue;
use flotilla_raft::Shard;
use flotilla_types::{GroupId, Offset, TimestampMs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// The maximum number of index reads per count.
const INDEX_READS_MAX: usize = 16;

/// The number of unsettled records, by state. Records of aborted transactions are not counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Depth {
    /// Ready for delivery.
    pub available: u64,
    /// Leased to a worker.
    pub acquired: u64,
    /// Waiting for the end of a backoff or delay.
    pub delayed: u64,
    /// Waiting for an earlier record with the same key.
    pub blocked: u64,
    /// Expired or failed, and not yet stored as dead letters.
    pub archiving: u64,
    /// The longest time for which one of them has been due; `None` if there is none, or if it is unknown.
    pub oldest_age: Option<Duration>,
    /// Part of an open transaction, or after its first record.
    #[serde(default, skip_serializing_if = "is_default")]
    pub in_transaction: u64,
    /// Not a state: how many of the counted records the leader has not examined, so that they may be in another state,
    /// aborted or excluded by the filter. The counts are exact if this is 0.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unscanned: u64,
}

/// Lets serde omit a field that older nodes do not send.
pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Depth {
    /// The number of unsettled records.
    pub const fn total(&self) -> u64 {
        self.available + self.acquired + self.delayed + self.blocked + self.archiving + self.in_transaction
    }

    /// The counts with their metric labels.
    pub(super) const fn by_state(&self) -> [(&'static str, u64); 6] {
        [
            ("available", self.available),
            ("acquired", self.acquired),
            ("delayed", self.delayed),
            ("blocked", self.blocked),
            ("archiving", self.archiving),
            ("in_transaction", self.in_transaction),
        ]
    }
}

/// The part of a lease table that the depth depends on.
#[derive(Debug, Default)]
struct TableView {
    leased: BTreeSet<Offset>,
    /// Only if the group orders by key: the scan position, and the counts below it.
    cursor: Offset,
    counts: Counts,
    /// The number of records in the table, if it lacks some blocked records below its cursor.
    incomplete: Option<usize>,
}

/// Everything that a count needs besides the replicated state and the survey.
struct Inputs {
    /// The last stable offset and the high watermark.
    undecided: Run,
    /// The aborted records between them.
    aborted: Aborted,
    table: TableView,
    now: TimestampMs,
    /// The time by which backoffs are measured.
    log_time: TimestampMs,
}

impl QueueManager {
    /// Returns `None` if the partition has no such group.
    pub(super) async fn depth_here(&self, shard: &Shard, group: &GroupId) -> Option<Depth> {
        let progress = shard.progress();
        let (stable, end) = (progress.last_stable, progress.high_watermark);
        let start = read_queue(shard, group, Queue::start)?;
        let aborted = self.log.find_aborted(shard, (stable.max(start), end), INDEX_READS_MAX).await;
        let (depth, oldest) = self.count_unsettled(shard, group, (stable, end), aborted)?;
        Some(Depth { oldest_age: self.oldest_age(shard, group, (oldest, end)).await, ..depth })
    }

    /// The depth that a new group would have. The records are not read, so they all count as unscanned.
    pub(super) async fn depth_of_log(&self, shard: &Shard) -> Depth {
        let progress = shard.progress();
        let (start, stable, end) = (progress.log_start, progress.last_stable, progress.high_watermark);
        let aborted = self.log.find_aborted(shard, (start, end), INDEX_READS_MAX).await.runs;
        let records = |first: Offset, limit: Offset| {
            let overlap = |(from, to): Run| to.min(limit).get().saturating_sub(from.max(first).get());
            overlap((first, limit)).saturating_sub(aborted.iter().copied().map(overlap).sum())
        };
        let (available, in_transaction) = (records(start, stable), records(stable, end));
        let oldest = aborted.first().filter(|run| run.0 <= start).map_or(start, |run| run.1);
        let oldest_age = self.log.age_of(shard, oldest, end).await;
        Depth { available, in_transaction, unscanned: available, oldest_age, ..Depth::default() }
    }

    /// Returns the counts, and the offset of the oldest counted record.
    fn count_unsettled(
        &self,
        shard: &Shard,
        group: &GroupId,
        undecided: Run,
        aborted: Aborted,
    ) -> Option<(Depth, Offset)> {
        let now = self.clock.wall();
        let log_time = shard.read(|state| state.log_time()).map_or(now, |time| time.max(now));
        let mut table = self.table_view(shard, group);
        // A new leader may not have a lease table yet.
        read_queue(shard, group, |queue| {
            table
                .leased
                .extend(queue.pending_offsets().chain(queue.leases(Offset(0)).map(|(offset, _)| offset)));
        })?;
        let inputs = Inputs { undecided, aborted, table, now, log_time };
        let has_backlog = read_queue(shard, group, |queue| queue.start() < undecided.0)?;
        let survey = has_backlog.then(|| self.survey_of(shard, group)).flatten().unwrap_or_default();
        let survey = survey.lock();
        read_queue(shard, group, |queue| count(queue, &survey, &inputs))
    }

    fn table_view(&self, shard: &Shard, group: &GroupId) -> TableView {
        let Some(queue) = self.local.current(shard.id(), group) else { return TableView::default() };
        queue.forget_removed();
        queue.advance_time();
        let table = queue.table.lock();
        let leased = table.leased().collect();
        if table.policy().order_by_key {
            let incomplete = table.has_spilled().then(|| table.records());
            TableView { leased, cursor: table.cursor(), counts: table.counts(), incomplete }
        } else {
            TableView { leased, ..TableView::default() }
        }
    }
}

fn count(queue: &Queue, survey: &Survey, inputs: &Inputs) -> (Depth, Offset) {
    let Inputs { undecided: (stable, end), now, log_time, .. } = *inputs;
    let (table, aborted) = (&inputs.table, &inputs.aborted);
    let open = |(from, to): Run| queue.open_between(from, to);
    let gaps = survey.gaps().flat_map(|(from, to)| queue.skippable((from, to.min(stable)), &table.leased));
    let gaps: u64 = gaps.map(open).sum();
    let in_transaction = open((stable, end)).saturating_sub(aborted.runs.iter().copied().map(open).sum());

    // The sources are not read atomically, so each state takes at most what the earlier ones have left.
    let mut available = queue.open(stable).saturating_sub(gaps);
    let mut take = |records: u64| {
        let taken = records.min(available);
        available -= taken;
        taken
    };
    let acquired = take(table.leased.iter().filter(|offset| !queue.is_settled(**offset)).count() as u64);
    let archiving = take(queue.dead().count() as u64 + survey.expired(queue, &table.leased, now));
    let delayed = table.counts.delayed + queue.delayed(table.cursor, log_time);
    let delayed = take(delayed as u64 + survey.delayed(queue, table.cursor, now));
    let spilled = table.incomplete.map_or(0, |known| {
        let dead = queue.dead().take_while(|(offset, _)| *offset < table.cursor).count();
        queue.open(table.cursor).saturating_sub((known + dead) as u64)
    });
    let blocked = take(table.counts.blocked as u64 + spilled);

    let scanned_to =
        if queue.policy().order_by_key { survey.cursor.min(table.cursor) } else { survey.cursor };
    let unread = open((scanned_to, stable)).min(available);
    let unscanned =
        (unread + survey.outdated(now)).min(available + delayed) + open((aborted.searched_to, end));

    let mut oldest = queue.start();
    for (from, to) in survey.gaps().chain(aborted.runs.iter().copied()) {
        if from > oldest {
            break;
        }
        oldest = queue.next_open(oldest.max(to));
    }
    (
        Depth {
            available,
            acquired,
            delayed,
            blocked,
            archiving,
            oldest_age: None,
            in_transaction,
            unscanned,
        },
        oldest,
    )
}
