//! One queue group in one partition: what is settled, and what is known of records that came back.

mod park;
mod pending;
mod room;
mod seek;
mod skip;
mod tracked;

pub use pending::PENDING_MAX;
pub use tracked::{ERROR_MAX_BYTES, FATES_MAX};

use super::command::{End, Settlement};
use super::outcome::{Refusal, Settled};
use super::parked::{Key, Parking, Resident, Writes};
use super::policy::Policy;
use super::ranges::Ranges;
use super::record::{Cause, Death, Record};
use super::runs::Runs;
use super::settings::Settings;
use super::staged::Pending;
use super::{Attempts, Definition, Fate, Lease, Tracking};
use super::{Step, offset_key};
use crate::encoding::fields;
use crate::outcome::Broken;
use crate::row::{self, RowKind};
use bytes::Bytes;
use flotilla_types::{FeatureLevel, GroupId, JobWrite, LogIndex, Offset, TimestampMs, WriteSet};
use room::limits_results;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// No record is replayed or rescheduled while this many have come back and are not settled.
pub const RETURNED_MAX: usize = 100_000;
/// No record expires while this many wait to be written to the dead-letter topic.
pub const DEAD_MAX: usize = 10_000;
/// The limit on the ranges of settled records, below feature level 17.
pub const RANGES_MAX: usize = 250_000;

/// A queue group's state in a partition. A job is *open* while it is unsettled and in memory, and *closed* while it is parked
/// and once it is settled.
#[derive(Clone, Debug, PartialEq)]
pub struct Queue {
    pub(super) head: Head,
    pub(super) policy: Policy,
    pub(super) settings: Settings,
    /// Closed offsets above the start. Where retention has moved the start, some below it wait to be removed.
    pub(super) settled: Ranges,
    /// Records that came back, or are dead.
    pub(super) returned: BTreeMap<Offset, Record>,
    /// Of these, the dead ones.
    pub(super) dead: BTreeSet<Offset>,
    /// Settlements of open transactions. Their records are neither settled nor dead.
    pub(super) pending: BTreeMap<Offset, Pending>,
    /// Records that were deleted before they were settled.
    pub(super) dropped: u64,
    /// The end of the latest pause, which may have passed.
    pub(super) paused_until: Option<TimestampMs>,
    pub(super) tracking: Option<Tracking>,
    pub(super) leases: Runs<Arc<Lease>>,
    pub(super) fates: Runs<Fate>,
    pub(super) parking: Parking,
    pub(super) residents: BTreeMap<Offset, Resident>,
    /// Empty below feature level 18.
    pub(super) attempts: Attempts,
}

/// What most commands change.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Head {
    /// The entry that created the group or last rewound it. Delivery ids contain it.
    pub created: LogIndex,
    /// The first open offset.
    pub start: Offset,
    /// No record at or above this offset was ever handed out.
    pub reach: Offset,
    /// Records that became dead letters.
    pub dead_letters: u64,
}

fields!(Head { created, start, reach, dead_letters });

/// Keys of the rows that a command may have changed.
#[derive(Debug, Default)]
pub(super) struct Touched {
    ranges: BTreeSet<Offset>,
    records: BTreeSet<Offset>,
    pending: BTreeSet<Offset>,
    leases: BTreeSet<Offset>,
    fates: BTreeSet<Offset>,
    tracking: bool,
    parking: Writes,
    residents: BTreeSet<Offset>,
    dropped: bool,
    attempts: bool,
}

impl Queue {
    pub(super) fn new(head: Head) -> Self {
        let (settled, returned, dead) = (Ranges::default(), BTreeMap::new(), BTreeSet::new());
        let (policy, settings) = (Policy::default(), Settings::default());
        Self {
            head,
            policy,
            settings,
            settled,
            returned,
            dead,
            pending: BTreeMap::new(),
            dropped: 0,
            paused_until: None,
            tracking: None,
            leases: Runs::new(),
            fates: Runs::new(),
            parking: Parking::default(),
            residents: BTreeMap::new(),
            attempts: Attempts::default(),
        }
    }

