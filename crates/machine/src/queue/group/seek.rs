//! Moves a queue group to another offset. A record whose dead letter is not stored yet stays as it is, so a seek never
//! loses a dead letter.

use super::{Queue, Touched};
use crate::queue::Fate;
use crate::queue::Step;
use crate::queue::outcome::Outcome;
use crate::queue::record::Record;
use flotilla_types::{LogIndex, Offset};

impl Queue {
    /// Whether any record at or above `offset` is settled.
    pub fn has_settled_from(&self, offset: Offset) -> bool {
        offset < self.head.start || self.settled.end().is_some_and(|end| end > offset)
    }

    pub(in crate::queue) fn seek(
        &mut self,
        step: &Step<'_>,
        to: Offset,
        rewind: bool,
        touched: &mut Touched,
    ) -> Outcome {
        let (from, to) = (self.head.start, to.max(step.log_start).min(step.next_offset));
        if rewind {
            self.reopen_from(to, step.at, touched);
        }
        self.settle_below(to, touched);
        Outcome::Moved { from, to }
    }

    /// Resets the records from `to` on, as in a new group. Their delivery ids would repeat, so the group gets a new
    /// incarnation.
    fn reopen_from(&mut self, to: Offset, at: LogIndex, touched: &mut Touched) {
        self.discard_pending(to.., touched);
        self.rewind_tracked(to, touched);
        self.settled.truncate(to, &mut touched.ranges);
        self.head.start = self.head.start.min(to);
        self.head.created = at;
        self.head.reach = Offset(0);
        for (offset, record) in self.returned.split_off(&to) {
            if record.dead.is_some() {
                self.returned.insert(offset, record);
                continue;
            }
            touched.records.insert(offset);
            // A replayed record has no dead letter anymore, so it must remain protected from expiry and trims.
            if record.is_replayed {
                self.returned.insert(offset, Record { since: at, is_replayed: true, ..Record::default() });
            }
        }
    }

    fn settle_below(&mut self, to: Offset, touched: &mut Touched) {
        let dead: Vec<Offset> =
            self.dead().map(|(offset, _)| offset).take_while(|offset| *offset < to).collect();
        let mut next = self.head.start;
        for offset in dead {
            if next < offset {
                self.close_as((next, offset), &Fate::Skipped, touched);
            }
            next = offset.next();
        }
        if next < to {
            self.close_as((next, to), &Fate::Skipped, touched);
        }
    }
}
