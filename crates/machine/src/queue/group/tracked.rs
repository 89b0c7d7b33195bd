//! The rules of a tracked group: replicated leases, cancellation in any state, due times, and the fates of settled records.

use super::{Queue, Touched, limits_results};
use crate::queue::parked::VoidCause;
use crate::queue::runs::Run;
use crate::queue::{
    End, Fate, LEASE_EXPIRED, Lease, Outcome, Record, Refusal, Settled, Step, Tracking, is_crash,
};
use flotilla_types::{LogIndex, Offset, TimestampMs};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The maximum number of runs with a [`Fate`]. Beyond it, those with the lowest offsets are removed.
pub const FATES_MAX: usize = 20_000;
/// The stored length of a job's last error, in bytes.
pub const ERROR_MAX_BYTES: usize = 256;

impl Queue {
    /// `None` until the first `Define`.
    pub fn tracking(&self) -> Option<Tracking> {
        self.tracking
    }

    pub fn lease(&self, offset: Offset) -> Option<&Arc<Lease>> {
        self.leases.get(offset)
    }

    /// The leased records from `first` on, in log order.
    pub fn leases(&self, first: Offset) -> impl Iterator<Item = (Offset, &Arc<Lease>)> {
        self.leases.iter_from(first).flat_map(move |((from, to), lease)| {
            (from.max(first).get()..to.get()).map(move |offset| (Offset(offset), lease))
        })
    }

    pub fn fate(&self, offset: Offset) -> Option<&Fate> {
        self.fates.get(offset)
    }

    /// The number of runs with a fate.
    pub fn fate_count(&self) -> usize {
        self.fates.len()
    }

    /// The first offset from `from` on that is leased or has returned.
    pub fn next_tracked(&self, from: Offset) -> Option<Offset> {
        let returned = self.returned.range(from..).next().map(|(offset, _)| *offset);
        self.leases(from).next().map(|(offset, _)| offset).into_iter().chain(returned).min()
    }

    /// The first offset from `from` on that was settled as cancelled or dead.
    pub fn next_unfinished(&self, from: Offset) -> Option<Offset> {
        let mut fates = self.fates.iter_from(from);
        fates
            .find(|(_, fate)| matches!(fate, Fate::Cancelled | Fate::Dead(_)))
            .map(|(run, _)| run.0.max(from))
    }

    /// Starts the tracking if necessary. The fates of the records that are settled by now count as unknown.
    pub(in crate::queue) fn restart_fates(&mut self, step: &Step<'_>, touched: &mut Touched) {
        let fates_from = self.settled.end().unwrap_or_default().max(self.head.start);
        let new = Tracking { since: step.at, reach: self.head.reach.min(step.next_offset), fates_from };
        self.tracking = Some(Tracking { fates_from, ..self.tracking.unwrap_or(new) });
        touched.tracking = true;
    }

    /// Grants or extends all leases, or none. Every later leader finds them, because the entry is in the grantor's term.
    pub(super) fn grant(
        &mut self,
        step: &Step<'_>,
        records: &[(Offset, LogIndex)],
        lease: &Arc<Lease>,
        touched: &mut Touched,
    ) -> Result<Settled, Refusal> {
        for &(offset, since) in records {
            // A transaction has a late acknowledgement of the previous delivery.
            if self.held(offset, since)?.expired.is_some()
                && self.pending(offset).is_some()
                && self.lease(offset).is_none()
            {
                return Err(Refusal::Pending { offset });
            }
            if lease.term != step.term || offset >= step.next_offset {
                return Err(Refusal::Stale { offset });
            }
        }
        for run in records.chunk_by(|a, b| a.0.next() == b.0) {
            self.leases.insert(
                (run[0].0, run[run.len() - 1].0.next()),
                Arc::clone(lease),
                &mut touched.leases,
            );
        }
        Ok(Settled::Leased)
    }