    /// The entry that created the group in this partition, or that last rewound it.
    pub fn created(&self) -> LogIndex {
        self.head.created
    }

    /// The first offset that is not settled.
    pub fn start(&self) -> Offset {
        self.parking.first_valid().map_or(self.head.start, |parked| parked.min(self.head.start))
    }

    /// No record at or above this offset was ever handed out.
    pub fn reach(&self) -> Offset {
        self.head.reach
    }

    /// Its policy.
    pub fn policy(&self) -> &Policy {
        &self.policy
    }

    /// Its optional settings.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The partition's copy of the group's definition.
    pub fn definition(&self) -> Definition {
        Definition {
            policy: self.policy.clone(),
            settings: self.settings.clone(),
            paused_until: self.paused_until,
        }
    }

    /// The first offset that retention by time must keep. Every group keeps the records that it owes a dead letter.
    pub fn retained_from(&self) -> Option<Offset> {
        if self.settings.holds_retention() {
            return Some(self.start());
        }
        let open =
            self.dead().take(1).chain(self.replayed(Offset(u64::MAX)).take(1)).map(|(offset, _)| offset);
        open.chain(self.parking.first_valid().filter(|_| self.parking.totals().dead > 0)).min()
    }

    /// Records of the partition that became dead letters.
    pub fn dead_letters(&self) -> u64 {
        self.head.dead_letters
    }

    /// Records that were deleted from the partition before this group settled them.
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Its latest attempts.
    pub fn attempts(&self) -> &Attempts {
        &self.attempts
    }

    /// The end of the group's pause, if it is paused at `now`.
    pub fn paused_until(&self, now: TimestampMs) -> Option<TimestampMs> {
        self.paused_until.filter(|until| *until > now)
    }

    /// Replayed records below `end` that are waiting for a worker or leased to one.
    pub fn replayed(&self, end: Offset) -> impl Iterator<Item = (Offset, &Record)> {
        let returned = self.returned.range(self.head.start..).take_while(move |(offset, _)| **offset < end);
        let replayed = returned.filter(|(_, record)| record.is_replayed && record.dead.is_none());
        replayed.map(|(offset, record)| (*offset, record))
    }

    /// Whether a record is settled or parked. [`Queue::standing`] distinguishes the two.
    pub fn is_closed(&self, offset: Offset) -> bool {
        offset < self.head.start || self.settled.end_of(offset).is_some()
    }

    /// The first open offset from `from` on. It may be one that is not written yet.
    pub fn next_open(&self, from: Offset) -> Offset {
        let from = from.max(self.head.start);
        self.settled.end_of(from).unwrap_or(from)
    }

    /// The number of separate ranges of closed records after the first open one.
    pub fn pieces(&self) -> usize {
        self.settled.len()
    }

    /// What is known of an open record; `None` if it never came back.
    pub fn record(&self, offset: Offset) -> Option<&Record> {
        self.returned.get(&offset).filter(|_| offset >= self.head.start)
    }

    /// Records that wait to be written to the dead-letter topic, in the order of the log.
    pub fn dead(&self) -> impl Iterator<Item = (Offset, &Record)> {
        let dead = self.dead.range(self.head.start..);
        dead.filter_map(move |offset| self.returned.get(offset).map(|record| (*offset, record)))
    }

    /// The retrying jobs at this log time, including the parked ones.
    pub fn retrying(&self, now: TimestampMs) -> super::parked::Retrying {
        let mut retrying = self.parking().totals().retrying;
        for (offset, record) in self.returned.range(self.head.start..) {
            if record.dead.is_none() && self.lease(*offset).is_none() && self.pending(*offset).is_none() {
                retrying.count(record, record.ready_at <= now, 1);
            }
        }
        retrying
    }

    /// The number of records that count against [`DEAD_MAX`].
    pub fn dead_count(&self) -> usize {
        self.dead.len()
    }

    /// The number of records that count against [`RETURNED_MAX`].
    pub fn returned_count(&self) -> usize {
        self.returned.len()
    }

    /// Whether another record may become a dead letter now.
    pub fn has_room_for_dead(&self) -> bool {
        self.dead.len() < DEAD_MAX
    }

