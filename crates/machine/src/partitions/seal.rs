//! The commands that change a partition's list of chunks.

use super::Partition;
use super::chunks::{Chunks, Position, Tier};
use crate::encoding::fields;
use crate::outcome::Outcome;
use crate::shard::Ruled;
use flotilla_types::limits::PARTITION_MAX_CHUNKS;
use flotilla_types::{Chunk, ChunkId, Offset, Term, TimestampMs};
use std::collections::BTreeSet;

/// Atomically replaces chunks and extends the sealed range.
///
/// Offsets below the log start count as the log start, so a concurrent trim invalidates the command only if it deletes a
/// chunk of `remove`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seal {
    pub remove: Vec<ChunkId>,
    /// In offset order. They must cover the removed chunks and the newly sealed range.
    pub add: Vec<Chunk>,
    pub sealed_to: Offset,
    /// Must be the boundary of a batch.
    pub entries_start: Offset,
    /// The leader's clock.
    pub now: TimestampMs,
}

fields!(Seal { remove, add, sealed_to, entries_start, now });

/// Why a [`Seal`] had no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SealRefusal {
    /// Queue groups require consecutive offsets.
    #[error("the partition has queue groups; delete them, or set the topic's cleanup to delete")]
    QueueGroups,
    #[error("{field} is {given}, expected {min} to {max}")]
    OutOfRange { field: &'static str, given: Offset, min: Offset, max: Offset },
    /// Replicas may have deleted the file when they applied the later term.
    #[error("chunk {chunk} was not written in the current term {term}")]
    WrongTerm { chunk: ChunkId, term: Term },
    /// Replicas may have deleted the file when they applied a later id.
    #[error("chunk id {chunk} is repeated, or lower than an id that was already listed")]
    StaleId { chunk: ChunkId },
    #[error("chunk {chunk} is not listed")]
    NotListed { chunk: ChunkId },
    #[error("the range of chunk {chunk} is empty, out of order, overlaps another chunk or exceeds sealed_to")]
    InvalidRange { chunk: ChunkId },
    #[error("no chunk would cover offset {offset}")]
    Gap { offset: Offset },
    #[error(
        "the partition would have {count} chunks, limit {limit}; raise broker.compaction.chunk_bytes or archive.chunk_bytes, or trim it"
    )]
    TooManyChunks { count: usize, limit: usize },
}

impl Partition {
    pub fn chunks(&self) -> &Chunks {
        &self.chunks
    }

    /// The first offset that is read from the log. Records from the log start to here are read from chunks.
    pub fn entries_start(&self) -> Offset {
        self.chunks.position.entries_start.max(self.head.log_start)
    }

    /// The end of the range that chunks cover. Never below [`Partition::entries_start`].
    pub fn sealed_to(&self) -> Offset {
        self.chunks.position.sealed_to.max(self.head.log_start)
    }

    /// The offset below which compaction may have removed records. It is the log start if there is none.
    pub fn compacted_end(&self) -> Offset {
        if !self.chunks.has_remote() {
            return self.entries_start();
        }
        self.chunks.local().next_back().map_or(self.head.log_start, |chunk| chunk.end)
    }

    /// Whether the log no longer has all records of a listed chunk.
    pub fn is_released(&self, chunk: &Chunk) -> bool {
        chunk.start.max(self.head.log_start) < self.entries_start()
    }

    /// The offset after the last record that is only in the archive, if there is one.
    pub fn remote_end(&self) -> Option<Offset> {
        if !self.chunks.has_remote() || self.entries_start() == self.head.log_start {
            return None;
        }
        self.chunks.remote().rfind(|chunk| self.is_released(chunk)).map(|chunk| chunk.end)
    }

    /// The first offset whose key no compaction pass has mapped.
    pub fn dirty_start(&self) -> Offset {
        let first_remote = self.chunks.has_remote().then(|| self.chunks.remote().next()).flatten();
        first_remote.map_or(self.sealed_to(), |chunk| chunk.start.max(self.head.log_start))
    }

    /// The newest checkpoint from which the log and the chunks together have all records, and the log has all parked jobs.
    pub fn base_checkpoint(&self) -> Option<&super::Checkpoint> {
        self.checkpoints.newest(self.sealed_to(), self.queues.written_after())
    }

