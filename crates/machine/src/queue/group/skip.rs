//! Settles records that a group's filter excludes. Pending dead letters and replayed records are never skipped, because
//! that would lose a dead letter.

use super::{Queue, Touched};
use crate::queue::Record;
use crate::queue::Step;
use crate::queue::outcome::Outcome;
use crate::queue::runs::Run;
use flotilla_types::Offset;
use std::collections::BTreeSet;

impl Queue {
    /// Splits a range at the `leased` and pending records and at dead and replayed ones. Returns the parts that contain an
    /// unsettled record.
    pub fn skippable(&self, range: Run, leased: &BTreeSet<Offset>) -> Vec<Run> {
        self.split(range, leased, |record| record.dead.is_some() || record.is_replayed)
    }

    pub(super) fn split(
        &self,
        (from, to): Run,
        leased: &BTreeSet<Offset>,
        is_kept: impl Fn(&Record) -> bool,
    ) -> Vec<Run> {
        let mut next = self.next_open(from);
        if next >= to {
            return Vec::new();
        }
        let returned = self.returned.range(next..to).filter(|(_, record)| is_kept(record));
        let mut kept: BTreeSet<Offset> = returned.map(|(offset, _)| *offset).collect();
        kept.extend(leased.range(next..to));
        kept.extend(self.pending.range(next..to).map(|(offset, _)| *offset));
        let mut parts = Vec::new();
        for end in kept.into_iter().chain([to]) {
            if next < end {
                parts.push((next, end));
            }
            next = self.next_open(end.next());
        }
        parts
    }

    /// Closes a range without records.
    pub(in crate::queue) fn close_unused(&mut self, (from, to): Run, touched: &mut Touched) {
        let from = self.next_open(from);
        if from < to {
            self.close((from, to), touched);
        }
    }

    pub(in crate::queue) fn skip(
        &mut self,
        step: &Step<'_>,
        ranges: &[(Offset, Offset)],
        touched: &mut Touched,
    ) -> Outcome {
        let mut records = 0;
        for &(from, to) in ranges {
            for part in self.skippable((from, to.min(step.next_offset)), &BTreeSet::new()) {
                records += self.open_between(part.0, part.1);
                self.close(part, touched);
            }
        }
        Outcome::Skipped { records }
    }
}