    /// The number of open records below `end`.
    pub fn open(&self, end: Offset) -> u64 {
        self.open_between(self.head.start, end)
    }

    /// The number of open records from `from` up to `to`, exclusive.
    pub fn open_between(&self, from: Offset, to: Offset) -> u64 {
        let from = from.max(self.head.start);
        to.get().saturating_sub(from.get()).saturating_sub(self.settled.count_between(from, to))
    }

    /// The unsettled records from `from` up to `to` that were returned, replayed or dead-lettered.
    pub fn records_between(&self, from: Offset, to: Offset) -> impl Iterator<Item = &Record> {
        let records = self.returned.range(from.max(self.head.start)..);
        records.take_while(move |(offset, _)| **offset < to).map(|(_, record)| record)
    }

    pub(super) fn settle(
        &mut self,
        step: &Step<'_>,
        settlement: &Settlement,
        touched: &mut Touched,
    ) -> Result<Settled, Refusal> {
        match settlement {
            Settlement::End { offset, since, how } => {
                // `reach` may be beyond the log's end, and a forged delivery id may name any offset.
                if *offset >= step.next_offset {
                    return Err(Refusal::NotThere { offset: *offset });
                }
                let record = self.endable(*offset, *since, how)?;
                if self.pending.contains_key(offset) {
                    return Err(Refusal::Pending { offset: *offset });
                }
                self.check_room(step, (*offset, &record), how)?;
                Ok(self.end(step, (*offset, record), how, touched))
            }
            Settlement::Finish { from, to } => self.finish(step, (*from, *to), touched),
            Settlement::Duplicates { from, to } => Ok(self.skip_duplicates(step, (*from, *to), touched)),
            Settlement::Reopen { offset } => self.reopen(step, *offset, touched),
            Settlement::Lease { records, lease } => self.grant(step, records, lease, touched),
            Settlement::Reschedule { offset, ready_at } => self.reschedule(step, *offset, *ready_at, touched),
        }
    }

    /// The record, if this names its latest hand-out.
    fn held(&self, offset: Offset, since: LogIndex) -> Result<Record, Refusal> {
        if self.is_closed(offset) {
            return Err(Refusal::Settled { offset });
        }
        let record = self.returned.get(&offset).cloned().unwrap_or_default();
        if record.dead.is_some() {
            return Err(Refusal::Dead { offset });
        }
        if record.since != since || offset >= self.head.reach {
            Err(Refusal::Stale { offset })
        } else {
            Ok(record)
        }
    }

    /// Like `held`, but a delivery whose lease has expired can be acknowledged until the record is delivered again.
    fn endable(&self, offset: Offset, since: LogIndex, how: &End) -> Result<Record, Refusal> {
        let is_late = |record: &&Record| {
            *how == End::Acknowledged && record.expired == Some(since) && self.lease(offset).is_none()
        };
        self.held(offset, self.record(offset).filter(is_late).map_or(since, |record| record.since))
    }

    /// Ends a delivery. The caller has checked the limits.
    fn end(
        &mut self,
        step: &Step<'_>,
        (offset, mut record): (Offset, Record),
        how: &End,
        touched: &mut Touched,
    ) -> Settled {
        let delivery = record.expired.filter(|_| self.lease(offset).is_none()).unwrap_or(record.since);
        self.end_lease(step, (offset, &mut record), how, touched);
        if step.level >= FeatureLevel::V0_5 && (*how == End::Acknowledged || how.failure().is_some()) {
            self.attempts.record(how, step.now);
            touched.attempts = true;
        }
        match how {
            End::Acknowledged => {
                if step.level >= crate::level::V0_4 && record.crashes() > 0 {
                    self.add_fate((offset, offset.next()), Fate::Finished(delivery), touched);
                }
                self.close((offset, offset.next()), touched);
                Settled::Done
            }
            _ if record.is_cancelled() => {
                self.close_as((offset, offset.next()), &Fate::Cancelled, touched);
                Settled::Done
            }
            End::Suspected { .. } => self.give_back(step, (offset, record), 0, touched),
            End::Released { delay_ms } => self.give_back(step, (offset, record), *delay_ms, touched),
            End::Failed { delay_ms, reason, delivered_at } => {
                record.failures = record.failures.saturating_add(1);
                record.first_delivery = record.first_delivery.or(Some(*delivered_at));
                if record.failures >= self.settings.max_attempts(self.policy.max_deliveries) {
                    return self.bury(
                        step,
                        (offset, record),
                        (Cause::MaxDeliveries, reason.as_str()),
                        touched,
                    );
                }
                self.give_back(step, (offset, record), *delay_ms, touched)
            }
            End::Rejected { cause, reason, delivered_at } => {
                record.failures = record.failures.saturating_add(u32::from(delivered_at.is_some()));
                record.first_delivery = record.first_delivery.or(*delivered_at);
                self.bury(step, (offset, record), (*cause, reason.as_str()), touched)
            }
        }
    }