    pub(super) fn seal(&mut self, term: Term, seal: &Seal, tier: Tier) -> Ruled {
        if tier == Tier::Local && self.queues.prevent_compaction() {
            return Ruled::unchanged(Outcome::SealRefused(SealRefusal::QueueGroups));
        }
        if let Err(refusal) = self.check_seal(term, seal) {
            return Ruled::unchanged(Outcome::SealRefused(refusal));
        }
        let mut ruled = Ruled::unchanged(Outcome::Sealed);
        let (changes, log_start) = (&mut ruled.changes, self.head.log_start);
        self.pass_time(seal.now, changes);
        for id in &seal.remove {
            self.chunks.remove(*id, changes);
        }
        for chunk in seal.add.iter().filter(|chunk| chunk.end > log_start) {
            self.chunks.add(chunk, tier, changes);
        }
        let position = Position {
            entries_start: seal.entries_start,
            sealed_to: seal.sealed_to.max(log_start),
            last_id: seal.add.iter().map(|chunk| chunk.id).max(),
        };
        self.chunks.advance(position, changes);
        self.finish_command(&mut ruled);
        ruled
    }

    pub(super) fn drop_chunks(&mut self, ranges: &[(Offset, Offset)], now: TimestampMs) -> Ruled {
        let mut ruled = Ruled::unchanged(Outcome::Noop);
        self.pass_time(now, &mut ruled.changes);
        for &(from, to) in ranges {
            let to = to.min(self.head.next_offset);
            self.chunks.remove_range(from, to, &mut ruled.changes);
            if (from..to).contains(&self.entries_start()) {
                self.chunks.advance(
                    Position { entries_start: to, sealed_to: to, last_id: None },
                    &mut ruled.changes,
                );
            }
        }
        self.finish_command(&mut ruled);
        ruled
    }

    fn check_seal(&self, term: Term, seal: &Seal) -> Result<(), SealRefusal> {
        let log_start = self.head.log_start;
        let sealed_to = seal.sealed_to.max(log_start);
        for (field, given, min, max) in [
            ("sealed_to", sealed_to, self.sealed_to(), self.last_stable_offset()),
            ("entries_start", seal.entries_start.max(log_start), self.entries_start(), sealed_to),
        ] {
            if !(min..=max).contains(&given) {
                return Err(SealRefusal::OutOfRange { field, given, min, max });
            }
        }
        let mut removed = BTreeSet::new();
        let mut required = vec![(self.sealed_to(), sealed_to)];
        for &id in &seal.remove {
            let listed = self.chunks.get(id).filter(|_| removed.insert(id));
            let chunk = listed.ok_or(SealRefusal::NotListed { chunk: id })?;
            required.push((chunk.start.max(log_start), chunk.end));
        }
        self.check_added(term, seal, &removed)?;
        if let Some(offset) = required.into_iter().find_map(|(from, to)| first_uncovered(&seal.add, from, to))
        {
            return Err(SealRefusal::Gap { offset });
        }
        let count = self.chunks.len().saturating_sub(removed.len()).saturating_add(seal.add.len());
        if count > PARTITION_MAX_CHUNKS {
            return Err(SealRefusal::TooManyChunks { count, limit: PARTITION_MAX_CHUNKS });
        }
        Ok(())
    }

    fn check_added(&self, term: Term, seal: &Seal, removed: &BTreeSet<ChunkId>) -> Result<(), SealRefusal> {
        let (mut ids, mut previous_end) = (BTreeSet::new(), Offset(0));
        for &Chunk { id, start, end, .. } in &seal.add {
            if id.term != term {
                return Err(SealRefusal::WrongTerm { chunk: id, term });
            }
            if Some(id) <= self.chunks.last_id() || !ids.insert(id) {
                return Err(SealRefusal::StaleId { chunk: id });
            }
            let is_ordered = start < end && [previous_end, start, end, seal.sealed_to].is_sorted();
            let mut overlapping = self.chunks.iter_from(start).take_while(|listed| listed.start < end);
            if !is_ordered || overlapping.any(|listed| !removed.contains(&listed.id)) {
                return Err(SealRefusal::InvalidRange { chunk: id });
            }
            previous_end = end;
        }
        Ok(())
    }
}

/// The first offset of `from..to` that is in none of `chunks`, which are in offset order.
fn first_uncovered(chunks: &[Chunk], from: Offset, to: Offset) -> Option<Offset> {
    let mut next = from;
    for chunk in chunks.iter().skip(chunks.partition_point(|chunk| chunk.end <= from)) {
        if next >= to || chunk.start > next {
            break;
        }
        next = chunk.end;
    }
    (next < to).then_some(next)
}
