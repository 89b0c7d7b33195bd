//! The list of a partition's chunks: the files that store its records below `sealed_to`.
//!
//! The ranges never overlap. They are contiguous unless a forced recovery has dropped lost chunks. A partition that was
//! never sealed has none of these rows.
//!
//! A *local* chunk is compacted, and every replica stores it. A *remote* chunk is only in the archive. The log also has its
//! records until `entries_start` passes it.

use crate::encoding::fields;
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{Chunk, ChunkId, Offset, WriteSet};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

fields!(ChunkId { term, number });
fields!(Chunk {
    id,
    start,
    end,
    first_append_time,
    last_append_time,
    max_timestamp,
    bytes,
    records,
    hash,
    oldest_tombstone
});

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Chunks {
    pub(super) position: Position,
    by_end: BTreeMap<Offset, Chunk>,
    /// The key of each chunk in `by_end`.
    ends: BTreeMap<ChunkId, Offset>,
    /// The sum of the file sizes, in a type that cannot overflow.
    bytes: u128,
    /// The keys of the local chunks in `by_end`, and their part of `bytes`.
    local_ends: BTreeSet<Offset>,
    local_bytes: u128,
}

/// Where a chunk is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tier {
    Local,
    Remote,
}

impl Tier {
    const fn row_kind(self) -> RowKind {
        match self {
            Self::Local => RowKind::Chunk,
            Self::Remote => RowKind::RemoteChunk,
        }
    }
}

/// How far sealing has progressed. A trim does not update it, so the offsets can be below the log start.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Position {
    pub entries_start: Offset,
    pub sealed_to: Offset,
    pub last_id: Option<ChunkId>,
}

fields!(Position { entries_start, sealed_to, last_id });