    /// Removes a record's lease, and updates its details.
    pub(super) fn end_lease(
        &mut self,
        step: &Step<'_>,
        (offset, record): (Offset, &mut Record),
        how: &End,
        touched: &mut Touched,
    ) {
        let has_expired =
            matches!(how, End::Failed { reason, .. } | End::Suspected { reason } if reason == LEASE_EXPIRED);
        let is_kept = has_expired && step.level >= crate::level::V0_4 && self.tracking.is_some();
        record.expired = is_kept.then_some(record.since);
        match how {
            _ if self.tracking.is_none() => {}
            End::Released { delay_ms: delay_ms @ 1.. } => {
                record.details_mut().due = Some(step.now.saturating_add_unsigned(*delay_ms));
            }
            End::Rejected { reason, delivered_at: None, .. } if reason.is_empty() => {}
            End::Failed { reason, .. } | End::Rejected { reason, .. } | End::Suspected { reason } => {
                let details = record.details_mut();
                let end = (0..=ERROR_MAX_BYTES).rfind(|end| reason.is_char_boundary(*end)).unwrap_or(0);
                reason[..end].clone_into(&mut details.last_error);
                details.worker = self.lease(offset).map(|lease| lease.worker.clone()).unwrap_or_default();
                details.crashes = details.crashes.saturating_add(u32::from(is_crash(reason)));
            }
            End::Acknowledged | End::Released { .. } => {}
        }
        self.leases.remove((offset, offset.next()), &mut touched.leases);
    }

    pub(super) fn reschedule(
        &mut self,
        step: &Step<'_>,
        offset: Offset,
        ready_at: TimestampMs,
        touched: &mut Touched,
    ) -> Result<Settled, Refusal> {
        if offset >= step.next_offset {
            return Err(Refusal::NotThere { offset });
        }
        let mut record = self.record(offset).cloned().unwrap_or_default();
        self.held(offset, record.since)?;
        if self.lease(offset).is_some() || self.pending(offset).is_some() {
            return Err(Refusal::Stale { offset });
        }
        if limits_results(step.level) {
            // It needs a row even without a delay.
            self.check_room_to_delay(offset)?;
        }
        (record.since, record.ready_at) = (step.at, ready_at.max(step.now));
        record.details_mut().due = Some(record.ready_at);
        touched.records.insert(offset);
        self.returned.insert(offset, record.clone());
        Ok(Settled::Available(record))
    }

    /// The parts of a range that a cancellation settles at once, given the records that workers hold.
    pub fn cancellable(&self, range: Run, held: &BTreeSet<Offset>) -> Vec<Run> {
        self.split(range, held, |record| {
            record.dead.is_some() || (record.is_replayed && self.tracking.is_none())
        })
    }

    /// A leased record keeps its lease and blocks its key until its delivery ends.
    pub(in crate::queue) fn cancel(
        &mut self,
        step: &Step<'_>,
        ranges: &[Run],
        touched: &mut Touched,
    ) -> Outcome {
        let mut records = 0;
        for (from, to) in ranges.iter().map(|&(from, to)| (from, to.min(step.next_offset))) {
            let mut held = BTreeSet::new();
            if self.tracking.is_some() && from < to {
                held.extend(self.leases(from).map(|(offset, _)| offset).take_while(|offset| *offset < to));
                held.extend(self.pending.range(from..to).map(|(offset, _)| *offset));
            }
            for offset in &held {
                touched.records.insert(*offset);
                self.returned.entry(*offset).or_default().details_mut().is_cancelled = true;
            }
            for part in self.cancellable((from, to), &held) {
                records += self.open_between(part.0, part.1);
                self.close_as(part, &Fate::Cancelled, touched);
            }
        }
        Outcome::Skipped { records }
    }

    pub(super) fn skip_duplicates(
        &mut self,
        step: &Step<'_>,
        (from, to): Run,
        touched: &mut Touched,
    ) -> Settled {
        let to = to.min(step.next_offset);
        let leased = self.leases(from).map(|(offset, _)| offset).take_while(|offset| *offset < to).collect();
        for part in self.split((from, to), &leased, |_| true) {
            self.close_as(part, &Fate::Skipped, touched);
        }
        Settled::Done
    }

