//! Moves a group's jobs between memory and the store. A parked job is closed, like a settled one, so it leaves no gap.

use super::{Queue, Touched};
use crate::queue::parked::{Change, Fields, Job, Park, Parking, Place, Resident, Void, VoidCause};
use crate::queue::{Fate, Outcome, Refusal, Step};
use bytes::Bytes;
use flotilla_types::{LogIndex, Offset};
use std::ops::RangeBounds;

impl Queue {
    pub fn parking(&self) -> &Parking {
        &self.parking
    }

    /// The open jobs with replicated fields: those that were parked, and those that the leader has kept for long.
    pub fn residents(&self) -> &std::collections::BTreeMap<Offset, Resident> {
        &self.residents
    }

    /// Like [`Queue::retained_from`], but passes the jobs whose records were copied for that purpose.
    pub fn logged_from(&self) -> Option<Offset> {
        if !self.settings.holds_retention() {
            return self.retained_from();
        }
        let (mut open, copied_to) = (self.head.start, self.parking.copied_to());
        while open < copied_to && self.residents.get(&open).is_some_and(|job| job.copy.is_some()) {
            open = self.next_open(open.next());
        }
        Some(self.parking.first_valid().map_or(open, |first| open.min(first.max(copied_to))))
    }

    pub(in crate::queue) fn park(&mut self, step: &Step<'_>, park: &Park, touched: &mut Touched) -> Outcome {
        if (park.created, park.version) != (self.head.created, self.parking.version()) {
            return Outcome::Refused(Refusal::RowsChanged);
        }
        self.parking.begin(park, step.at, &mut touched.parking);
        for change in &park.changes {
            match change {
                Change::Park { offset, since, fields, place, copy } => {
                    self.park_job(step, (*offset, *since), (*fields, *place), copy.as_ref(), touched);
                }
                Change::Move { job, fields, place, copy } if self.parking.void_of(job.offset).is_none() => {
                    self.parking.rewrite(job, (*fields, *place), copy.as_ref(), &mut touched.parking);
                }
                Change::Take { job } | Change::Move { job, .. } => self.take_job(step, job, touched),
                Change::Keep { offset, fields, copy } if self.may_have_rows(step, *offset) => {
                    let old = self.residents.get(offset).and_then(|job| job.copy);
                    let copy = self.parking.put_copy(*offset, old, copy.as_ref(), &mut touched.parking);
                    self.residents.insert(*offset, Resident { fields: *fields, copy });
                    touched.residents.insert(*offset);
                }
                Change::Keep { .. } => {}
            }
        }
        let lost = self.parking.forget_lost(self.residents.values().filter_map(|job| job.copy));
        self.add_dropped(lost, touched);
        self.parking.finish(park, &mut touched.parking);
        Outcome::Parked
    }

    /// Whether a job is open, and has no rows from before a seek.
    fn may_have_rows(&self, step: &Step<'_>, offset: Offset) -> bool {
        offset < step.next_offset && !self.is_closed(offset) && self.parking.void_of(offset).is_none()
    }

    fn park_job(
        &mut self,
        step: &Step<'_>,
        (offset, since): (Offset, LogIndex),
        (fields, place): (Fields, Place),
        copy: Option<&Bytes>,
        touched: &mut Touched,
    ) {
        let record = self.record(offset).cloned();
        let known = record.clone().unwrap_or_default();
        let is_held = self.lease(offset).is_some() || self.pending(offset).is_some();
        let is_expected = known.since == since && known.dead.is_some() == (place == Place::Dead);
        // Trims and seeks must find a replayed job, because it has no dead letter anymore.
        if !self.may_have_rows(step, offset) || is_held || !is_expected || known.is_replayed {
            return;
        }
        let old = self.residents.remove(&offset).inspect(|_| _ = touched.residents.insert(offset));
        let copy = self.parking.put_copy(offset, old.and_then(|job| job.copy), copy, &mut touched.parking);
        self.close((offset, offset.next()), touched);
        self.parking.add(offset, (fields, place), copy, record, &mut touched.parking);
    }

