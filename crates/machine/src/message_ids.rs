//! A partition's window of message ids: a record whose id was seen lately is not appended again.
//!
//! An id is remembered from its first append until the window's end, even if its record is deleted earlier. A repeat
//! does not refresh it. A batch that is, record for record, part of one earlier batch
//! is a repeat and gets the first copy's offset. A batch of which only some records are in the log is
//! refused as a whole, because one answer cannot report half an append. Records of another transaction count
//! once that is committed: until then a batch with the same id has to wait, and after an abort it is new.

use crate::command::Append;
use crate::encoding::fields;
use crate::outcome::Broken;
use crate::partitions::{KnownMessageId, Refusal};
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{Offset, ProducerEpoch, ProducerId, TimestampMs, WriteSet};
use std::collections::{BTreeMap, BTreeSet};

/// Most ids that a partition remembers; about 100 MiB of memory. A batch that does not fit is refused until
/// older ids have left the window: forgetting them early would silently allow duplicates.
pub const REMEMBERED_MAX: usize = 1_000_000;

/// The ids that a partition remembers.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MessageIds {
    by_offset: BTreeMap<Offset, Kept>,
    /// The first record with each id hash. Newer batches replace records that have left the window.
    by_id: BTreeMap<u128, RecordPosition>,
    /// Batches of undecided transactions, by producer.
    undecided: BTreeSet<(ProducerId, Offset)>,
    /// Number of ids in all batches.
    remembered: usize,
    /// The ids of deleted records count from this offset on. `None` means the log start: a plain trim deletes ids with
    /// their records, which a forced recovery and the feature levels below 15 rely on.
    start: Option<Offset>,
}

/// Identifies a transaction.
type Owner = (ProducerId, ProducerEpoch);

/// A batch, and its transaction as long as that is undecided.
#[derive(Clone, Debug, PartialEq)]
struct Kept {
    batch: Batch,
    undecided: Option<Owner>,
}

/// One batch's ids; a row's value.
#[derive(Clone, Debug, PartialEq)]
struct Batch {
    append_time: TimestampMs,
    /// The last moment of the window.
    until: TimestampMs,
    record_count: u32,
    ids: Vec<(u32, u128)>,
}

fields!(Batch { append_time, until, record_count, ids });

/// The position of a record.
#[derive(Clone, Copy, Debug, PartialEq)]
struct RecordPosition {
    base_offset: Offset,
    record: u32,
}

impl RecordPosition {
    fn offset(self) -> Offset {
        Offset(self.base_offset.get().saturating_add(u64::from(self.record)))
    }
}

/// How a batch relates to the ones in the window.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    New,
    Repeated { base_offset: Offset, append_time: TimestampMs },
}

impl MessageIds {
    /// Number of ids, including some that have left the window and are not removed yet.
    pub fn len(&self) -> usize {
        self.remembered
    }

    pub fn is_empty(&self) -> bool {
        self.remembered == 0
    }

    /// Whether the window of the oldest batch has ended, so that the next command removes it.
    pub fn has_expired(&self, now: TimestampMs) -> bool {
        self.by_offset.first_key_value().is_some_and(|(_, kept)| kept.batch.until < now)
    }

    /// When the window of the last batch with a window of this length ends.
    pub fn last_window_end(&self, window_ms: i64) -> Option<TimestampMs> {
        let mut batches = self.by_offset.values().map(|kept| &kept.batch);
        batches
            .rfind(|batch| batch.until.saturating_sub(batch.append_time) == window_ms)
            .map(|batch| batch.until)
    }

    /// Runs before the log start advances from `log_start`. Selects whether the ids of deleted records remain.
    pub(crate) fn before_trim(&mut self, log_start: Offset, keeps_ids: bool, changes: &mut WriteSet) {
        if keeps_ids && self.start.is_none() {
            self.start = Some(log_start);
            row::put(changes, RowKind::MessageIdsStart, &[], &log_start);
        } else if !keeps_ids && self.start.take().is_some() {
            row::delete(changes, RowKind::MessageIdsStart, &[]);
        }
    }

    pub(crate) fn judge(
        &self,
        append: &Append,
        now: TimestampMs,
        log_start: Offset,
    ) -> Result<Verdict, Refusal> {
        check_ids(append)?;
        let known: Vec<(u32, RecordPosition)> = append
            .message_ids
            .iter()
            .filter_map(|(record, id)| Some((*record, self.find(*id, now, log_start)?)))
            .collect();
        if let Some((record, place)) = known.iter().find(|(_, place)| self.is_undecided(*place, append)) {
            let known = KnownMessageId { record: *record, first_offset: place.offset() };
            return Err(Refusal::MessageIdUndecided { known });
        }
        if let Some(verdict) = self.find_whole(append, &known) {
            return Ok(verdict);
        }
        if !known.is_empty() {
            let name = |(record, place): &(u32, RecordPosition)| KnownMessageId {
                record: *record,
                first_offset: place.offset(),
            };
            return Err(Refusal::MessageIdsKnown { known: known.iter().map(name).collect() });
        }
        if self.remembered.saturating_add(append.message_ids.len()) > REMEMBERED_MAX {
            return Err(Refusal::TooManyMessageIds { known: self.remembered, limit: REMEMBERED_MAX });
        }
        Ok(Verdict::New)
    }

