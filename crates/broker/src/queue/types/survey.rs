//! A survey summarizes a group's backlog in one partition: which offsets have no deliverable record, which records their
//! producers have delayed, and which ones expire. Unlike the lease table, it covers a backlog of any size, because it
//! stores nothing about ordinary records.
//!
//! It omits records that were settled when it read them. Whether the others still are unsettled is read from the
//! replicated state.

use super::batch::DecodedBatch;
use super::excluded::Excluded;
use super::timeline::{PAST, Run, Timeline};
use flotilla_machine::queue::{DEAD_MAX, Queue, Record, Settlement};
use flotilla_types::{LogIndex, Monotonic, Offset, Term, TimestampMs, record};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Records are settled ahead of the workers only while the settled offsets form fewer ranges than this. The remaining
/// ranges are reserved for the workers, whose scan would otherwise stop.
pub(in crate::queue) const AHEAD_PIECES_MAX: usize = 100_000;
/// The maximum number of gaps, and of expired records, in one proposal.
const DUE_MAX: usize = 1_000;
/// The minimum time between the starts of two passes, per read of the first one.
const RESCAN_INTERVAL_PER_READ: Duration = Duration::from_millis(100);

/// The leader's term, the group's incarnation and the hash of its filter. A survey is valid while none changes.
pub(in crate::queue) type Epoch = (Term, LogIndex, Option<u64>);

#[derive(Debug, Default)]
pub(in crate::queue) struct Survey {
    pub epoch: Epoch,
    /// All unsettled records below this offset have been read.
    pub cursor: Offset,
    /// After a failed read, the log is not read before this time.
    pub retry_at: Monotonic,
    /// The earliest start of the next pass.
    rescan_at: Monotonic,
    /// Offsets without a deliverable record, such as aborted records and those that the filter excludes.
    gaps: Timeline,
    delays: Timeline,
    expiries: Timeline,
    /// Whether any record that was read has a delivery time.
    pub has_delays: bool,
}

/// The work that is due for a group.
#[derive(Debug, Default)]
pub(in crate::queue) struct Due {
    /// Settlements of gaps.
    pub gaps: Vec<Settlement>,
    /// Replaces `gaps` in a group with a filter.
    pub excluded: Excluded,
    /// Expired records, with the log index of their delivery id.
    pub expired: Vec<(Offset, LogIndex)>,
}

impl Survey {
    pub fn new(epoch: Epoch, now: Monotonic) -> Self {
        Self { epoch, rescan_at: now, ..Self::default() }
    }

    /// Adds the committed batches of the range that was read at the cursor. Offsets that need no more work are left out,
    /// so that another pass reaches the runs that the previous one has evicted.
    pub fn add(
        &mut self,
        state: &Queue,
        (from, end): Run,
        batches: &[Arc<DecodedBatch>],
        excluded: &Excluded,
        now: TimestampMs,
    ) {
        let mut next = from;
        for batch in batches {
            for offset in batch.offsets(from) {
                if excluded.contains(offset) && !state.bypasses_filter(offset) {
                    continue;
                }
                self.add_gap(state, (next, offset));
                next = offset.next();
                if let Some(bytes) = batch.record(offset) {
                    self.add_record(state, offset, &bytes, now);
                }
            }
        }
        self.add_gap(state, (next, end));
        self.cursor = end;
        self.rescan_at = self.rescan_at.plus(RESCAN_INTERVAL_PER_READ);
    }

    fn add_gap(&mut self, state: &Queue, (from, to): Run) {
        if from < to && state.next_open(from) < to {
            self.gaps.push(PAST, (from, to));
        }
    }

    fn add_record(&mut self, state: &Queue, offset: Offset, bytes: &[u8], now: TimestampMs) {
        let Ok(parts) = record::Parts::read(bytes) else { return };
        let run = (offset, offset.next());
        if let Some(at) = parts.expire_at_ms
            && expirable(state, run).next().is_some()
        {
            self.expiries.push(if at > now { at } else { PAST }, run);
        }
        self.has_delays |= parts.deliver_at_ms.is_some();
        // Expiry ends a delay.
        let until = parts.deliver_at_ms.map(|at| at.min(parts.expire_at_ms.unwrap_or(at)));
        if let Some(until) = until.filter(|until| *until > now) {
            self.delays.push(until, run);
        }
    }

    /// Whether there are records below `end` to read, or runs to process.
    pub fn has_work(&self, end: Offset, now: TimestampMs) -> bool {
        let is_due = |timeline: &Timeline| timeline.due(now).next().is_some() || timeline.is_outdated(now);
        self.cursor < end || self.timelines().into_iter().any(is_due)
    }