    /// The record can be handed out again, under a new name.
    fn give_back(
        &mut self,
        step: &Step<'_>,
        (offset, record): (Offset, Record),
        delay_ms: u64,
        touched: &mut Touched,
    ) -> Settled {
        let record = Record {
            since: step.at,
            returns: record.returns.saturating_add(1),
            ready_at: step.now.saturating_add_unsigned(delay_ms),
            ..record
        };
        touched.records.insert(offset);
        self.returned.insert(offset, record.clone());
        Settled::Available(record)
    }

    /// The record is not handed out any more, and stays until it is written to the dead-letter topic.
    pub(super) fn bury(
        &mut self,
        step: &Step<'_>,
        (offset, record): (Offset, Record),
        (cause, reason): (Cause, &str),
        touched: &mut Touched,
    ) -> Settled {
        let death = Death { cause, reason: reason.to_owned(), at: step.now };
        touched.records.insert(offset);
        self.returned.insert(offset, Record { since: step.at, dead: Some(death), ..record });
        self.dead.insert(offset);
        self.head.dead_letters = self.head.dead_letters.saturating_add(1);
        Settled::Dead
    }

    fn finish(
        &mut self,
        step: &Step<'_>,
        (from, to): (Offset, Offset),
        touched: &mut Touched,
    ) -> Result<Settled, Refusal> {
        if from >= to || to > step.next_offset {
            return Err(Refusal::NotThere { offset: to });
        }
        let from = from.max(self.head.start);
        if from < to {
            self.keep_dead((from, to), touched);
            self.close((from, to), touched);
        }
        Ok(Settled::Done)
    }

    fn reopen(&mut self, step: &Step<'_>, offset: Offset, touched: &mut Touched) -> Result<Settled, Refusal> {
        if offset < step.log_start || offset >= step.next_offset {
            return Err(Refusal::NotThere { offset });
        }
        if !self.is_closed(offset) {
            // Once its dead letter is noted as stored, it is settled: it cannot be opened before.
            let is_dead = self.dead.contains(&offset);
            return Err(if is_dead { Refusal::Dead { offset } } else { Refusal::Open { offset } });
        }
        if self.returned.len() >= RETURNED_MAX {
            let what = "returned records of the group in the partition";
            return Err(Refusal::Full { what, limit: RETURNED_MAX });
        }
        self.open_again(offset, touched);
        self.head.reach = self.head.reach.max(offset.next());
        self.fates.remove((offset, offset.next()), &mut touched.fates);
        let record = Record { since: step.at, ready_at: step.now, is_replayed: true, ..Record::default() };
        touched.records.insert(offset);
        self.returned.insert(offset, record.clone());
        Ok(Settled::Available(record))
    }

    fn open_again(&mut self, offset: Offset, touched: &mut Touched) {
        let start = self.head.start;
        if offset < start {
            self.head.start = offset;
            if offset.next() < start {
                self.settled.insert(offset.next(), start, &mut touched.ranges);
            }
        } else {
            self.settled.remove(offset, &mut touched.ranges);
        }
    }