impl Chunks {
    /// In offset order. The first chunk can start below the log start.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Chunk> {
        self.by_end.values()
    }

    /// The chunks that end after `offset`, in offset order.
    pub fn iter_from(&self, offset: Offset) -> impl Iterator<Item = &Chunk> {
        self.by_end.range((Bound::Excluded(offset), Bound::Unbounded)).map(|(_, chunk)| chunk)
    }

    /// The chunks that every replica stores, in offset order.
    pub fn local(&self) -> impl DoubleEndedIterator<Item = &Chunk> {
        self.local_ends.iter().filter_map(|end| self.by_end.get(end))
    }

    /// The local chunks that end after `offset`, in offset order.
    pub fn local_from(&self, offset: Offset) -> impl Iterator<Item = &Chunk> {
        self.local_ends
            .range((Bound::Excluded(offset), Bound::Unbounded))
            .filter_map(|end| self.by_end.get(end))
    }

    /// The chunks that are only in the archive, in offset order.
    pub fn remote(&self) -> impl DoubleEndedIterator<Item = &Chunk> {
        self.iter().filter(|chunk| self.is_remote(chunk))
    }

    /// Whether a listed chunk is only in the archive.
    pub fn is_remote(&self, chunk: &Chunk) -> bool {
        !self.local_ends.contains(&chunk.end)
    }

    pub fn has_remote(&self) -> bool {
        self.local_ends.len() < self.by_end.len()
    }

    pub fn local_bytes(&self) -> u64 {
        u64::try_from(self.local_bytes).unwrap_or(u64::MAX)
    }

    pub fn remote_bytes(&self) -> u64 {
        self.bytes().saturating_sub(self.local_bytes())
    }

    /// Whether a chunk is not listed, and no command after one of `applied_term` can list it.
    pub fn is_obsolete(&self, id: ChunkId, applied_term: flotilla_types::Term) -> bool {
        self.get(id).is_none() && (id.term < applied_term || Some(id) <= self.last_id())
    }

    pub fn get(&self, id: ChunkId) -> Option<&Chunk> {
        self.by_end.get(self.ends.get(&id)?)
    }

    pub fn len(&self) -> usize {
        self.by_end.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_end.is_empty()
    }

    /// The total size of the files.
    pub fn bytes(&self) -> u64 {
        u64::try_from(self.bytes).unwrap_or(u64::MAX)
    }

    /// The highest id that was ever listed. An unlisted file with this id or a lower one can never be listed.
    pub fn last_id(&self) -> Option<ChunkId> {
        self.position.last_id
    }

    pub(super) fn add(&mut self, chunk: &Chunk, tier: Tier, changes: &mut WriteSet) {
        row::put(changes, tier.row_kind(), &chunk.end.get().to_be_bytes(), chunk);
        self.insert(chunk, tier);
    }

    fn insert(&mut self, chunk: &Chunk, tier: Tier) {
        if tier == Tier::Local {
            self.local_ends.insert(chunk.end);
            self.local_bytes = self.local_bytes.saturating_add(u128::from(chunk.bytes));
        }
        self.by_end.insert(chunk.end, *chunk);
        self.ends.insert(chunk.id, chunk.end);
        self.bytes = self.bytes.saturating_add(u128::from(chunk.bytes));
    }

    pub(super) fn remove(&mut self, id: ChunkId, changes: &mut WriteSet) {
        if let Some(chunk) = self.ends.remove(&id).and_then(|end| self.by_end.remove(&end)) {
            self.bytes = self.bytes.saturating_sub(u128::from(chunk.bytes));
            let tier = if self.local_ends.remove(&chunk.end) { Tier::Local } else { Tier::Remote };
            if tier == Tier::Local {
                self.local_bytes = self.local_bytes.saturating_sub(u128::from(chunk.bytes));
            }
            row::delete(changes, tier.row_kind(), &chunk.end.get().to_be_bytes());
        }
    }

    /// Removes the chunks whose last offset is in `from..to`.
    pub(super) fn remove_range(&mut self, from: Offset, to: Offset, changes: &mut WriteSet) {
        let ids: Vec<ChunkId> =
            self.iter_from(from).take_while(|chunk| chunk.end <= to).map(|chunk| chunk.id).collect();
        for id in ids {
            self.remove(id, changes);
        }
    }

    /// Raises each field of the position to at least that of `to`.
    pub(super) fn advance(&mut self, to: Position, changes: &mut WriteSet) {
        let position = Position {
            entries_start: self.position.entries_start.max(to.entries_start),
            sealed_to: self.position.sealed_to.max(to.sealed_to),
            last_id: self.position.last_id.max(to.last_id),
        };
        if position != self.position {
            self.position = position;
            row::put(changes, RowKind::SealPosition, &[], &position);
        }
    }

    pub(super) fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        if self.position != Position::default() {
            out.push(row::row(RowKind::SealPosition, &[], &self.position));
        }
        out.extend(self.local().map(|chunk| row::row(RowKind::Chunk, &chunk.end.get().to_be_bytes(), chunk)));
    }

    pub(super) fn remote_rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        out.extend(
            self.remote().map(|chunk| row::row(RowKind::RemoteChunk, &chunk.end.get().to_be_bytes(), chunk)),
        );
    }

    pub(super) fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        if row.kind == RowKind::SealPosition {
            row.id_none()?;
            self.position = row.value()?;
            return Ok(());
        }
        let chunk: Chunk = row.value()?;
        if row.id_u64()? != chunk.end.get()
            || self.ends.contains_key(&chunk.id)
            || self.by_end.contains_key(&chunk.end)
        {
            return Err(Broken::new(format!("chunk {} is listed twice or under a wrong key", chunk.id)));
        }
        self.insert(&chunk, if row.kind == RowKind::RemoteChunk { Tier::Remote } else { Tier::Local });
        Ok(())
    }

    pub(super) fn check_loaded(&self, next_offset: Offset) -> Result<(), Broken> {
        let Position { entries_start, sealed_to, last_id } = self.position;
        let offsets = self.iter().flat_map(|chunk| [chunk.start, chunk.end]).chain([sealed_to, next_offset]);
        let has_known_ids = self.ends.keys().next_back().copied() <= last_id;
        if offsets.is_sorted() && entries_start <= sealed_to && has_known_ids {
            Ok(())
        } else {
            Err(Broken::new(format!(
                "the chunks overlap or contradict {:?} and the end {next_offset}",
                self.position
            )))
        }
    }
}