    fn take_job(&mut self, step: &Step<'_>, job: &Job, touched: &mut Touched) {
        let (offset, cause) = (job.offset, self.parking.void_of(job.offset).map(|void| void.cause));
        self.parking.remove(job, &mut touched.parking);
        let is_valid =
            (self.floor(step.log_start)..step.next_offset).contains(&offset) && self.is_closed(offset);
        if cause.is_some() || !is_valid {
            self.parking.delete_copy(offset, job.copy, &mut touched.parking);
            match cause {
                Some(VoidCause::Skipped) if is_valid => {
                    self.add_fate((offset, offset.next()), Fate::Skipped, touched);
                }
                Some(VoidCause::Dropped) => self.add_dropped(1, touched),
                _ => {}
            }
            return;
        }
        self.open_again(offset, touched);
        if let Some(record) = job.record(self.parking.shift()) {
            touched.records.insert(offset);
            self.load_record(offset, record);
        }
        touched.residents.insert(offset);
        self.residents.insert(offset, Resident { fields: job.fields, copy: job.copy });
    }

    /// Cancels open jobs, and counts them as dropped. That includes the leased ones, whose delivery is their last.
    pub(in crate::queue) fn drop_expired(
        &mut self,
        step: &Step<'_>,
        ranges: &[(Offset, Offset)],
        touched: &mut Touched,
    ) -> Outcome {
        let records =
            ranges.iter().map(|(from, to)| self.open_between(*from, step.next_offset.min(*to))).sum();
        self.cancel(step, ranges, touched);
        self.add_dropped(records, touched);
        Outcome::Skipped { records }
    }

    fn add_dropped(&mut self, jobs: u64, touched: &mut Touched) {
        self.dropped = self.dropped.saturating_add(jobs);
        touched.dropped |= jobs > 0;
    }

    /// Removes the replicated fields and the copies of the open jobs of a range.
    pub(super) fn forget_residents(&mut self, range: impl RangeBounds<Offset>, touched: &mut Touched) {
        if self.residents.is_empty() {
            return;
        }
        for (offset, job) in self.residents.extract_if(range, |_, _| true) {
            touched.residents.insert(offset);
            self.parking.delete_copy(offset, job.copy, &mut touched.parking);
        }
    }

    /// The offset below which the group has no job. It is the log start, unless retention has passed a job.
    pub(super) fn floor(&self, log_start: Offset) -> Offset {
        self.parking.head.trimmed_to.map_or(log_start, |trimmed_to| trimmed_to.min(log_start))
    }

    /// Precedes a trim that deletes all jobs below `end`, including those with a copy.
    pub(in crate::queue) fn delete_below(&mut self, end: Offset, cause: VoidCause, touched: &mut Touched) {
        self.parking.add_void(Void { from: Offset(0), to: end, cause }, &mut touched.parking);
        self.forget_residents(..end, touched);
        if let Some(trimmed_to) = self.parking.head.trimmed_to.as_mut().filter(|to| **to < end) {
            (*trimmed_to, touched.parking.head) = (end, true);
        }
    }

    /// Precedes a move of the log start from `log_start` to `end` that keeps the jobs with a copy.
    pub(in crate::queue) fn pass_below(
        &mut self,
        (log_start, end): (Offset, Offset),
        is_counted: bool,
        touched: &mut Touched,
    ) {
        if !self.settings.holds_retention() {
            self.add_dropped(if is_counted { self.open(end) } else { 0 }, touched);
            self.delete_below(end, if is_counted { VoidCause::Dropped } else { VoidCause::Trimmed }, touched);
        } else if self.start() < end && self.parking.head.trimmed_to.is_none() {
            (self.parking.head.trimmed_to, touched.parking.head) = (Some(log_start), true);
        }
    }

    /// The rows of a job were written after its record. `checkpoint_before` returns the last checkpoint without a record.
    pub(in crate::queue) fn advance_written_after(
        &mut self,
        checkpoint_before: impl FnOnce(Offset) -> Option<LogIndex>,
        touched: &mut Touched,
    ) {
        let first = self.parking.first().into_iter().chain(self.residents.keys().next().copied()).min();
        if let Some(index) = first.and_then(checkpoint_before) {
            touched.parking.head |= self.parking.raise_written_after(index);
        }
    }
}
