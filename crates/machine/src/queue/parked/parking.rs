//! What memory has about a group's parked jobs, and the row writes that keep it exact.

use super::change::Park;
use super::job::{Fields, Job, Place, RecordCopy};
use super::key::{Index, Key};
use super::totals::{Totals, measure};
use crate::encoding::{Field, Variants, fields};
use crate::queue::Record;
use bytes::Bytes;
use flotilla_types::{JobWrite, LogIndex, Offset};
use std::collections::{BTreeMap, BTreeSet};

/// A range in which a seek or a trim has invalidated the parked jobs. The leader deletes their rows in pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Void {
    pub from: Offset,
    /// Exclusive.
    pub to: Offset,
    pub cause: VoidCause,
}

fields!(Void { from, to, cause });

#[derive(Clone, Copy, Debug, PartialEq, Eq, Variants)]
#[repr(u8)]
pub enum VoidCause {
    /// A seek has passed the jobs.
    Skipped = 1,
    /// A seek has reset them, and they are read from the log again.
    Rewound = 2,
    Trimmed = 3,
    /// Like `Trimmed`, but they count as dropped.
    Dropped = 4,
}

/// The part of [`Parking`] that is one state row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::queue) struct Head {
    id: u64,
    version: LogIndex,
    totals: Totals,
    layouts: BTreeMap<u32, u64>,
    first: Option<Offset>,
    copied_to: Offset,
    written_after: LogIndex,
    shift: i64,
    voids: Vec<Void>,
    /// Set once retention has passed a job: the offset below which trims have deleted all jobs.
    pub trimmed_to: Option<Offset>,
}

fields!(Head { id, version, totals, layouts, first, copied_to, written_after, shift, voids, trimmed_to });

/// The parked jobs of one group in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parking {
    pub(in crate::queue) head: Head,
    pub(in crate::queue) keys: BTreeSet<u64>,
}

/// What a command has changed.
#[derive(Debug, Default)]
pub(in crate::queue) struct Writes {
    pub rows: Vec<JobWrite>,
    pub head: bool,
    pub keys: BTreeSet<u64>,
}

impl Parking {
    /// The IDs from this one on are those of rows that leaders below feature level 17 wrote only to their own store.
    pub const FIRST_LOCAL_ID: u64 = 1 << 63;

    /// The start of the keys of its rows: the entry that first parked a job, or 0.
    pub fn id(&self) -> u64 {
        self.head.id
    }

    /// The last entry that changed the rows of a parked job.
    pub fn version(&self) -> LogIndex {
        self.head.version
    }

    /// They include the jobs in [`Parking::voids`].
    pub fn totals(&self) -> &Totals {
        &self.head.totals
    }

    /// Whether a job has fields with another [`Fields::layout`].
    pub fn has_other_layout(&self, layout: u32) -> bool {
        self.head.layouts.keys().any(|other| *other != layout)
    }

    /// No job has a lower offset.
    pub fn first(&self) -> Option<Offset> {
        self.head.first
    }

    /// Like [`Parking::first`], without the jobs in [`Parking::voids`].
    pub fn first_valid(&self) -> Option<Offset> {
        let mut first = self.head.first?;
        while let Some(void) = self.void_of(first) {
            first = void.to;
        }
        Some(first)
    }

    /// Every parked job below this offset has a copy of its record.
    pub fn copied_to(&self) -> Offset {
        self.head.copied_to
    }

    /// Every row was written by a later entry. `None` if there is no row.
    pub fn written_after(&self) -> Option<LogIndex> {
        (self.head.totals.bytes > 0).then_some(self.head.written_after)
    }

    /// How far the log time has been set back since the first job was parked.
    pub fn shift(&self) -> i64 {
        self.head.shift
    }

    /// Oldest first.
    pub fn voids(&self) -> &[Void] {
        &self.head.voids
    }

    pub fn void_of(&self, offset: Offset) -> Option<Void> {
        self.head.voids.iter().copied().find(|void| (void.from..void.to).contains(&offset))
    }

