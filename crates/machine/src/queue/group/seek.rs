//! Moves a queue group to another offset. A record whose dead letter is not stored yet stays as it is, so a seek never
//! loses a dead letter.

use super::{DEAD_MAX, FATES_MAX, Queue, Touched};
use crate::queue::Fate;
use crate::queue::Step;
use crate::queue::outcome::{Outcome, Refusal};
use crate::queue::parked::{Void, VoidCause};
use crate::queue::record::Record;
use flotilla_types::{LogIndex, Offset};

impl Queue {
    /// Whether a record from `offset` up to `end`, the end of the log, may be settled.
    pub fn may_have_settled(&self, offset: Offset, end: Offset) -> bool {
        let is_exact = self.parking.voids().is_empty() && self.parking.first() >= Some(offset);
        let parked = if is_exact { self.parking.totals().jobs() } else { 0 };
        self.open_between(offset, end).saturating_add(parked) < end.get().saturating_sub(offset.get())
    }

    pub(in crate::queue) fn seek(
        &mut self,
        step: &Step<'_>,
        to: Offset,
        rewind: bool,
        touched: &mut Touched,
    ) -> Outcome {
        if self.parking.totals().dead > 0 {
            let what =
                "records of the group in the partition that wait to be written to the dead-letter topic";
            return Outcome::Refused(Refusal::Full { what, limit: DEAD_MAX });
        }
        // Jobs that retention has passed precede the log start. They can be skipped, but only logged records can be reopened.
        let from = self.start();
        let to = to.max(step.log_start.min(from)).min(step.next_offset);
        let reopened_from = if rewind { to.max(step.log_start) } else { step.next_offset };
        if rewind {
            self.reopen_from(reopened_from, step.at, touched);
        }
        self.settle_below(to, touched);
        self.void_parked(step, to, reopened_from, touched);
        Outcome::Moved { from, to }
    }

    /// Invalidates the parked jobs below `skipped_to`, and those from `rewound_from` on.
    fn void_parked(
        &mut self,
        step: &Step<'_>,
        skipped_to: Offset,
        rewound_from: Offset,
        touched: &mut Touched,
    ) {
        let Some(first) = self.parking.first() else { return };
        let keeps_none = first.max(skipped_to) >= rewound_from && self.residents.is_empty();
        if keeps_none && self.parking.totals().jobs() > FATES_MAX as u64 {
            if let Some(tracking) = &mut self.tracking {
                (tracking.fates_from, touched.tracking) = (tracking.fates_from.max(skipped_to), true);
            }
            return self.parking.clear(step.at, &mut touched.parking);
        }
        for void in [
            Void { from: Offset(0), to: skipped_to, cause: VoidCause::Skipped },
            Void { from: rewound_from, to: step.next_offset, cause: VoidCause::Rewound },
        ] {
            self.parking.add_void(void, &mut touched.parking);
        }
    }

    /// Resets the records from `to` on, as in a new group. Their delivery ids would repeat, so the group gets a new
    /// incarnation.
    fn reopen_from(&mut self, to: Offset, at: LogIndex, touched: &mut Touched) {
        self.discard_pending(to.., touched);
        self.forget_residents(to.., touched);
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
