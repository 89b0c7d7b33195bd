//! Maps runs of consecutive offsets to values. A run is keyed by its end, so removing its first offsets rewrites one row.

use super::offset_key;
use crate::encoding::Field;
use crate::row::{self, RowKind};
use bytes::Bytes;
use flotilla_types::{GroupId, Offset, WriteSet};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

/// The first offset, and the offset after the last one.
pub(super) type Run = (Offset, Offset);

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Runs<V>(BTreeMap<Offset, (Offset, V)>);

impl<V: Clone + PartialEq + Field> Runs<V> {
    pub fn new() -> Self {
        Self(BTreeMap::new())
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// The runs that end after `offset`, in log order.
    pub fn iter_from(&self, offset: Offset) -> impl Iterator<Item = (Run, &V)> {
        self.0.range((Excluded(offset), Unbounded)).map(|(to, (from, value))| ((*from, *to), value))
    }

    pub fn first(&self) -> Option<Run> {
        self.0.first_key_value().map(|(to, (from, _))| (*from, *to))
    }

    pub fn get(&self, offset: Offset) -> Option<&V> {
        self.iter_from(offset).next().filter(|((from, _), _)| *from <= offset).map(|(_, value)| value)
    }

    /// Replaces the values of a run, and joins it with a preceding run of the same value.
    pub fn insert(&mut self, (mut from, to): Run, value: V, touched: &mut BTreeSet<Offset>) {
        self.remove((from, to), touched);
        if let Some(&(first, _)) = self.0.get(&from).filter(|(_, previous)| *previous == value) {
            self.0.remove(&from);
            touched.insert(from);
            from = first;
        }
        touched.insert(to);
        self.0.insert(to, (from, value));
    }

    pub fn remove(&mut self, (from, to): Run, touched: &mut BTreeSet<Offset>) {
        while let Some((&end, (first, value))) = self.0.range_mut((Excluded(from), Unbounded)).next()
            && *first < to
            && from < to
        {
            touched.insert(end);
            let before = (*first < from).then(|| (*first, value.clone()));
            *first = to;
            if end <= to {
                self.0.remove(&end);
            }
            if let Some(before) = before {
                touched.insert(from);
                self.0.insert(from, before);
            }
        }
    }

    pub fn write(&self, kind: RowKind, group: &GroupId, touched: &BTreeSet<Offset>, changes: &mut WriteSet) {
        for end in touched {
            match self.0.get(end) {
                Some(run) => row::put(changes, kind, &offset_key(group, *end), run),
                None => row::delete(changes, kind, &offset_key(group, *end)),
            }
        }
    }

    pub fn delete(&self, kind: RowKind, group: &GroupId, changes: &mut WriteSet) {
        self.0.keys().for_each(|end| row::delete(changes, kind, &offset_key(group, *end)));
    }

    pub fn rows(&self, kind: RowKind, group: &GroupId, out: &mut Vec<(Bytes, Bytes)>) {
        out.extend(self.0.iter().map(|(end, run)| row::row(kind, &offset_key(group, *end), run)));
    }

    pub fn load(&mut self, end: Offset, run: (Offset, V)) {
        self.0.insert(end, run);
    }

    /// Whether no run is empty, overlaps another or ends after `end`.
    pub fn is_sound(&self, end: Offset) -> bool {
        let mut previous = Offset(0);
        self.0
            .iter()
            .all(|(to, (from, _))| std::mem::replace(&mut previous, *to) <= *from && from < to && *to <= end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::random::{Random, Seeded};

    #[test]
    fn runs_match_a_plain_array_and_report_every_changed_row() {
        let (random, mut runs, mut model) = (Seeded::new(1), Runs::new(), [None; 40]);
        for _ in 0..5_000 {
            let (before, mut touched, from) = (runs.0.clone(), BTreeSet::new(), random.below(32));
            let (to, value) = (from + 1 + random.below(8), Some(random.below(3)).filter(|value| *value > 0));
            match value {
                Some(value) => runs.insert((Offset(from), Offset(to)), value, &mut touched),
                None => runs.remove((Offset(from), Offset(to)), &mut touched),
            }
            model[from as usize..to as usize].fill(value);
            assert!(runs.is_sound(Offset(40)));
            for (offset, expected) in (0..).map(Offset).zip(model) {
                assert_eq!(runs.get(offset).copied(), expected);
                assert!(touched.contains(&offset) || before.get(&offset) == runs.0.get(&offset));
            }
        }
    }
}
