//! How much of each segment is needed.

use super::Position;
use crate::garbage::{Garbage, SETTLE_ROUNDS};
use flotilla_types::{LogIndex, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// An open segment is closed early only if it has this much garbage.
const CLOSE_MIN_BYTES: u64 = 1 << 20;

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
    /// The rest without the entries up to `upto`. Its size is an estimate, which assumes payloads of equal size.
    fn after(self, upto: LogIndex) -> Option<Self> {
        let kept = self.last.get().checked_sub(upto.get()).filter(|kept| *kept > 0)?;
        let all = self.last.get() - self.first.get() + 1;
        Some(Self {
            first: upto.next(),
            bytes: (self.bytes as f64 * kept as f64 / all as f64) as u64,
            ..self
        })
    }
}

/// Counts the parts of each segment. The database has the parts themselves, because there can be millions. Only the log
/// writer changes them.
#[derive(Debug, Default)]
pub(crate) struct Table {
    segments: BTreeMap<u64, Usage>,
    /// The highest number that a file has had.
    last: u64,
    /// The segments that are being written, one per appender.
    open: BTreeSet<u64>,
    /// All parts of the open segments, and those that the batch in progress changes, which the database cannot return
    /// yet. `None` = removed.
    recent: BTreeMap<u64, BTreeMap<ShardId, Option<Part>>>,
    /// Segments without parts, but the rows that say so may not be synced.
    emptied: Vec<u64>,
    /// Segments whose files can be removed.
    unused: Vec<u64>,
    /// Segments whose payloads could not be moved.
    failed: BTreeSet<u64>,
    round: u64,
    /// A sweep covers the segments that had settled in this round.
    sweep: Option<u64>,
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
    fn garbage(&self) -> Garbage {
        Garbage { bytes: self.end.saturating_sub(self.bytes), live_bytes: self.bytes }
    }
}

impl Table {
    /// A part that the database has.
    pub fn load(&mut self, segment: u64, part: &Part) {
        let usage = self.segments.entry(segment).or_default();
        usage.parts += 1;
        usage.bytes += part.bytes;
        usage.end = usage.end.max(part.end);
        usage.settled_in = SETTLE_ROUNDS;
        self.last = self.last.max(segment);
    }

    /// The offset after the last payload of each segment.
    pub fn ends(&self) -> BTreeMap<u64, u64> {
        self.segments.iter().map(|(segment, usage)| (*segment, usage.end)).collect()
    }

    /// The length of a loaded segment's file, which may end with garbage.
    pub fn set_len(&mut self, segment: u64, len: u64) {
        self.segments.entry(segment).and_modify(|usage| usage.end = len);
    }

