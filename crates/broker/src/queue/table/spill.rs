//! Keeps one priority, tenant or key from filling the table.
//!
//! A class keeps only its first records in the table. Once it has its share, it is *spilled*: the scan skips its records,
//! and the table keeps the offset of the first one. When the class runs low, the log is read again from that offset. One
//! such read refills all classes whose offsets it passes.

use super::ranking::Class;
use super::{RecordFields, State, Table};
use crate::queue::types::timeline::Run;
use flotilla_types::Offset;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The largest share of a class. Half of it exceeds the largest delivery.
const SHARE_MAX: usize = 4_096;
/// With this many spilled classes, the others keep all their records, and the scan stops when the table is full.
const SPILLED_MAX: usize = 10_000;

/// A class that has run low.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) struct Refill {
    pub from: Offset,
    /// It has no record left in the table.
    pub is_empty: bool,
}

impl Table {
    /// Whether the table lacks unsettled records below its cursor, other than evicted ones.
    pub fn has_spilled(&self) -> bool {
        !self.spilled.is_empty()
    }

    /// The most urgent class to refill.
    pub fn next_refill(&self) -> Option<Refill> {
        let low = (self.share() / 2).max(1);
        let passed = self.spilled.iter().filter(|(_, from)| **from < self.cursor);
        let counted = passed.map(|(class, from)| (class.priority, self.count_of(*class), *from));
        let (_, has_records, from) = counted
            .filter(|(_, count, _)| *count < low)
            .map(|(priority, count, from)| (Reverse(priority), count > 0, from))
            .min()?;
        Some(Refill { from, is_empty: !has_records })
    }

    /// Like `next_refill`, for a caller that then reads the log.
    pub fn start_refill(&mut self) -> Option<Refill> {
        self.reopened = None;
        self.next_refill()
    }

    /// Adds the result of one read of the log. `learn` must pass all its unsettled records to [`Table::learn`].
    pub fn add_read(&mut self, (from, end): Run, learn: impl FnOnce(&mut Self)) {
        let resumed: Vec<_> = self.spilled.extract_if(.., |_, at| (from..end).contains(&*at)).collect();
        learn(self);
        self.scanned_to(end);
        if end < self.cursor {
            for (class, _) in resumed {
                self.spilled.entry(class).or_insert(end);
            }
        }
        self.shed();
    }

    /// Returns whether a record that is not in the table stays out of it.
    pub(super) fn spill(&mut self, offset: Offset, fields: &RecordFields) -> bool {
        let of_key = fields.key.map(|tenant| Class { tenant, priority: 0 });
        let Some(class) = of_key.or(self.is_ranked().then_some(fields.class)) else { return false };
        if self.spilled.get(&class).is_some_and(|from| *from <= offset) {
            return true;
        }
        let share = if self.entries.len() < self.records_max / 2 { SHARE_MAX } else { self.share() };
        // A reopened record must block the later records of its key.
        let is_reopened =
            || fields.key.and_then(|key| self.keys.get(&key)?.last()).is_some_and(|last| *last > offset);
        if self.count_of(class) < share || is_reopened() || !self.may_spill(class) {
            return false;
        }
        self.spilled.insert(class, offset);
        true
    }

    /// If the table is full, reduces each class to its share.
    pub(super) fn shed(&mut self) {
        if self.entries.len() < self.records_max {
            return;
        }
        let share = self.share();
        let keys = self.keys.keys().map(|key| Class { tenant: *key, priority: 0 });
        let classes = keys.chain(self.lanes.iter().flat_map(|lane| lane.ranking.classes()));
        let large: BTreeSet<Class> = classes.filter(|class| self.count_of(*class) > share).collect();
        for class in large {
            if self.may_spill(class) {
                self.shed_class(class, share);
            }
        }
    }

    fn shed_class(&mut self, class: Class, share: usize) {
        let of_key = self.keys.get(&class.tenant).into_iter().flatten().copied();
        let mut records: Vec<Offset> =
            of_key.chain(self.lanes.iter().flat_map(|lane| lane.ranking.records(class))).collect();
        records.sort_unstable();
        for offset in records.into_iter().skip(share) {
            if self.lease(offset).is_some() {
                continue;
            }
            self.set(offset, State::Blocked);
            self.entries.remove(&offset);
            self.blocked -= 1;
            if let Some(of_key) = self.keys.get_mut(&class.tenant) {
                of_key.remove(&offset);
            }
            let from = self.spilled.entry(class).or_insert(offset);
            *from = offset.min(*from);
        }
    }

    fn may_spill(&self, class: Class) -> bool {
        self.spilled.len() < SPILLED_MAX || self.spilled.contains_key(&class)
    }

    /// The classes divide half of the table. The rest is left for leases, delays and new classes.
    fn share(&self) -> usize {
        let ranked: usize = self.lanes.iter().map(|lane| lane.ranking.classes().len()).sum();
        let classes = (self.keys.len() + ranked).max(self.spilled.len()).max(1);
        (self.records_max / 2 / classes).clamp(1, SHARE_MAX)
    }

    /// All records of a key, or the ready and doubtful ones of another class.
    fn count_of(&self, class: Class) -> usize {
        let ranked: usize = self.lanes.iter().map(|lane| lane.ranking.count(class)).sum();
        self.keys.get(&class.tenant).map_or(0, BTreeSet::len) + ranked
    }
}
