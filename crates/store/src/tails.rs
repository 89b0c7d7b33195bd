//! The beginning and end of each shard's log, to refuse a write that would leave a hole.

use crate::write::{LogRow, Precondition, Write};
use flotilla_types::{LogId, LogIndex, Mutant, ShardId, Term, planted};
use std::collections::BTreeMap;

/// The positions of one shard's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tail {
    /// The last row; `None` if there is no row.
    pub last: Option<LogId>,
    /// The last index that was purged.
    pub purged: Option<LogIndex>,
    /// The last entry whose change set was written.
    pub applied: Option<LogIndex>,
}

impl Tail {
    /// The end of the log: its last row, or the purge point.
    pub fn end(&self) -> Option<LogIndex> {
        self.last.map(|id| id.index).max(self.purged)
    }

    /// Whether a [`Write::Repair`] of the entry at `index` takes effect. `id_at` looks up an entry of the log.
    pub fn allows_repair(
        &self,
        index: LogIndex,
        precondition: Precondition,
        id_at: impl FnOnce(LogIndex) -> Option<LogId>,
    ) -> bool {
        let Some(last) = self.last.filter(|last| index <= last.index && Some(index) > self.purged) else {
            return false;
        };
        let is_unchanged = match precondition {
            Precondition::Applied => Some(index) <= self.applied,
            Precondition::Contains(id) => {
                (index..=last.index).contains(&id.index) && id_at(id.index) == Some(id)
            }
        };
        is_unchanged || planted(Mutant::RepairAfterTruncate)
    }
}

/// The positions of all shards' logs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tails(BTreeMap<ShardId, Tail>);

impl Tails {
    pub fn set(&mut self, shard: ShardId, tail: Tail) {
        self.0.insert(shard, tail);
    }

    /// The positions of a shard's log; empty for an unknown shard.
    #[cfg(feature = "rocks")]
    pub fn get(&self, shard: ShardId) -> Tail {
        self.0.get(&shard).copied().unwrap_or_default()
    }

    /// Checks that the write continues what is there, and updates the positions.
    ///
    /// # Panics
    ///
    /// If it does not: for a hole, a term that decreases, or an `applied` ahead of the log. Each of them
    /// would lose records at the next start. `last_before` finds the last row after a truncation.
    pub fn admit(&mut self, write: &Write, last_before: impl FnOnce(ShardId, LogIndex) -> Option<LogId>) {
        let shard = write.shard();
        let tail = self.0.entry(shard).or_default();
        match write {
            Write::Append { rows, .. } => append(shard, tail, rows),
            Write::Truncate { from, .. } => {
                assert!(
                    tail.applied.is_none_or(|applied| applied < *from),
                    "shard {shard}: what is applied stays: truncate from {from}, {tail:?}"
                );
                if tail.last.is_some_and(|last| last.index >= *from) {
                    // No row is left before the first one, or before the purge point.
                    let nothing =
                        tail.purged.map_or(from.get() == 0, |purged| from.get() <= purged.get() + 1);
                    tail.last = if nothing { None } else { last_before(shard, *from) };
                }
            }
            Write::Purge { upto, .. } => {
                assert!(
                    tail.purged.is_none_or(|purged| purged <= *upto),
                    "shard {shard}: the purge point only grows: purge up to {upto}, {tail:?}"
                );
                purge(tail, *upto);
            }
            Write::Apply { applied, .. } => {
                assert!(
                    tail.end().is_some_and(|end| applied.index <= end),
                    "shard {shard}: applied {applied} has its row before it, {tail:?}"
                );
                assert!(
                    tail.applied.is_none_or(|before| before <= applied.index),
                    "shard {shard}: applied {applied} does not go back, {tail:?}"
                );
                tail.applied = Some(applied.index);
            }
            Write::Install { applied, .. } => {
                assert!(
                    tail.applied.is_none_or(|before| before <= applied.index),
                    "shard {shard}: a snapshot at {applied} is ahead of the state, {tail:?}"
                );
                tail.applied = Some(applied.index);
                purge(tail, applied.index);
            }
            Write::Vote { .. }
            | Write::Create { .. }
            | Write::LocalJobs { .. }
            | Write::Relocate { .. }
            | Write::Repair { .. } => {}
            Write::Destroy { .. } => {
                self.0.remove(&shard);
            }
        }
    }
}

fn purge(tail: &mut Tail, upto: LogIndex) {
    tail.purged = tail.purged.max(Some(upto));
    tail.last = tail.last.filter(|last| last.index > upto);
}

fn append(shard: ShardId, tail: &mut Tail, rows: &[LogRow]) {
    for row in rows {
        let dense = tail.end().map_or(row.id.index.get() <= 1, |end| end.next() == row.id.index);
        assert!(dense, "shard {shard}: a log has no holes: append {}, {tail:?}", row.id);
        let term = tail.last.map_or(Term(0), |last| last.term);
        assert!(term <= row.id.term, "shard {shard}: terms only grow: append {}, {tail:?}", row.id);
        assert!(
            row.header.len() <= LogRow::HEADER_MAX_BYTES,
            "shard {shard}: a header of {} bytes at {} fits the row",
            row.header.len(),
            row.id
        );
        tail.last = Some(row.id);
    }
}
