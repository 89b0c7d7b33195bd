//! The indexes to which the log can be purged: those with a checkpoint of the shard's state.
//!
//! A checkpoint at entry `i` includes everything up to and including `i`. Once `entries_start` has passed its
//! offset, no record is read from below it, so the log may be purged up to `i`; a new replica gets that checkpoint
//! and then the rest of the log. A purge also waits for the rows of [parked](crate::queue::parked) jobs to be written again.

use crate::encoding::fields;
use crate::outcome::{Broken, PurgeTo};
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{LogIndex, Offset, TimestampMs, WriteSet};
use std::collections::BTreeMap;
use std::ops::Bound;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// The last entry that it includes.
    pub index: LogIndex,
    /// The next record's offset there: every batch up to this entry is below.
    pub next_offset: Offset,
    /// Log time there, in milliseconds since 1970.
    pub time: TimestampMs,
    /// Bytes of bodies ever logged, there.
    pub bytes: u64,
}

impl Checkpoint {
    pub fn purge_to(&self) -> PurgeTo {
        PurgeTo { index: self.index, index_rows_below: self.next_offset }
    }
}

/// The value of a checkpoint's row.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Stored {
    next_offset: Offset,
    time: TimestampMs,
    bytes: u64,
    /// The log is purged to this one.
    purged: bool,
}

fields!(Stored { next_offset, time, bytes, purged });

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Checkpoints {
    by_index: BTreeMap<LogIndex, Checkpoint>,
    /// The first of them, if the log is purged to it.
    purged: Option<LogIndex>,
}

impl Checkpoints {
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Checkpoint> {
        self.by_index.values()
    }

    /// The one the log is purged to.
    pub fn purged(&self) -> Option<&Checkpoint> {
        self.purged.and_then(|index| self.by_index.get(&index))
    }

    /// Whether enough was logged since the last one.
    pub fn due(&self, bytes_logged: u64, every: u64) -> bool {
        let last = self.by_index.last_key_value().map_or(0, |(_, last)| last.bytes);
        bytes_logged.saturating_sub(last) >= every.max(1)
    }

    /// Adds a checkpoint. It `replaces` the previous one only if both have the same offset. If the log was purged to
    /// that one, [`Checkpoints::purge_below`], which is called next, moves on to the new one.
    pub fn add(&mut self, checkpoint: Checkpoint, replaces: bool, changes: &mut WriteSet) {
        let last = self.by_index.last_key_value().map(|(_, last)| *last).filter(|_| replaces);
        if let Some(last) = last
            && last.next_offset == checkpoint.next_offset
        {
            self.remove(last.index, changes);
        }
        self.by_index.insert(checkpoint.index, checkpoint);
        self.put(&checkpoint, changes);
    }

    /// The newest one at or below `offset`, and not after the entry `last`.
    pub fn newest(&self, offset: Offset, last: Option<LogIndex>) -> Option<&Checkpoint> {
        self.iter().rfind(|of| of.next_offset <= offset && last.is_none_or(|last| of.index <= last))
    }

    /// Chooses the [`Checkpoints::newest`] one; `None` if the log is purged to it already.
    pub fn purge_below(
        &mut self,
        entries_start: Offset,
        last: impl FnOnce() -> Option<LogIndex>,
        changes: &mut WriteSet,
    ) -> Option<PurgeTo> {
        // Offsets grow with indices: usually the first one after the purge point ends the search.
        let after = (self.purged.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        self.by_index.range(after).next().filter(|(_, next)| next.next_offset <= entries_start)?;
        let newest = self.newest(entries_start, last()).copied().filter(|of| Some(of.index) > self.purged)?;
        self.purged = Some(newest.index);
        while let Some((index, _)) = self.by_index.first_key_value()
            && *index < newest.index
        {
            let index = *index;
            self.remove(index, changes);
        }
        self.put(&newest, changes);
        Some(newest.purge_to())
    }

    /// Moves times that are later than `now` back to it.
    pub fn reset_time(&mut self, now: TimestampMs, changes: &mut WriteSet) {
        let later: Vec<Checkpoint> =
            self.iter().filter(|checkpoint| checkpoint.time > now).copied().collect();
        for checkpoint in later {
            let checkpoint = Checkpoint { time: now, ..checkpoint };
            self.by_index.insert(checkpoint.index, checkpoint);
            self.put(&checkpoint, changes);
        }
    }

    fn put(&self, checkpoint: &Checkpoint, changes: &mut WriteSet) {
        let (key, stored) = self.stored(checkpoint);
        row::put(changes, RowKind::Checkpoint, &key, &stored);
    }

    fn remove(&mut self, index: LogIndex, changes: &mut WriteSet) {
        self.by_index.remove(&index);
        row::delete(changes, RowKind::Checkpoint, &index.get().to_be_bytes());
    }

    fn stored(&self, checkpoint: &Checkpoint) -> ([u8; 8], Stored) {
        let Checkpoint { index, next_offset, time, bytes } = *checkpoint;
        let purged = self.purged == Some(index);
        (index.get().to_be_bytes(), Stored { next_offset, time, bytes, purged })
    }

    pub fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        for checkpoint in self.by_index.values() {
            let (key, stored) = self.stored(checkpoint);
            out.push(row::row(RowKind::Checkpoint, &key, &stored));
        }
    }

    pub fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        let index = LogIndex(row.id_u64()?);
        let Stored { next_offset, time, bytes, purged } = row.value()?;
        self.by_index.insert(index, Checkpoint { index, next_offset, time, bytes });
        if purged {
            self.purged = Some(index);
        }
        Ok(())
    }

    pub fn check_loaded(&self, end: Offset) -> Result<(), Broken> {
        let offsets = || self.iter().map(|c| c.next_offset).chain([end]);
        if offsets().zip(offsets().skip(1)).any(|(earlier, later)| earlier > later) {
            return Err(Broken::new(format!("checkpoints' offsets go back or beyond the end {end}")));
        }
        let first = self.by_index.first_key_value().map(|(index, _)| *index);
        if self.purged.is_some() && self.purged != first {
            return Err(Broken::new("a checkpoint is below the one the log is purged to"));
        }
        Ok(())
    }
}
