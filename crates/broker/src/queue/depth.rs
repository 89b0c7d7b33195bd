//! Counts a group's unsettled records in one partition, by state.
//!
//! | Count | Source |
//! | --- | --- |
//! | open records, pending dead letters | the replicated state |
//! | parked jobs | their counters |
//! | leased, delayed, blocked and expired records in memory | the lease table |
//! | jobs beyond the limit of their tenant | the lease table and the counters |
//! | aborted records behind an open transaction | the partition's index |
//!
//! An open record that the leader has examined and that is not in the table is available. A job is blocked if others of
//! its key or its tenant must end first. A pause, `max_in_flight` and `max_rate` apply to the whole group, and change no job's state.

mod aborted;
mod age;
mod gauges;
pub(super) mod states;

pub(super) use gauges::Gauges;

use super::QueueManager;
use super::partition::read_queue;
use super::state::State;
use super::table::{Counts, Withheld};
use super::types::request::is_default;
use super::types::run::Run;
use aborted::Aborted;
use flotilla_machine::queue::Queue;
use flotilla_raft::Shard;
use flotilla_types::{GroupId, Offset};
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
    /// Waiting for an earlier record with the same key, or for its tenant to be below `max_in_flight_per_tenant`.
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

/// What the partition's leader knows besides the replicated state. The default is that of a new leader.
#[derive(Debug, Default)]
struct LeaderView {
    leased: BTreeSet<Offset>,
    counts: Counts,
    withheld: Withheld,
    /// The open records from this offset on have not been examined, except for `known_beyond` of them.
    examined_to: Offset,
    known_beyond: u64,
    /// The ranges that are due to be read again.
    revisits: Vec<Run>,
    /// Whether parked delayed jobs may be due, and whether any parked job may be in another state.
    has_due_timer: bool,
    has_outdated_jobs: bool,
}

impl QueueManager {
    /// Returns `None` if the partition has no such group.
    pub(crate) async fn depth_here(&self, shard: &Shard, group: &GroupId) -> Option<Depth> {
        let progress = shard.progress();
        let (stable, end) = (progress.last_stable, progress.high_watermark);
        let start = read_queue(shard, group, |queue| queue.next_open(Offset(0)))?;
        let aborted = self.log.find_aborted(shard, (stable.max(start), end), INDEX_READS_MAX).await;
        let served = self.local.current(shard.id(), group);
        let unread = LeaderView { has_outdated_jobs: true, ..LeaderView::default() };
        let mut view = served.as_ref().and_then(|queue| queue.lock().leader_view()).unwrap_or(unread);
        let depth = read_queue(shard, group, |queue| {
            view.leased
                .extend(queue.pending_offsets().chain(queue.leases(Offset(0)).map(|(offset, _)| offset)));
            count(queue, &view, (stable, end), &aborted)
        })?;
        if depth.total() == 0 {
            return Some(depth);
        }
        let oldest_age =
            self.oldest_age((shard, group), served.as_deref(), view.counts.first_due, &aborted.runs).await;
        Some(Depth { oldest_age, ..depth })
    }

    /// The depth that a new group would have. The records are not read, so they all count as unscanned.
    pub(super) async fn depth_of_log(&self, shard: &Shard) -> Depth {
        let progress = shard.progress();
        let (start, stable, end) = (progress.log_start, progress.last_stable, progress.high_watermark);
        let aborted = self.log.find_aborted(shard, (start, end), INDEX_READS_MAX).await.runs;
        let skipped = crate::core::skipped_offsets(shard, start);
        let records = |first: Offset, limit: Offset| {
            let overlap = |(from, to): Run| skipped.count_between(from.max(first).get(), to.min(limit).get());
            overlap((first, limit)).saturating_sub(aborted.iter().copied().map(overlap).sum())
        };
        let (available, in_transaction) = (records(start, stable), records(stable, end));
        let oldest = aborted.first().filter(|run| run.0 <= start).map_or(start, |run| run.1);
        let oldest_age = self.log.age_of(shard, oldest, end).await;
        Depth { available, in_transaction, unscanned: available, oldest_age, ..Depth::default() }
    }
}

impl State {
    fn leader_view(&mut self) -> Option<LeaderView> {
        self.refresh();
        let (now, table) = (self.now, &self.table);
        // Only the table determines whether a record is blocked.
        let examined_to = if table.policy().order_by_key { table.cursor() } else { self.examined_to() };
        Some(LeaderView {
            leased: table.leased().collect(),
            counts: table.counts(now),
            withheld: table.withheld(now),
            examined_to,
            known_beyond: table.records_from(examined_to) as u64,
            revisits: self.backlog.due_revisits(table.cursor(), now).chain(table.deferred.ranges()).collect(),
            has_due_timer: table.has_due_timer(now),
            has_outdated_jobs: !self.backlog.is_loaded || self.stale_rows().ok()?.is_some(),
        })
    }
}

/// `undecided` has the last stable offset and the high watermark, and `aborted` the records between them.
fn count(queue: &Queue, view: &LeaderView, (stable, end): Run, aborted: &Aborted) -> Depth {
    let (parked, counts) = (queue.parking().totals(), &view.counts);
    let open = |(from, to): Run| queue.open_between(from, to);
    let in_transaction = open((stable, end)).saturating_sub(aborted.runs.iter().copied().map(open).sum());

    // The sources are not read atomically, so each state takes at most what the earlier ones have left.
    let mut available = queue.open(stable) + parked.jobs();
    let mut take = |records: u64| {
        let taken = records.min(available);
        available -= taken;
        taken
    };
    let acquired = take(view.leased.iter().filter(|offset| !queue.is_closed(**offset)).count() as u64);
    let archiving = take(queue.dead().count() as u64 + parked.dead + parked.expired + counts.expired);
    let delayed = take(parked.delayed + counts.delayed);
    // Jobs that were parked under other settings may have other tenants.
    let withheld = view.withheld.total(if view.has_outdated_jobs { 0 } else { parked.ready });
    let blocked = take(parked.blocked + counts.blocked + withheld);

    let unread = open((view.examined_to, stable)).saturating_sub(view.known_beyond);
    let unread = (unread + view.revisits.iter().copied().map(open).sum::<u64>()).min(available);
    let outdated = match (view.has_outdated_jobs, view.has_due_timer) {
        (true, _) => parked.jobs(),
        (false, true) => parked.delayed,
        (false, false) => 0,
    };
    let unscanned = (unread + outdated).min(available + delayed + blocked) + open((aborted.searched_to, end));
    Depth { available, acquired, delayed, blocked, archiving, oldest_age: None, in_transaction, unscanned }
}