    /// The hashes of the keys whose first parked job may be blocked. Nothing else would lead a new leader to such a job.
    pub fn keys(&self) -> &BTreeSet<u64> {
        &self.keys
    }

    /// Precedes the changes of a command.
    pub(in crate::queue) fn begin(&mut self, park: &Park, at: LogIndex, writes: &mut Writes) {
        let head = &mut self.head;
        if head.id == 0 {
            head.id = at.get();
        }
        if head.totals.bytes == 0 {
            head.written_after = LogIndex(at.get().saturating_sub(1));
        }
        (head.version, head.first, writes.head) = (at, park.first, true);
        head.copied_to = head.copied_to.max(park.copied_to.unwrap_or_default());
        head.written_after = head.written_after.max(park.written_after.unwrap_or_default());
        writes.keys.extend(park.closed_keys.iter().filter(|key| self.keys.remove(key)));
    }

    /// Follows the changes of a command.
    pub(in crate::queue) fn finish(&mut self, park: &Park, writes: &mut Writes) {
        let head = &mut self.head;
        if let Some((void, swept_to)) = head.voids.first_mut().zip(park.swept_to) {
            void.from = void.from.max(swept_to);
        }
        let first = head.first.unwrap_or(Offset(u64::MAX));
        head.voids.retain(|void| void.from.max(first) < void.to);
        if head.totals.blocked == 0 {
            writes.keys.append(&mut self.keys);
        }
    }

    pub(in crate::queue) fn add(
        &mut self,
        offset: Offset,
        (fields, place): (Fields, Place),
        copy: Option<RecordCopy>,
        record: Option<Record>,
        writes: &mut Writes,
    ) {
        self.replace(
            None,
            Some(&Job { offset, place, fields, copy, shift: self.head.shift, record }),
            writes,
        );
    }

    /// Keeps the copy of its record.
    pub(in crate::queue) fn remove(&mut self, job: &Job, writes: &mut Writes) {
        self.replace(Some(job), None, writes);
    }

    pub(in crate::queue) fn rewrite(
        &mut self,
        job: &Job,
        (fields, place): (Fields, Place),
        copy: Option<&Bytes>,
        writes: &mut Writes,
    ) {
        let copy = self.put_copy(job.offset, job.copy, copy, writes);
        self.replace(Some(job), Some(&Job { place, fields, copy, ..job.clone() }), writes);
    }

    fn replace(&mut self, old: Option<&Job>, new: Option<&Job>, writes: &mut Writes) {
        let rows: Vec<(Key, Bytes)> = new.into_iter().flat_map(Job::rows).collect();
        for (key, value) in old.into_iter().flat_map(Job::rows) {
            let encoded = key.encode(self.head.id);
            self.head.totals.count_row(measure(&encoded, &value), -1);
            if rows.iter().all(|(kept, _)| *kept != key) {
                writes.rows.push(JobWrite::Delete(encoded));
            }
        }
        for (key, value) in rows {
            let key = key.encode(self.head.id);
            self.head.totals.count_row(measure(&key, &value), 1);
            writes.rows.push(JobWrite::Put { key, value });
        }
        for (job, sign) in old.map(|job| (job, -1)).into_iter().chain(new.map(|job| (job, 1))) {
            self.head.totals.count_job(job, sign);
            let count = self.head.layouts.remove(&job.fields.layout).unwrap_or(0).saturating_add_signed(sign);
            self.head.layouts.extend((count > 0).then_some((job.fields.layout, count)));
        }
        if let Some(job) = new {
            self.head.first = Some(self.head.first.map_or(job.offset, |first| first.min(job.offset)));
            if job.copy.is_none() {
                self.head.copied_to = self.head.copied_to.min(job.offset);
            }
        }
        // Otherwise the job itself has a timer or is in a line, and its key's later jobs wait for it.
        let may_expose_blocked = new.is_none_or(|job| !matches!(job.place, Place::Delayed(_) | Place::Ready));
        if let Some(key) = new.or(old).and_then(|job| job.fields.key)
            && may_expose_blocked
            && self.head.totals.blocked > 0
            && self.keys.insert(key)
        {
            writes.keys.insert(key);
        }
    }