    /// Closes the records from the first offset up to the second one, which is above it.
    fn close(&mut self, (from, to): (Offset, Offset), touched: &mut Touched) {
        self.discard_pending(from..to, touched);
        self.forget_residents(from..to, touched);
        self.leases.remove((from, to), &mut touched.leases);
        let gone: Vec<Offset> = self.returned.range(from..to).map(|(offset, _)| *offset).collect();
        for offset in gone {
            self.forget(offset, touched);
        }
        if from <= self.head.start {
            self.move_start(to, touched);
        } else {
            self.settled.insert(from, to, &mut touched.ranges);
        }
    }

    /// Everything below `to` is settled, and whatever touches that.
    fn move_start(&mut self, to: Offset, touched: &mut Touched) {
        let (_, end) = self.settled.absorb(self.head.start, to, &mut touched.ranges);
        self.head.start = end;
    }

    fn forget(&mut self, offset: Offset, touched: &mut Touched) {
        self.returned.remove(&offset);
        self.dead.remove(&offset);
        touched.records.insert(offset);
    }

    /// The partition does not have records below its log start any more. At most `rows` rows of what is below the start
    /// are removed.
    pub(super) fn trim(
        &mut self,
        log_start: Offset,
        level: FeatureLevel,
        rows: usize,
        touched: &mut Touched,
    ) {
        let floor = self.floor(log_start);
        self.leases.remove((Offset(0), floor), &mut touched.leases);
        if level >= FeatureLevel::V0_5 {
            self.exclude_deleted(floor, touched);
        } else {
            self.trim_fates(log_start, rows, touched);
        }
        if self.head.start < floor {
            self.discard_pending(..floor, touched);
            self.head.start = floor;
            self.move_start(floor, touched);
        }
        for _ in 0..rows {
            let Some(from) = self.settled.first().filter(|from| *from < self.head.start) else { break };
            self.settled.remove_range(from, &mut touched.ranges);
        }
        for _ in 0..rows {
            let first = self.returned.first_key_value().map(|(offset, _)| *offset);
            let Some(offset) = first.filter(|offset| *offset < self.head.start) else { break };
            self.forget(offset, touched);
        }
    }

    /// Writes the rows that differ from what they were.
    pub(super) fn write(&self, id: &GroupId, before: &Head, touched: Touched, changes: &mut WriteSet) {
        if self.head != *before {
            row::put(changes, RowKind::Queue, id.as_str().as_bytes(), &self.head);
        }
        if let Some(tracking) = self.tracking.filter(|_| touched.tracking) {
            row::put(changes, RowKind::QueueTracking, id.as_str().as_bytes(), &tracking);
        }
        self.leases.write(RowKind::QueueLease, id, &touched.leases, changes);
        self.fates.write(RowKind::QueueFate, id, &touched.fates, changes);
        for from in &touched.ranges {
            let key = offset_key(id, *from);
            match self.settled.get(*from) {
                Some(to) => row::put(changes, RowKind::QueueSettled, &key, &to),
                None => row::delete(changes, RowKind::QueueSettled, &key),
            }
        }
        for offset in &touched.records {
            let key = offset_key(id, *offset);
            match self.returned.get(offset) {
                Some(record) => row::put(changes, RowKind::QueueRecord, &key, record),
                None => row::delete(changes, RowKind::QueueRecord, &key),
            }
        }
        for offset in &touched.pending {
            let key = offset_key(id, *offset);
            match self.pending.get(offset) {
                Some(pending) => row::put(changes, RowKind::QueuePending, &key, pending),
                None => row::delete(changes, RowKind::QueuePending, &key),
            }
        }
        if touched.attempts {
            self.write_attempts(id, changes);
        }
        if touched.dropped {
            row::put(changes, RowKind::QueueDropped, id.as_str().as_bytes(), &self.dropped);
        }
        for offset in &touched.residents {
            let key = offset_key(id, *offset);
            match self.residents.get(offset) {
                Some(job) => row::put(changes, RowKind::QueueResident, &key, job),
                None => row::delete(changes, RowKind::QueueResident, &key),
            }
        }
        self.write_parking(id, touched.parking, changes);
    }