    /// Starts another pass if evicted runs are due. Call it only after a pass has reached the end of the log.
    pub fn rescan_if_due(&mut self, now: TimestampMs, monotonic: Monotonic) -> bool {
        let is_due =
            monotonic >= self.rescan_at && self.timelines().into_iter().any(|of| of.needs_rescan(now));
        if is_due {
            *self = Self::new(self.epoch, monotonic);
        }
        is_due
    }

    /// Removes the runs that need no more work. Returns whether any gap or expired record is left.
    pub fn prune(&mut self, state: &Queue, now: TimestampMs) -> bool {
        self.delays.prune(now, |_| true);
        self.gaps.prune(PAST, |run| state.skippable(run, &BTreeSet::new()).is_empty());
        self.expiries.prune(now, |run| expirable(state, run).next().is_none());
        self.gaps().next().is_some() || self.expiries.due(now).next().is_some()
    }

    /// The next gaps to settle and records to dead-letter. A record that a worker may hold is left to that worker.
    pub fn due(&self, state: &Queue, now: TimestampMs, may_be_held: impl Fn(Offset) -> bool) -> Due {
        let has_pieces = state.pieces() < AHEAD_PIECES_MAX;
        let is_allowed =
            |run: &Run| has_pieces || run.0 < state.reach() || state.next_open(run.0) == state.start();
        let (mut gaps, filter_hash) = (self.gaps().filter(is_allowed), self.epoch.2);
        let runs = if filter_hash.is_some() { gaps.by_ref().collect() } else { Vec::new() };
        let expired = self.expiries.due(now).filter(is_allowed).flat_map(|run| expirable(state, run));
        let room = DEAD_MAX.saturating_sub(state.dead().count()).min(DUE_MAX);
        Due {
            excluded: Excluded { filter_hash, runs },
            gaps: gaps.take(DUE_MAX).map(|(from, to)| Settlement::Finish { from, to }).collect(),
            expired: expired.filter(|(offset, _)| !may_be_held(*offset)).take(room).collect(),
        }
    }

    /// The gaps, in log order.
    pub fn gaps(&self) -> impl Iterator<Item = Run> {
        self.gaps.due(PAST)
    }

    /// The records that their producers have delayed beyond `now`.
    pub fn delays(&self, now: TimestampMs) -> impl Iterator<Item = Run> {
        self.delays.pending(now)
    }

    /// The number of unsettled records from `first` on that their producers have delayed.
    pub fn delayed(&self, state: &Queue, first: Offset, now: TimestampMs) -> u64 {
        let known = self.delays(now).map(|(from, to)| {
            let rescheduled =
                state.records_between(from.max(first), to).filter(|record| record.due().is_some());
            state.open_between(from.max(first), to).saturating_sub(rescheduled.count() as u64)
        });
        known.sum::<u64>() + self.delays.evicted()
    }

    /// The number of expired records that are neither dead letters yet nor counted in another state.
    pub fn expired(&self, state: &Queue, leased: &BTreeSet<Offset>, now: TimestampMs) -> u64 {
        let is_other =
            |record: &&Record| record.dead.is_some() || record.is_replayed || record.ready_at > now;
        let count = |(from, to): Run| {
            let others =
                state.records_between(from, to).filter(is_other).count() + leased.range(from..to).count();
            state.open_between(from, to).saturating_sub(others as u64)
        };
        self.expiries.due(now).map(count).sum()
    }

    /// The number of records below the cursor whose state is unknown until the next pass.
    pub fn outdated(&self, now: TimestampMs) -> u64 {
        self.timelines().into_iter().filter(|of| of.is_outdated(now)).map(Timeline::evicted).sum()
    }

    fn timelines(&self) -> [&Timeline; 3] {
        [&self.gaps, &self.delays, &self.expiries]
    }
}

/// The records of a run that expiry applies to: unsettled, not dead-lettered and not replayed.
fn expirable(state: &Queue, (from, to): Run) -> impl Iterator<Item = (Offset, LogIndex)> {
    let open = std::iter::successors(Some(state.next_open(from)), move |at| Some(state.next_open(at.next())));
    open.take_while(move |at| *at < to).filter_map(move |at| match state.record(at) {
        Some(record) if record.dead.is_some() || record.is_replayed => None,
        Some(record) => Some((at, record.since)),
        None => Some((at, LogIndex(0))),
    })
}
