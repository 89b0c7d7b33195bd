//! How much of each segment is needed.

use super::Position;
use crate::reclaim::Garbage;
use flotilla_types::{LogIndex, ShardId};
use std::collections::{BTreeMap, BTreeSet};

/// A segment is rewritten only if no purge has changed it for this many rounds. Retention often empties it by then.
const SETTLE_ROUNDS: u64 = 2;
/// A sweep rewrites the segments in which at least one of this many bytes is garbage.
const SWEEP_DIVISOR: u64 = 20;
/// The open segment is closed early only if that frees this much.
const CLOSE_MIN_BYTES: u64 = 4 << 20;

/// A shard's payloads in one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Part {
    pub first: LogIndex,
    pub last: LogIndex,
    pub bytes: u64,
    /// The offset after the last one.
    pub end: u64,
}

impl Part {
    /// The rest after a purge within the part. Its size is an estimate, which assumes payloads of equal size.
    fn after(self, upto: LogIndex) -> Self {
        let (kept, all) = (self.last.get() - upto.get(), self.last.get() - self.first.get() + 1);
        Self { first: upto.next(), bytes: (self.bytes as f64 * kept as f64 / all as f64) as u64, ..self }
    }
}

/// Counts the parts of each segment. The database has the parts themselves, because there can be millions; only those of
/// the segment that is being written are here too.
#[derive(Debug, Default)]
pub(crate) struct Table {
    segments: BTreeMap<u64, Usage>,
    /// The segment that is being written.
    open: Option<u64>,
    open_parts: BTreeMap<ShardId, Part>,
    /// Parts that the batch in progress removes: the database still has them.
    removed: BTreeSet<(u64, ShardId)>,
    /// Segments without parts, but the rows that say so may not be synced.
    emptied: Vec<u64>,
    /// Segments whose files can be removed.
    unused: Vec<u64>,
    /// The last answer of [`Table::next_sparse`].
    sparse: u64,
    /// Segments whose payloads could not be moved.
    failed: BTreeSet<u64>,
    round: u64,
    /// A sweep covers the segments below this number.
    sweep_end: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    parts: usize,
    /// Bytes of the parts that are left.
    bytes: u64,
    end: u64,
    /// The round from which it may be rewritten.
    settled_in: u64,
}

impl Usage {
    fn garbage(&self) -> u64 {
        self.end.saturating_sub(self.bytes)
    }
}

impl Table {
    /// A part that the database has.
    pub fn load(&mut self, segment: u64, part: &Part) {
        let usage = self.segments.entry(segment).or_default();
        usage.parts += 1;
        usage.bytes += part.bytes;
        usage.end = usage.end.max(part.end);
    }

    /// A payload is added to the open segment. Returns its shard's part.
    pub fn add(&mut self, at: Position, shard: ShardId, index: LogIndex, len: u64) -> Part {
        let end = at.offset + len;
        let usage = self.segments.entry(at.segment).or_default();
        let part = self.open_parts.entry(shard).or_insert_with(|| {
            usage.parts += 1;
            Part { first: index, last: index, bytes: 0, end }
        });
        usage.bytes += len;
        usage.end = end;
        // After a truncation, the log goes on with an earlier index.
        *part =
            Part { first: part.first.min(index), last: part.last.max(index), bytes: part.bytes + len, end };
        *part
    }

    /// The offset after the last payload of each segment.
    pub fn ends(&self) -> BTreeMap<u64, u64> {
        self.segments.iter().map(|(segment, usage)| (*segment, usage.end)).collect()
    }

    /// The segment that is written from now on.
    pub fn open(&mut self, segment: u64) {
        self.open_parts.clear();
        if let Some(before) = self.open.replace(segment) {
            self.check_empty(before);
        }
    }

    /// Closes the open segment if it is mostly purged, so that it can be removed. Returns whether it did.
    pub fn close_if_sparse(&mut self) -> bool {
        let is_sparse = |segment: &mut u64| {
            self.segments
                .get(segment)
                .is_some_and(|usage| usage.garbage() >= usage.bytes.max(CLOSE_MIN_BYTES))
        };
        let Some(segment) = self.open.take_if(is_sparse) else { return false };
        self.open_parts.clear();
        self.check_empty(segment);
        true
    }