    pub(super) fn write_attempts(&self, id: &GroupId, changes: &mut WriteSet) {
        if self.attempts == Attempts::default() {
            row::delete(changes, RowKind::QueueAttempts, id.as_str().as_bytes());
        } else {
            row::put(changes, RowKind::QueueAttempts, id.as_str().as_bytes(), &self.attempts);
        }
    }

    fn write_parking(&self, id: &GroupId, Writes { mut rows, head, keys }: Writes, changes: &mut WriteSet) {
        if head {
            row::put(changes, RowKind::QueueParking, id.as_str().as_bytes(), &self.parking.head);
        }
        for hash in keys {
            let key = offset_key(id, Offset(hash));
            if self.parking.keys.contains(&hash) {
                row::put(changes, RowKind::QueueKey, &key, &());
            } else {
                row::delete(changes, RowKind::QueueKey, &key);
            }
        }
        if !rows.is_empty() {
            changes.jobs.append(&mut rows);
            changes.jobs.push(self.parking.totals_write());
        }
    }

    /// Deletes all rows but the group's own and its policy's.
    pub(super) fn delete(&self, id: &GroupId, changes: &mut WriteSet) {
        if self.tracking.is_some() {
            row::delete(changes, RowKind::QueueTracking, id.as_str().as_bytes());
        }
        if self.attempts != Attempts::default() {
            row::delete(changes, RowKind::QueueAttempts, id.as_str().as_bytes());
        }
        self.leases.delete(RowKind::QueueLease, id, changes);
        self.fates.delete(RowKind::QueueFate, id, changes);
        for (from, _) in self.settled.iter() {
            row::delete(changes, RowKind::QueueSettled, &offset_key(id, from));
        }
        for offset in self.returned.keys() {
            row::delete(changes, RowKind::QueueRecord, &offset_key(id, *offset));
        }
        for offset in self.pending_offsets() {
            row::delete(changes, RowKind::QueuePending, &offset_key(id, offset));
        }
        for offset in self.residents.keys() {
            row::delete(changes, RowKind::QueueResident, &offset_key(id, *offset));
        }
        for hash in &self.parking.keys {
            row::delete(changes, RowKind::QueueKey, &offset_key(id, Offset(*hash)));
        }
        if self.parking.id() != 0 {
            let (from, to) = Key::all(self.parking.id(), self.parking.id());
            changes.jobs.push(JobWrite::DeleteRange(from, to));
            row::delete(changes, RowKind::QueueParking, id.as_str().as_bytes());
        }
    }

    pub(super) fn settled_rows(&self, id: &GroupId, out: &mut Vec<(Bytes, Bytes)>) {
        let row = |(from, to): (Offset, Offset)| row::row(RowKind::QueueSettled, &offset_key(id, from), &to);
        out.extend(self.settled.iter().map(row));
    }

    pub(super) fn record_rows(&self, id: &GroupId, out: &mut Vec<(Bytes, Bytes)>) {
        let row = |(offset, record): (&Offset, &Record)| {
            row::row(RowKind::QueueRecord, &offset_key(id, *offset), record)
        };
        out.extend(self.returned.iter().map(row));
    }

    pub(super) fn load_record(&mut self, offset: Offset, record: Record) {
        if record.dead.is_some() {
            self.dead.insert(offset);
        }
        self.returned.insert(offset, record);
    }

    /// Everything lies in the log, and the start is the first offset that is not settled.
    pub(super) fn check_loaded(&self, id: &GroupId, end: Offset) -> Result<(), Broken> {
        let is_sound = self.head.start <= end
            && self.settled.is_sound(end)
            && self.leases.is_sound(end)
            && self.fates.is_sound(end)
            && self.pending_offsets().all(|offset| offset < end && !self.is_closed(offset))
            && self.residents.keys().all(|offset| *offset < end && !self.is_closed(*offset))
            && self.settled.touching(self.head.start).is_none()
            && self.returned.last_key_value().is_none_or(|(offset, _)| *offset < end);
        if is_sound {
            Ok(())
        } else {
            Err(Broken::new(format!("queue group {id} is inconsistent with its partition")))
        }
    }
}