    /// The offset of the first record with this id, if it is within its window.
    pub fn offset_of(&self, id: u128, now: TimestampMs, log_start: Offset) -> Option<Offset> {
        self.find(id, now, log_start).map(RecordPosition::offset)
    }

    /// Where the first record with this id is, if it still counts.
    fn find(&self, id: u128, now: TimestampMs, log_start: Offset) -> Option<RecordPosition> {
        let place = self.by_id.get(&id)?;
        let batch = &self.by_offset.get(&place.base_offset)?.batch;
        (batch.until >= now && place.offset() >= self.start.unwrap_or(log_start)).then_some(*place)
    }

    /// Whether a record belongs to an undecided transaction other than the batch's own. Within one
    /// transaction, a repeat is committed or aborted with the first copy.
    fn is_undecided(&self, place: RecordPosition, append: &Append) -> bool {
        let owner = self.by_offset.get(&place.base_offset).and_then(|kept| kept.undecided);
        owner.is_some() && owner != owner_of(append)
    }

    /// Finds the whole batch, each record in its position, within one earlier batch.
    fn find_whole(&self, append: &Append, known: &[(u32, RecordPosition)]) -> Option<Verdict> {
        if known.len() != append.message_ids.len() {
            return None;
        }
        let (record, place) = known.first()?;
        let shift = place.record.checked_sub(*record)?;
        let earlier = &self.by_offset.get(&place.base_offset)?.batch;
        let aligned = known.iter().all(|(record, other)| {
            other.base_offset == place.base_offset && other.record.checked_sub(shift) == Some(*record)
        });
        let fits =
            shift.checked_add(append.batch.record_count).is_some_and(|end| end <= earlier.record_count);
        // Records without an id are only known to be the same ones if the whole batch is.
        let anonymous = append.message_ids.len() < append.batch.record_count as usize;
        let same = append.batch.record_count == earlier.record_count && append.message_ids == earlier.ids;
        (aligned && fits && (!anonymous || same)).then_some(Verdict::Repeated {
            base_offset: Offset(place.base_offset.get().saturating_add(u64::from(shift))),
            append_time: earlier.append_time,
        })
    }

    /// Adds the ids of an appended batch.
    pub(crate) fn remember(
        &mut self,
        append: &Append,
        window_ms: u64,
        base_offset: Offset,
        append_time: TimestampMs,
        changes: &mut WriteSet,
    ) {
        if append.message_ids.is_empty() {
            return;
        }
        let batch = Batch {
            append_time,
            until: append_time.saturating_add_unsigned(window_ms),
            record_count: append.batch.record_count,
            ids: append.message_ids.clone(),
        };
        row::put(changes, RowKind::MessageIds, &base_offset.get().to_be_bytes(), &batch);
        self.insert(base_offset, batch);
        if let Some(owner) = owner_of(append) {
            row::put(changes, RowKind::UndecidedIds, &base_offset.get().to_be_bytes(), &owner);
            self.leave_undecided(base_offset, owner);
        }
    }

    fn leave_undecided(&mut self, base_offset: Offset, owner: Owner) -> bool {
        let Some(kept) = self.by_offset.get_mut(&base_offset) else { return false };
        kept.undecided = Some(owner);
        self.undecided.insert((owner.0, base_offset))
    }

    /// A producer's transaction is decided: its ids count from now on, or are forgotten.
    pub(crate) fn decide(&mut self, producer: ProducerId, commit: bool, changes: &mut WriteSet) {
        let all = (producer, Offset(0))..=(producer, Offset(u64::MAX));
        while let Some((_, base_offset)) = self.undecided.range(all.clone()).next().copied() {
            if commit {
                self.undecided.remove(&(producer, base_offset));
                row::delete(changes, RowKind::UndecidedIds, &base_offset.get().to_be_bytes());
                if let Some(kept) = self.by_offset.get_mut(&base_offset) {
                    kept.undecided = None;
                }
            } else {
                self.undecided.remove(&(producer, base_offset));
                self.remove(base_offset, changes);
            }
        }
    }