    /// The number for a new segment.
    pub fn next_number(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    pub fn open(&mut self, segment: u64) {
        self.open.insert(segment);
    }

    /// All payloads of the segment have been added.
    pub fn close(&mut self, segment: u64) {
        self.open.remove(&segment);
        self.check_empty(segment);
    }

    /// Whether an open segment should be closed, because further payloads would only delay freeing its garbage.
    pub fn should_close(&self, segment: u64) -> bool {
        let garbage = self.segments.get(&segment).map(Usage::garbage).unwrap_or_default();
        garbage.bytes >= CLOSE_MIN_BYTES && garbage.is_sparse(true)
    }

    /// A payload is added to an open segment. Returns its shard's part.
    pub fn add(&mut self, at: Position, shard: ShardId, index: LogIndex, len: u64) -> Part {
        assert!(self.open.contains(&at.segment), "segment {} is open", at.segment);
        let end = at.offset + len;
        let usage = self.segments.entry(at.segment).or_default();
        let part = self.recent.entry(at.segment).or_default().entry(shard).or_default();
        let part = part.get_or_insert_with(|| {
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

    /// The segments in which a shard may have a part that is not in the database yet.
    pub fn recent_segments(&self, shard: ShardId) -> Vec<u64> {
        self.recent
            .iter()
            .filter(|(_, parts)| parts.contains_key(&shard))
            .map(|(segment, _)| *segment)
            .collect()
    }

    /// Shortens a part whose start is in `range`. `stored` is the part in the database. Returns what is left of it.
    pub fn release(
        &mut self,
        (shard, segment): (ShardId, u64),
        range: &RangeInclusive<LogIndex>,
        stored: Option<Part>,
    ) -> Option<Part> {
        let current = self.recent.entry(segment).or_default().entry(shard).or_insert(stored);
        let part = (*current)?;
        let rest = if range.contains(&part.first) { part.after(*range.end()) } else { Some(part) };
        *current = rest;
        if rest != Some(part)
            && let Some(usage) = self.segments.get_mut(&segment)
        {
            usage.parts -= usize::from(rest.is_none());
            usage.bytes = usage.bytes.saturating_sub(part.bytes - rest.map_or(0, |rest| rest.bytes));
            usage.settled_in = self.round + SETTLE_ROUNDS;
            self.check_empty(segment);
        }
        rest
    }

    fn check_empty(&mut self, segment: u64) {
        let is_empty = self.segments.get(&segment).is_none_or(|usage| usage.parts == 0);
        if is_empty && !self.open.contains(&segment) {
            self.segments.remove(&segment);
            self.emptied.push(segment);
        }
    }

    /// A segment that no row refers to. Rows of a synced batch may, if what removed them is lost.
    pub fn add_emptied(&mut self, segment: u64) {
        self.last = self.last.max(segment);
        self.emptied.push(segment);
    }

    pub fn has_emptied(&self) -> bool {
        !self.emptied.is_empty()
    }

    /// The batch in progress is written, and everything is synced if `synced` says so.
    pub fn written(&mut self, synced: bool) {
        self.recent.retain(|segment, _| self.open.contains(segment));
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

    /// The garbage in all segments.
    pub fn garbage_bytes(&self) -> u64 {
        self.segments.values().map(|usage| usage.garbage().bytes).sum()
    }

    /// Starts a round of the reclaimer. Returns the garbage that a sweep would free, and the live bytes of all segments.
    pub fn start_round(&mut self) -> Garbage {
        self.round += 1;
        let swept =
            self.settled().map(|(_, usage)| usage.garbage()).filter(|garbage| garbage.is_sparse(true));
        Garbage {
            bytes: swept.map(|garbage| garbage.bytes).sum(),
            live_bytes: self.segments.values().map(|usage| usage.bytes).sum(),
        }
    }

    /// Makes [`Table::next_sparse`] also return the segments that have settled with little garbage.
    pub fn start_sweep(&mut self) {
        self.sweep = Some(self.round);
    }

    fn settled(&self) -> impl Iterator<Item = (u64, &Usage)> {
        self.segments.iter().map(|(segment, usage)| (*segment, usage)).filter(|(segment, usage)| {
            usage.settled_in <= self.round && !self.open.contains(segment) && !self.failed.contains(segment)
        })
    }

    /// The next segment to rewrite, of those with at most `live_max` bytes to copy. It has to settle again before it is
    /// returned another time.
    pub fn next_sparse(&mut self, live_max: u64) -> Option<u64> {
        let (segment, _) = self.settled().find(|(_, usage)| {
            usage.bytes <= live_max && usage.garbage().is_sparse(Some(usage.settled_in) <= self.sweep)
        })?;
        self.segments.get_mut(&segment)?.settled_in = self.round + SETTLE_ROUNDS;
        Some(segment)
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

    fn up_to(index: u64) -> RangeInclusive<LogIndex> {
        LogIndex(0)..=LogIndex(index)
    }

    fn part(first: u64, last: u64, bytes: u64, end: u64) -> Part {
        Part { first: LogIndex(first), last: LogIndex(last), bytes, end }
    }

    #[test]
    fn a_segment_is_unused_once_all_its_shards_are_released_and_that_is_synced() {
        let mut table = Table::default();
        add(&mut table, 1, &[(A, 5, 100), (B, 1, 10), (A, 6, 100)]);
        assert_eq!(table.ends(), BTreeMap::from([(1, 210)]));
        // The row in the database can be older than what is written now.
        let a = Some(part(5, 5, 100, 100));
        assert_eq!(table.release((A, 1), &up_to(5), a), Some(part(6, 6, 100, 210)));
        assert_eq!(table.release((A, 1), &up_to(6), a), None);
        assert_eq!(table.release((B, 1), &up_to(9), None), None);
        table.written(true);
        assert_eq!(table.next_unused(), None, "it is still written to");
        table.close(1);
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
        assert_eq!(table.release((A, 1), &(LogIndex(6)..=LogIndex(6)), Some(a)), Some(a), "5 is needed");
        assert_eq!(table.release((A, 1), &up_to(6), Some(a)), None);
        assert_eq!(table.release((A, 1), &up_to(5), Some(a)), None);
        table.written(true);
        assert_eq!(table.next_unused(), None);
        assert_eq!(table.release((B, 1), &up_to(1), Some(b)), None);
        table.written(true);
        assert_eq!(table.next_unused(), Some(1));
    }

    #[test]
    fn only_closed_segments_with_settled_garbage_are_rewritten() {
        let mut table = Table::default();
        // Of 100 bytes, these become garbage. The last segment stays open.
        for (segment, purged) in (1..).zip([90, 90, 30, 4, 0, 90]) {
            add(&mut table, segment, &[(A, 1, purged), (B, 1, 100 - purged)]);
            table.release((A, segment), &up_to(1), None);
        }
        (1..=5).for_each(|segment| table.close(segment));
        table.set_failed(2);
        assert_eq!(table.start_round(), Garbage { bytes: 0, live_bytes: 296 });
        assert_eq!(table.next_sparse(100), None, "another purge may follow");
        assert_eq!(table.start_round(), Garbage { bytes: 120, live_bytes: 296 });
        assert_eq!(table.next_sparse(9), None, "the disk is too full");
        assert_eq!([table.next_sparse(100), table.next_sparse(100)], [Some(1), None]);
        table.start_sweep();
        assert_eq!([table.next_sparse(100), table.next_sparse(100)], [Some(3), None]);
        assert_eq!(table.garbage_bytes(), 304);
    }
}
