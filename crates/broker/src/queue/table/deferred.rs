//! Jobs that have been read, but stay in the log until there is time to park them.
//!
//! Reading a record costs about a hundredth of parking it. A leader that is behind therefore keeps only a summary of the jobs
//! that it does not need yet, and reads on. A range is read again when one of its jobs is needed, or to park them.

use crate::queue::types::run::Run;
use flotilla_types::{Offset, TimestampMs};

/// Adjacent parts are merged up to this many records, which is one read.
const PART_RECORDS: u64 = 4_096;

/// Ordered by their starts. They may overlap.
#[derive(Debug, Default)]
pub(in crate::queue) struct Deferred(pub(super) Vec<Part>);

/// The summary of the deferred jobs of a range.
#[derive(Debug, Default)]
pub(in crate::queue) struct Part {
    pub(super) start: Offset,
    pub(super) end: Offset,
    /// When a worker needs one of them.
    pub(super) due: Option<TimestampMs>,
    /// Whether a job in the table is withheld until these are read.
    pub(super) is_awaited: bool,
    /// A bit for each priority with ready jobs.
    pub(super) priorities: u16,
    /// Each order key, with the distance of its first job from `base`.
    pub(super) keys: Vec<(u32, u32)>,
    pub(super) base: Offset,
}

impl Part {
    /// The offset of the first job with an order key, or one before it.
    pub(super) fn find(&self, key: u32) -> Option<Offset> {
        let found = self.keys.binary_search_by_key(&key, |(key, _)| *key).ok()?;
        Some(self.base.plus(self.keys[found].1.into()).max(self.start)).filter(|first| *first < self.end)
    }

    pub(super) fn distance(&self, offset: Offset) -> u32 {
        u32::try_from(offset.get() - self.base.get()).unwrap_or(u32::MAX)
    }

    pub(super) const fn range(&self) -> Run {
        (self.start, self.end)
    }
}

impl Deferred {
    pub fn add(&mut self, mut part: Part) {
        if part.start >= part.end {
            return;
        }
        let mut position = self.0.partition_point(|other| other.start <= part.start);
        if let Some(before) = position.checked_sub(1).map(|before| &self.0[before])
            && part.end.get() - before.start.get() <= PART_RECORDS
        {
            position -= 1;
            let mut merged = self.0.remove(position);
            let shift = merged.distance(part.base);
            merged
                .keys
                .extend(part.keys.iter().map(|(key, distance)| (*key, distance.saturating_add(shift))));
            merged.due = merged.due.into_iter().chain(part.due).min();
            (merged.end, merged.priorities) = (merged.end.max(part.end), merged.priorities | part.priorities);
            merged.is_awaited |= part.is_awaited;
            part = merged;
        }
        part.keys.sort_unstable();
        part.keys.dedup_by_key(|(key, _)| *key);
        part.keys.shrink_to_fit();
        self.0.insert(position, part);
    }

    /// Removes a range that has been read again.
    pub fn remove(&mut self, (from, to): Run) {
        self.0.retain_mut(|part| {
            if part.start >= from {
                part.start = part.start.max(to);
            } else if part.end <= to {
                part.end = part.end.min(from);
            }
            part.start < part.end
        });
    }

    pub fn ranges(&self) -> impl Iterator<Item = Run> {
        self.0.iter().map(Part::range)
    }

    pub fn is_awaited(&self, range: Run) -> bool {
        self.0.iter().any(|part| part.is_awaited && part.range() == range)
    }

    /// The first range with ready jobs of at least this priority.
    pub fn first_ready(&self, priority: u8) -> Option<Run> {
        self.0.iter().find(|part| part.priorities >> priority != 0).map(Part::range)
    }

    pub(super) fn has_ready(&self) -> bool {
        self.0.iter().any(|part| part.priorities != 0 || part.due == Some(TimestampMs::MIN))
    }

    pub fn top_priority(&self) -> Option<u8> {
        self.0.iter().fold(0, |all, part| all | part.priorities).checked_ilog2().map(|top| top as u8)
    }

    pub fn bytes(&self) -> usize {
        self.0.iter().map(|part| size_of::<Part>() + size_of_val(&part.keys[..])).sum()
    }
}