    /// Writes a `new` copy of a record in place of the `old` one. Returns the copy that the job has now.
    pub(in crate::queue) fn put_copy(
        &mut self,
        offset: Offset,
        old: Option<RecordCopy>,
        new: Option<&Bytes>,
        writes: &mut Writes,
    ) -> Option<RecordCopy> {
        let Some(value) = new.cloned() else { return old };
        if let Some(RecordCopy { bytes, hash }) = old {
            self.head.totals.count_row((bytes, hash), -1);
        }
        let key = Key::new(Index::Copies, 0, offset).encode(self.head.id);
        let (bytes, hash) = measure(&key, &value);
        self.head.totals.count_row((bytes, hash), 1);
        writes.rows.push(JobWrite::Put { key, value });
        Some(RecordCopy { bytes, hash })
    }

    pub(in crate::queue) fn delete_copy(
        &mut self,
        offset: Offset,
        copy: Option<RecordCopy>,
        writes: &mut Writes,
    ) {
        if let Some(RecordCopy { bytes, hash }) = copy {
            self.head.totals.count_row((bytes, hash), -1);
            writes.rows.push(JobWrite::Delete(Key::new(Index::Copies, 0, offset).encode(self.head.id)));
            writes.head = true;
        }
    }

    /// Invalidates the jobs of a range.
    pub(in crate::queue) fn add_void(&mut self, void: Void, writes: &mut Writes) {
        if self.head.first.is_none_or(|first| first.max(void.from) >= void.to) {
            return;
        }
        writes.head = true;
        let voids = &mut self.head.voids;
        if void.cause == VoidCause::Rewound {
            voids
                .iter_mut()
                .filter(|of| of.cause == VoidCause::Skipped)
                .for_each(|of| of.to = of.to.min(void.from));
            voids.push(void);
        } else if let Some(last) = voids.last_mut().filter(|last| last.cause == void.cause) {
            last.to = last.to.max(void.to);
        } else {
            voids.push(void);
        }
    }

    /// Deletes all rows at once.
    pub(in crate::queue) fn clear(&mut self, at: LogIndex, writes: &mut Writes) {
        let Head { id, shift, trimmed_to, .. } = self.head;
        let (from, to) = Key::all(id, id);
        writes.rows.push(JobWrite::DeleteRange(from, to));
        writes.keys.append(&mut self.keys);
        (self.head, writes.head) = (Head { id, version: at, shift, trimmed_to, ..Head::default() }, true);
    }

    /// Forgets the jobs that are counted although they have no rows, and returns their number. A forced recovery can
    /// continue from a replica that has not rebuilt all rows.
    pub(in crate::queue) fn forget_lost(&mut self, copies: impl Iterator<Item = RecordCopy>) -> u64 {
        let lost = self.head.totals.jobs();
        if self.head.first.is_some() || lost == 0 {
            return 0;
        }
        (self.head.totals, self.head.layouts) = (Totals::default(), BTreeMap::new());
        copies.for_each(|copy| self.head.totals.count_row((copy.bytes, copy.hash), 1));
        lost
    }

    /// Raises [`Parking::written_after`]. Returns whether that changed it.
    pub(in crate::queue) fn raise_written_after(&mut self, index: LogIndex) -> bool {
        let is_later = index > self.head.written_after;
        self.head.written_after = self.head.written_after.max(index);
        is_later
    }

    pub(in crate::queue) fn shift_back(&mut self, shift: i64) {
        self.head.shift = self.head.shift.saturating_add(shift);
    }

    /// The write that brings the row of the totals up to date.
    pub(in crate::queue) fn totals_write(&self) -> JobWrite {
        let key = Key::first(Index::Totals).encode(self.head.id);
        if self.head.totals.bytes == 0 {
            return JobWrite::Delete(key);
        }
        let mut value = Vec::new();
        self.head.totals.put(&mut value);
        JobWrite::Put { key, value: value.into() }
    }
}
