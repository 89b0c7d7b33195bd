//! A set of offsets as ranges that do not touch: what is settled in a partition is mostly in one piece.

use flotilla_types::Offset;
use std::collections::{BTreeMap, BTreeSet};

/// Offsets, as ranges from a first one up to an end, exclusive.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Ranges(BTreeMap<Offset, Offset>);

impl Ranges {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn iter(&self) -> impl Iterator<Item = (Offset, Offset)> {
        self.0.iter().map(|(from, to)| (*from, *to))
    }

    /// The end of the range that begins here.
    pub fn get(&self, from: Offset) -> Option<Offset> {
        self.0.get(&from).copied()
    }

    /// Where the first one begins.
    pub fn first(&self) -> Option<Offset> {
        self.0.first_key_value().map(|(from, _)| *from)
    }

    /// The start of the first range after an offset that no range holds.
    pub fn first_after(&self, offset: Offset) -> Option<Offset> {
        self.0.range(offset..).next().map(|(from, _)| *from)
    }

    /// The range that holds an offset, or ends right before it.
    pub fn touching(&self, offset: Offset) -> Option<(Offset, Offset)> {
        let (from, to) = self.0.range(..=offset).next_back()?;
        (*to >= offset).then_some((*from, *to))
    }

    /// The end of the range that holds an offset.
    pub fn end_of(&self, offset: Offset) -> Option<Offset> {
        self.touching(offset).map(|(_, to)| to).filter(|to| *to > offset)
    }

    /// The number of offsets from `from` up to `to`, exclusive.
    pub fn count_between(&self, from: Offset, to: Offset) -> u64 {
        let first = self.touching(from).map_or(from, |(first, _)| first);
        let overlap =
            |(first, end): (&Offset, &Offset)| to.min(*end).get().saturating_sub(from.max(*first).get());
        self.0.range(first..).take_while(|(first, _)| **first < to).map(overlap).fold(0, u64::saturating_add)
    }

    /// The end of the last range.
    pub fn end(&self) -> Option<Offset> {
        self.0.last_key_value().map(|(_, to)| *to)
    }

    /// Removes all offsets from `end` on.
    pub fn truncate(&mut self, end: Offset, touched: &mut BTreeSet<Offset>) {
        touched.extend(self.0.split_off(&end).into_keys());
        if let Some((from, _)) = self.touching(end).filter(|(_, to)| *to > end) {
            touched.insert(from);
            self.0.insert(from, end);
        }
    }

    /// Whether one more range would be there if `from` up to `to` were added.
    pub fn grows_by(&self, from: Offset, to: Offset) -> bool {
        self.touching_below(from, to).is_none()
    }

    /// Adds offsets; `from` is below `to`. Notes where ranges begin that changed.
    pub fn insert(&mut self, from: Offset, to: Offset, touched: &mut BTreeSet<Offset>) {
        let (from, to) = self.absorb(from, to, touched);
        touched.insert(from);
        self.0.insert(from, to);
    }

    /// Takes out every range that `from` up to `to` touches, and answers the range that all of them make together.
    pub fn absorb(
        &mut self,
        mut from: Offset,
        mut to: Offset,
        touched: &mut BTreeSet<Offset>,
    ) -> (Offset, Offset) {
        while let Some((first, end)) = self.touching_below(from, to) {
            self.0.remove(&first);
            touched.insert(first);
            from = from.min(first);
            to = to.max(end);
        }
        (from, to)
    }

    /// The last range that begins at or below `to` and does not end before `from`.
    fn touching_below(&self, from: Offset, to: Offset) -> Option<(Offset, Offset)> {
        let (first, end) = self.0.range(..=to).next_back()?;
        (*end >= from).then_some((*first, *end))
    }

    /// Takes one offset out.
    pub fn remove(&mut self, offset: Offset, touched: &mut BTreeSet<Offset>) {
        let Some((from, to)) = self.touching(offset).filter(|(_, to)| *to > offset) else { return };
        self.remove_range(from, touched);
        for (from, to) in [(from, offset), (offset.next(), to)] {
            if from < to {
                touched.insert(from);
                self.0.insert(from, to);
            }
        }
    }

    /// Takes out the range that begins here.
    pub fn remove_range(&mut self, from: Offset, touched: &mut BTreeSet<Offset>) {
        if self.0.remove(&from).is_some() {
            touched.insert(from);
        }
    }

    /// A range as it was stored. Check all of them with [`Ranges::is_sound`].
    pub fn load(&mut self, from: Offset, to: Offset) {
        self.0.insert(from, to);
    }

    /// Whether the ranges are what this type makes: none is empty, none touches another, all end at or below `end`.
    pub fn is_sound(&self, end: Offset) -> bool {
        let apart = self.iter().zip(self.iter().skip(1)).all(|((_, to), (next, _))| to < next);
        apart && self.iter().all(|(from, to)| from < to && to <= end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn ranges_are_the_set_of_their_offsets(
            steps in proptest::collection::vec((any::<bool>(), 0u64..40, 1u64..6), 1..60),
        ) {
            let (mut ranges, mut model) = (Ranges::default(), BTreeSet::new());
            for (add, from, len) in steps {
                let (before, mut touched) = (ranges.clone(), BTreeSet::new());
                if add {
                    let to = Offset(from + len);
                    let grows = ranges.grows_by(Offset(from), to);
                    ranges.insert(Offset(from), to, &mut touched);
                    prop_assert_eq!(grows, ranges.len() > before.len());
                    model.extend(from..from + len);
                } else {
                    ranges.remove(Offset(from), &mut touched);
                    model.remove(&from);
                }
                prop_assert!(ranges.is_sound(Offset(50)));
                for offset in 0..50 {
                    prop_assert_eq!(ranges.end_of(Offset(offset)).is_some(), model.contains(&offset));
                }
                let counted = ranges.count_between(Offset(from / 2), Offset(from + 1));
                prop_assert_eq!(counted, model.range(from / 2..=from).count() as u64);
                let changed = |from: &Offset| before.get(*from) != ranges.get(*from);
                let starts = before.iter().chain(ranges.iter()).map(|(from, _)| from);
                let missed: Vec<_> = starts.filter(changed).filter(|from| !touched.contains(from)).collect();
                prop_assert!(missed.is_empty(), "changed and not noted: {missed:?}");
            }
        }
    }
}