    fn remove(&mut self, base_offset: Offset, changes: &mut WriteSet) {
        let Some(Kept { batch, undecided }) = self.by_offset.remove(&base_offset) else { return };
        row::delete(changes, RowKind::MessageIds, &base_offset.get().to_be_bytes());
        if let Some((producer, _)) = undecided {
            row::delete(changes, RowKind::UndecidedIds, &base_offset.get().to_be_bytes());
            self.undecided.remove(&(producer, base_offset));
        }
        self.remembered = self.remembered.saturating_sub(batch.ids.len());
        for (_, id) in &batch.ids {
            if self.by_id.get(id).is_some_and(|place| place.base_offset == base_offset) {
                self.by_id.remove(id);
            }
        }
    }

    fn insert(&mut self, base_offset: Offset, batch: Batch) {
        for (record, id) in &batch.ids {
            self.by_id.insert(*id, RecordPosition { base_offset, record: *record });
        }
        self.remembered = self.remembered.saturating_add(batch.ids.len());
        self.by_offset.insert(base_offset, Kept { batch, undecided: None });
    }

    /// Removes at most `rows` of the oldest batches, as long as none of their ids counts any more. A batch
    /// whose window is shorter than an older one's is removed after that one: the window rarely changes.
    pub(crate) fn expire(
        &mut self,
        now: TimestampMs,
        log_start: Offset,
        rows: usize,
        changes: &mut WriteSet,
    ) {
        for _ in 0..rows {
            let Some((base_offset, Kept { batch, .. })) = self.by_offset.first_key_value() else { return };
            let end = base_offset.get().saturating_add(u64::from(batch.record_count));
            if batch.until >= now && end > self.start.unwrap_or(log_start).get() {
                return;
            }
            let base_offset = *base_offset;
            self.remove(base_offset, changes);
        }
    }

    /// Windows that began later than `now` begin now.
    pub(crate) fn reset_time(&mut self, now: TimestampMs, changes: &mut WriteSet) {
        for (base_offset, Kept { batch, .. }) in &mut self.by_offset {
            if batch.append_time > now {
                batch.until = now.saturating_add(batch.until.saturating_sub(batch.append_time));
                batch.append_time = now;
                row::put(changes, RowKind::MessageIds, &base_offset.get().to_be_bytes(), &*batch);
            }
        }
    }

    pub(crate) fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        let row = |(base_offset, kept): (&Offset, &Kept)| {
            row::row(RowKind::MessageIds, &base_offset.get().to_be_bytes(), &kept.batch)
        };
        out.extend(self.by_offset.iter().map(row));
    }

    /// To be called after the rows of transactions, which come first in key order.
    pub(crate) fn undecided_rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        out.extend(self.by_offset.iter().filter_map(|(base_offset, kept)| {
            let owner = kept.undecided.as_ref()?;
            Some(row::row(RowKind::UndecidedIds, &base_offset.get().to_be_bytes(), owner))
        }));
    }

    pub(crate) fn start_row(&self, out: &mut Vec<(Bytes, Bytes)>) {
        out.extend(self.start.map(|start| row::row(RowKind::MessageIdsStart, &[], &start)));
    }

    pub(crate) fn load_start(&mut self, row: Row<'_>) -> Result<(), Broken> {
        row.id_none()?;
        self.start = Some(row.value()?);
        Ok(())
    }

    pub(crate) fn load_undecided(&mut self, row: Row<'_>) -> Result<(), Broken> {
        let base_offset = Offset(row.id_u64()?);
        if self.leave_undecided(base_offset, row.value()?) {
            return Ok(());
        }
        Err(Broken::new(format!("message ids at offset {base_offset} are undecided and not there")))
    }

    pub(crate) fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        let base_offset = Offset(row.id_u64()?);
        if self.by_offset.last_key_value().is_some_and(|(last, _)| *last >= base_offset) {
            return Err(Broken::new(format!("message ids at offset {base_offset} are not in key order")));
        }
        self.insert(base_offset, row.value()?);
        Ok(())
    }
}

/// The transaction of a batch.
fn owner_of(append: &Append) -> Option<Owner> {
    append.batch.producer.filter(|_| append.batch.transactional).map(|stamp| (stamp.id, stamp.epoch))
}

/// Ids come in record order, each once, each on a record of the batch.
fn check_ids(append: &Append) -> Result<(), Refusal> {
    let ids = &append.message_ids;
    if ids.iter().zip(ids.iter().skip(1)).any(|((earlier, _), (later, _))| earlier >= later) {
        return Err(Refusal::Malformed { why: "message ids that are not in record order" });
    }
    if ids.last().is_some_and(|(record, _)| *record >= append.batch.record_count) {
        return Err(Refusal::Malformed { why: "a message id beyond the batch's records" });
    }
    let mut sorted: Vec<(u128, u32)> = ids.iter().map(|(record, id)| (*id, *record)).collect();
    sorted.sort_unstable();
    let twice = sorted.iter().zip(sorted.iter().skip(1)).find(|(one, other)| one.0 == other.0);
    match twice {
        Some(((_, first), (_, second))) => Err(Refusal::MessageIdTwice { first: *first, second: *second }),
        None => Ok(()),
    }
}
