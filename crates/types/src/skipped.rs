//! The offsets that a partition has skipped after a restore or a forced recovery, because its lost records may have had them.

use crate::Offset;
use serde::{Deserialize, Serialize};

/// No lost record had one of the last offsets of a range, so a position that counts back from the end of the log is valid.
pub const UNUSED_OFFSETS: u64 = 100_000_000;

/// The start and the exclusive end of each range, in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkippedOffsets(pub Vec<(Offset, Offset)>);

impl SkippedOffsets {
    /// Whether there is no range.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The end of the last range, or 0.
    pub fn end(&self) -> Offset {
        self.0.last().map_or(Offset(0), |(_, end)| *end)
    }

    /// The range that contains `offset`, or else the next one.
    pub fn next_range(&self, offset: Offset) -> Option<(Offset, Offset)> {
        self.0.iter().copied().find(|(_, end)| offset < *end)
    }

    /// The lowest position from which a reader gets the same records as from `position`.
    pub fn normalize(&self, position: Offset) -> Offset {
        let range = self.0.iter().find(|(start, end)| (*start..=*end).contains(&position));
        range.map_or(position, |(start, _)| *start)
    }

    /// The range in which `position` lies, if only a reader of lost records can have that position.
    pub fn lost_range(&self, position: Offset) -> Option<(Offset, Offset)> {
        self.next_range(position)
            .filter(|(start, end)| *start < position && end.get() - position.get() > UNUSED_OFFSETS)
    }

    /// The position that is `count` offsets before `position`, not counting skipped ones, or else 0.
    pub fn before(&self, mut position: u64, mut count: u64) -> u64 {
        for (start, end) in self.0.iter().rev().map(|(start, end)| (start.get(), end.get())) {
            let after_range = position.saturating_sub(end);
            if start < position && after_range < count {
                (position, count) = (start, count - after_range);
            }
        }
        position.saturating_sub(count)
    }

    /// The position that is `count` offsets after `position`, not counting skipped ones.
    pub fn after(&self, mut position: u64, mut count: u64) -> u64 {
        for (start, end) in self.0.iter().map(|(start, end)| (start.get(), end.get())) {
            let before_range = start.saturating_sub(position);
            if position < end && before_range < count {
                (position, count) = (end, count - before_range);
            }
        }
        position.saturating_add(count)
    }

    /// The number of offsets from `from` up to `to` that were not skipped.
    pub fn count_between(&self, from: u64, to: u64) -> u64 {
        let overlap =
            |(start, end): &(Offset, Offset)| end.get().min(to).saturating_sub(start.get().max(from));
        to.saturating_sub(from) - self.0.iter().map(overlap).sum::<u64>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_around_a_range() {
        const END: u64 = 10 * UNUSED_OFFSETS;
        let skipped = SkippedOffsets(vec![(Offset(5), Offset(END))]);
        for (position, normalized, is_lost, remaining) in [
            (4, 4, false, 3),
            (5, 5, false, 2),
            (6, 5, true, 2),
            (END - UNUSED_OFFSETS - 1, 5, true, 2),
            (END - UNUSED_OFFSETS, 5, false, 2),
            (END, 5, false, 2),
            (END + 1, END + 1, false, 1),
            (END + 3, END + 3, false, 0),
        ] {
            assert_eq!(skipped.normalize(Offset(position)), Offset(normalized), "{position}");
            assert_eq!(skipped.lost_range(Offset(position)).is_some(), is_lost, "{position}");
            assert_eq!(skipped.count_between(position, END + 2), remaining, "{position}");
        }
    }

    #[test]
    fn relative_positions_do_not_count_skipped_offsets() {
        let skipped = SkippedOffsets(vec![(Offset(3), Offset(10)), (Offset(12), Offset(20))]);
        for position in 0..25 {
            for count in 0..12 {
                let (before, after) = (skipped.before(position, count), skipped.after(position, count));
                let available = skipped.count_between(0, position);
                assert_eq!(
                    skipped.count_between(before, position),
                    count.min(available),
                    "{position} -{count}"
                );
                assert_eq!(skipped.count_between(position, after), count, "{position} +{count}");
            }
        }
        assert_eq!([skipped.before(22, 2), skipped.before(22, 3), skipped.after(0, 4)], [20, 11, 11]);
    }
}
