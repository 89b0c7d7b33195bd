//! Positions: of a record in its partition, of an entry in its shard's log.
//!
//! Offsets may have gaps, so derive them only with [`record_offset`] and [`batch_end`].

use crate::id::number;

number! {
    /// A record's position in its partition, from 0. Offsets are assigned consecutively and never change,
    /// but a reader sees gaps where records were aborted or removed.
    Offset(u64)
}
number! {
    /// An entry's position in its shard's Raft log. Several offsets share one entry (a batch); Raft's own
    /// entries and commands without records have an index and no offset.
    LogIndex(u64)
}
number! {
    /// A Raft term. At most one node leads a shard in a term; `leader_epoch` on the wire.
    Term(u64)
}

impl Offset {
    /// The offset that is `count` positions later.
    #[must_use]
    pub const fn plus(self, count: u64) -> Self {
        Self(self.0 + count)
    }
}

/// The offset of the record at `index` in a batch. `offset_delta` is the record's field of that name, which
/// is set only if records were removed from the batch.
pub const fn record_offset(base_offset: Offset, index: u32, offset_delta: Option<u32>) -> Offset {
    match offset_delta {
        Some(delta) => base_offset.plus(delta as u64),
        None => base_offset.plus(index as u64),
    }
}

/// The offset after a batch's last record. `last_offset_delta` is the `offset_delta` of that record.
pub const fn batch_end(base_offset: Offset, record_count: u32, last_offset_delta: Option<u32>) -> Offset {
    match record_count.checked_sub(1) {
        Some(last) => record_offset(base_offset, last, last_offset_delta).next(),
        None => base_offset,
    }
}

/// Applies [`record_offset`] to the decoded records of one batch, and checks that their offsets increase.
#[derive(Clone, Debug)]
pub struct RecordOffsets {
    base_offset: Offset,
    index: u32,
    /// The lowest valid offset of the next record.
    next: Offset,
}

/// A record's `offset_delta` is out of range, or does not place it after the previous record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("record {index} has an offset_delta that is out of range or out of order")]
pub struct InvalidOffsetDelta {
    index: u32,
}

impl RecordOffsets {
    /// Starts before the first record of a batch.
    pub const fn new(base_offset: Offset) -> Self {
        Self { base_offset, index: 0, next: base_offset }
    }

    /// Returns the offset of the next record, given its `offset_delta` field.
    #[inline]
    pub fn advance(&mut self, offset_delta: Option<i64>) -> Result<Offset, InvalidOffsetDelta> {
        let invalid = InvalidOffsetDelta { index: self.index };
        let delta = offset_delta.map(u32::try_from).transpose().map_err(|_| invalid)?;
        let offset = record_offset(self.base_offset, self.index, delta);
        if offset < self.next {
            return Err(invalid);
        }
        self.index += 1;
        self.next = offset.next();
        Ok(offset)
    }
}

impl Term {
    /// The number of terms in an era.
    const ERA: u64 = 1 << 20;

    /// A forced recovery starts a later era, so offsets from different eras may denote different records.
    pub const fn era(self) -> u64 {
        self.0 / Self::ERA
    }

    /// The first term after a forced recovery. It skips a whole era, because lost replicas may have been ahead.
    #[must_use]
    pub const fn after_recovery(self) -> Self {
        Self(self.era().saturating_add(2).saturating_mul(Self::ERA))
    }
}

/// An entry of a shard's log: its index, and the term in which it was appended.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
pub struct LogId {
    /// The term in which it was appended.
    pub term: Term,
    /// Its position in the log.
    pub index: LogIndex,
}

impl std::fmt::Display for LogId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.term, self.index)
    }
}