    /// A shard's log is purged up to `upto`. `ended` are the parts in the database that end there or before. Returns the
    /// segments that have no part of the shard from now on.
    pub fn purge(&mut self, shard: ShardId, upto: LogIndex, ended: Vec<(u64, Part)>) -> Vec<u64> {
        let open = self.open.zip(self.open_parts.get(&shard).copied());
        let closed = ended.into_iter().filter(|(segment, _)| self.open != Some(*segment));
        let ended: Vec<(u64, Part)> = closed.chain(open.filter(|(_, part)| part.last <= upto)).collect();
        let mut purged = Vec::new();
        for (segment, part) in ended {
            if !self.is_removed(segment, shard) || self.open == Some(segment) {
                self.remove(segment, shard, &part);
                self.shrink(segment, 0);
                purged.push(segment);
            }
        }
        purged
    }

    /// Shortens the part within which a purge ends. `stored` is the shard's first remaining part in the database. Returns the
    /// row to write.
    pub fn cut(
        &mut self,
        shard: ShardId,
        upto: LogIndex,
        stored: Option<(u64, Part)>,
    ) -> Option<(u64, Part)> {
        let closed =
            stored.filter(|(segment, _)| self.open != Some(*segment) && !self.is_removed(*segment, shard));
        let open = self.open.zip(self.open_parts.get(&shard).copied());
        let (segment, part) = closed.or(open).filter(|(_, part)| part.first <= upto && upto < part.last)?;
        let rest = part.after(upto);
        if self.open == Some(segment) {
            self.open_parts.insert(shard, rest);
        }
        self.shrink(segment, part.bytes - rest.bytes);
        Some((segment, rest))
    }

    fn shrink(&mut self, segment: u64, bytes: u64) {
        if let Some(usage) = self.segments.get_mut(&segment) {
            usage.bytes = usage.bytes.saturating_sub(bytes);
            usage.settled_in = self.round + SETTLE_ROUNDS;
        }
    }

    pub fn is_removed(&self, segment: u64, shard: ShardId) -> bool {
        self.removed.contains(&(segment, shard))
    }

    pub fn remove(&mut self, segment: u64, shard: ShardId, part: &Part) {
        self.removed.insert((segment, shard));
        if self.open == Some(segment) {
            self.open_parts.remove(&shard);
        }
        if let Some(usage) = self.segments.get_mut(&segment) {
            usage.parts -= 1;
            // Two purges in one batch read the same row, so its bytes may be subtracted twice.
            usage.bytes = usage.bytes.saturating_sub(part.bytes);
        }
        self.check_empty(segment);
    }

    fn check_empty(&mut self, segment: u64) {
        let is_empty = self.segments.get(&segment).is_none_or(|usage| usage.parts == 0);
        if is_empty && self.open != Some(segment) {
            self.segments.remove(&segment);
            self.emptied.push(segment);
        }
    }

    /// A segment that no row refers to. Rows of a synced batch may, if what removed them is lost.
    pub fn add_emptied(&mut self, segment: u64) {
        self.emptied.push(segment);
    }

    pub fn has_emptied(&self) -> bool {
        !self.emptied.is_empty()
    }

    /// The batch in progress is written, and everything is synced if `synced` says so.
    pub fn written(&mut self, synced: bool) {
        self.removed.clear();
        if synced {
            self.unused.append(&mut self.emptied);
        }
    }

    /// The next segment whose file can go.
    pub fn next_unused(&mut self) -> Option<u64> {
        self.unused.pop()
    }

    pub fn is_needed(&self, segment: u64) -> bool {
        self.segments.contains_key(&segment)
    }

    /// Starts a round of the reclaimer, and returns the garbage in all segments.
    pub fn start_round(&mut self) -> Garbage {
        self.round += 1;
        let all = || self.segments.values();
        Garbage { bytes: all().map(Usage::garbage).sum(), live_bytes: all().map(|usage| usage.bytes).sum() }
    }

    /// Makes [`Table::next_sparse`] also return the existing segments with little garbage, until none is left.
    pub fn start_sweep(&mut self) {
        self.sweep_end = self.segments.last_key_value().map_or(0, |(last, _)| last + 1);
    }

