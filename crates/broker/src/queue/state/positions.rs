//! The leader's positions in a group's backlog. They change only under the delivery lock, and a new leader starts without any.

use crate::queue::types::run::Run;
use flotilla_machine::queue::parked::{Index, Key, Park};
use flotilla_types::{LogIndex, Monotonic, Offset, TimestampMs};
use futures::future::{BoxFuture, Shared};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Adjacent ranges with expiring records are read again together, up to this many records.
const REVISIT_RECORDS: u64 = 4_096;

#[derive(Debug, Default)]
pub(in crate::queue) struct Backlog {
    /// Whether the table has the replicated residents, and knows that jobs are parked.
    pub is_loaded: bool,
    /// The `Fields::layout` of the table's records.
    pub layout: u32,
    /// The replicated `Parking::version` that the table reflects.
    pub version: LogIndex,
    pub in_flight: Option<InFlight>,
    /// The number of commands that have been applied.
    pub commands: u64,
    /// The keys whose first parked job has to be read again.
    pub stale_keys: BTreeSet<u64>,
    /// Jobs that were taken from the store, and that the group's filter excludes by now.
    pub excluded: Vec<Offset>,
    /// For each index, a key that is not above its first row. A read from there passes no deleted rows.
    pub floors: BTreeMap<Index, Key>,
    /// No parked job expires before this time.
    pub next_expiry: Option<TimestampMs>,
    /// When a worker last took due jobs.
    pub timers_taken_at: Option<Monotonic>,
    /// Below this offset, the open records that the table lacks are ready.
    pub examined: Offset,
    /// The ranges among them that must be read again: by their first offset, their end and the time.
    revisits: BTreeMap<Offset, (Offset, TimestampMs)>,
    /// The parked jobs below this offset have the current layout.
    pub refiled_to: Offset,
    pub relocation: Option<Relocation>,
    /// After a record could not be copied, no copying starts before this time.
    pub copy_after: Monotonic,
}

/// A pass that writes the rows of the jobs below an offset again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) struct Relocation {
    /// The part that is left.
    pub range: Run,
    /// The checkpoint to which the log can be purged afterwards. Without one, jobs that have a copy are left alone.
    pub checkpoint: Option<LogIndex>,
    /// Whether it copies all records.
    pub copies: bool,
}

/// A command whose result the table does not reflect yet. Any caller can await it, so its proposer may be cancelled.
#[derive(Clone, Debug)]
pub(in crate::queue) struct InFlight {
    pub park: Arc<Park>,
    pub applied: Shared<BoxFuture<'static, bool>>,
}

impl Backlog {
    /// Forgets all positions.
    pub fn reset(&mut self) {
        *self = Self { in_flight: self.in_flight.take(), commands: self.commands + 1, ..Self::default() };
    }

    pub fn floor(&self, index: Index) -> Key {
        self.floors.get(&index).copied().unwrap_or(Key::first(index))
    }

    /// Follows the write of a row.
    pub fn lower_floor(&mut self, key: Key) {
        self.floors.entry(key.index).and_modify(|floor| *floor = key.min(*floor));
    }

    /// Has a range read again at a time.
    pub fn revisit(&mut self, (from, to): Run, at: TimestampMs) {
        let last = self.revisits.range(..=from).next_back();
        let joins = |first: Offset, end: Offset| {
            first == from || (from <= end && to.get().saturating_sub(first.get()) <= REVISIT_RECORDS)
        };
        let first = last.filter(|(first, (end, _))| joins(**first, *end)).map_or(from, |(first, _)| *first);
        let (end, time) = self.revisits.entry(first).or_insert((to, at));
        (*end, *time) = (to.max(*end), at.min(*time));
    }

    /// Has the records of a range examined again, because their replicated state has changed.
    pub fn revisit_now(&mut self, (from, to): Run) {
        if from < self.examined {
            self.revisit((from, to.min(self.examined)), TimestampMs::MIN);
        }
    }

    /// Removes the ranges that the scan has passed.
    pub fn forget_revisits(&mut self, cursor: Offset) {
        while let Some(passed) = self.revisits.first_entry().filter(|first| first.get().0 <= cursor) {
            passed.remove();
        }
    }

    /// The ranges that are due, from the scan's `cursor` on.
    pub fn due_revisits(&self, cursor: Offset, now: TimestampMs) -> impl Iterator<Item = Run> {
        let due = self.revisits.iter().filter(move |(_, (to, at))| *at <= now && *to > cursor);
        due.map(|(from, (to, _))| (*from, *to))
    }

    /// Records that a due range has been read up to `end`.
    pub fn revisited(&mut self, from: Offset, end: Offset) {
        if let Some((to, at)) = self.revisits.remove(&from).filter(|(to, _)| end < *to) {
            self.revisit((end, to), at);
        }
    }
}