    /// Whether a settled job is known to be finished by this delivery, or without any crash. Its other deliveries have then
    /// ended with a result or a release.
    pub fn was_acknowledged(&self, offset: Offset, since: LogIndex) -> bool {
        match self.fate(offset) {
            Some(fate) => *fate == Fate::Finished(since),
            None => self.tracking.is_some_and(|start| offset >= start.fates_from),
        }
    }

    /// Settles a range. Its unsettled records get this fate.
    pub(super) fn close_as(&mut self, (from, to): Run, fate: &Fate, touched: &mut Touched) {
        let mut next = self.next_open(from);
        while next < to && self.tracking.is_some() {
            let end = self.settled.first_after(next).map_or(to, |end| end.min(to));
            self.add_fate((next, end), fate.clone(), touched);
            next = self.next_open(end);
        }
        self.close((from, to), touched);
    }

    /// Keeps the state of the dead records in a range that is about to be settled.
    pub(super) fn keep_dead(&mut self, (from, to): Run, touched: &mut Touched) {
        for offset in self.dead.range(from..to).copied().collect::<Vec<_>>() {
            let mut record = self.returned.get(&offset).cloned().unwrap_or_default();
            // The details have a shorter copy.
            if let Some(death) = &mut record.dead {
                death.reason = String::new();
            }
            self.add_fate((offset, offset.next()), Fate::Dead(Arc::new(record)), touched);
        }
    }

    pub(super) fn add_fate(&mut self, run: Run, fate: Fate, touched: &mut Touched) {
        if self.tracking.is_some() {
            self.fates.insert(run, fate, &mut touched.fates);
            self.limit_fates(FATES_MAX, touched);
        }
    }

    pub(in crate::queue) fn limit_fates(&mut self, max: usize, touched: &mut Touched) {
        while let Some(oldest) = self.fates.first().filter(|_| self.fates.len() > max) {
            self.fates.remove(oldest, &mut touched.fates);
            self.raise_fates_from(oldest.1, touched);
        }
    }

    fn raise_fates_from(&mut self, offset: Offset, touched: &mut Touched) {
        if let Some(tracking) = self.tracking.as_mut().filter(|tracking| tracking.fates_from < offset) {
            (tracking.fates_from, touched.tracking) = (offset, true);
        }
    }

    /// Keeps the jobs that a trim to `floor` deletes from counting as finished.
    pub(super) fn exclude_deleted(&mut self, floor: Offset, touched: &mut Touched) {
        let voids = self.parking.voids().iter();
        let parked = voids.filter(|void| matches!(void.cause, VoidCause::Trimmed | VoidCause::Dropped));
        let end = parked.map(|void| void.to).chain((self.head.start < floor).then_some(floor)).max();
        self.raise_fates_from(end.unwrap_or_default(), touched);
    }

    /// Removes at most `rows` fates below the log start. From feature level 18, they outlive their records.
    pub(super) fn trim_fates(&mut self, log_start: Offset, rows: usize, touched: &mut Touched) {
        for _ in 0..rows {
            let Some(run) = self.fates.first().filter(|(_, to)| *to <= log_start) else { break };
            self.fates.remove(run, &mut touched.fates);
        }
    }

    /// Removes the leases and fates of the records from `from` on, which a seek reopens.
    pub(super) fn rewind_tracked(&mut self, from: Offset, touched: &mut Touched) {
        self.leases.remove((from, Offset(u64::MAX)), &mut touched.leases);
        self.fates.remove((from, Offset(u64::MAX)), &mut touched.fates);
        if let Some(tracking) = &mut self.tracking {
            (tracking.reach, tracking.fates_from) = (Offset(0), tracking.fates_from.min(from));
            touched.tracking = true;
        }
    }
}