    /// The next segment to rewrite, each in turn.
    pub fn next_sparse(&mut self) -> Option<u64> {
        let is_sparse = |(segment, usage): &(&u64, &Usage)| {
            let divisor = if **segment < self.sweep_end { SWEEP_DIVISOR } else { 2 };
            usage.garbage() > usage.end / divisor
                && self.open != Some(**segment)
                && !self.failed.contains(segment)
        };
        let later = self.segments.range(self.sparse + 1..);
        let mut sparse = later.chain(self.segments.range(..=self.sparse)).filter(is_sparse).peekable();
        if sparse.peek().is_none() {
            self.sweep_end = 0;
            return None;
        }
        let (next, _) = sparse.find(|(_, usage)| usage.settled_in <= self.round)?;
        self.sparse = *next;
        Some(self.sparse)
    }

    /// The segment's payloads could not be moved: it is not sparse again before the next start.
    pub fn set_failed(&mut self, segment: u64) {
        self.failed.insert(segment);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: ShardId = ShardId(1);
    const B: ShardId = ShardId(2);

    fn add(table: &mut Table, segment: u64, payloads: &[(ShardId, u64, u64)]) {
        table.open(segment);
        let mut offset = 0;
        for (shard, index, len) in payloads {
            table.add(Position { segment, offset }, *shard, LogIndex(*index), *len);
            offset += len;
        }
    }

    fn part(first: u64, last: u64, bytes: u64, end: u64) -> Part {
        Part { first: LogIndex(first), last: LogIndex(last), bytes, end }
    }

    #[test]
    fn a_segment_is_unused_once_all_its_shards_are_purged_and_that_is_synced() {
        let mut table = Table::default();
        add(&mut table, 1, &[(A, 5, 100), (B, 1, 10), (A, 6, 100)]);
        assert_eq!(table.ends(), BTreeMap::from([(1, 210)]));
        // The row in the database can be older than what is written now.
        let a = part(5, 5, 100, 100);
        assert_eq!(table.purge(A, LogIndex(5), vec![(1, a)]), []);
        assert_eq!(table.purge(A, LogIndex(6), vec![(1, a)]), [1]);
        assert_eq!(table.purge(B, LogIndex(9), vec![]), [1]);
        table.written(true);
        assert_eq!(table.next_unused(), None, "it is still written to");
        table.open(2);
        table.written(false);
        assert_eq!(table.next_unused(), None);
        table.written(true);
        assert_eq!(table.next_unused(), Some(1));
        assert_eq!(table.next_unused(), None);
    }

    #[test]
    fn a_part_is_removed_once_although_the_database_has_it_until_the_batch_is_written() {
        let mut table = Table::default();
        let (a, b) = (part(5, 6, 200, 210), part(1, 1, 10, 110));
        [a, b].iter().for_each(|part| table.load(1, part));
        assert_eq!(table.purge(A, LogIndex(6), vec![(1, a)]), [1]);
        assert_eq!(table.purge(A, LogIndex(7), vec![(1, a)]), []);
        table.written(true);
        assert_eq!(table.next_unused(), None);
        assert_eq!(table.purge(B, LogIndex(1), vec![(1, b)]), [1]);
        table.written(true);
        assert_eq!(table.next_unused(), Some(1));
    }

    #[test]
    fn segments_that_are_mostly_purged_have_their_turns() {
        let mut table = Table::default();
        for segment in 1..=3 {
            add(&mut table, segment, &[(A, segment, 100), (B, segment, 10)]);
        }
        assert_eq!(table.next_sparse(), None);
        let ended = vec![(1, part(1, 1, 100, 100)), (2, part(2, 2, 100, 100))];
        assert_eq!(table.purge(A, LogIndex(3), ended), [1, 2, 3]);
        assert_eq!(table.start_round(), Garbage { bytes: 300, live_bytes: 30 });
        assert_eq!(table.next_sparse(), None, "another purge may follow");
        table.start_round();
        // The third one is still written to.
        assert_eq!(
            [table.next_sparse(), table.next_sparse(), table.next_sparse()],
            [Some(1), Some(2), Some(1)]
        );
        table.set_failed(2);
        assert_eq!(table.next_sparse(), Some(1));
        table.remove(1, B, &part(1, 1, 10, 110));
        assert_eq!(table.next_sparse(), None);
    }
}
