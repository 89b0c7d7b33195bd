//! The interface between readers and stored batches. Only a [`Stored`] result can declare that records were removed on
//! purpose. Any other missing offset is corruption.

use super::Error;
use super::tail::FetchedBatch;
use crate::memory::IfFull;
use flotilla_raft::Shard;
use flotilla_store::Store;
use flotilla_types::{Offset, ShardId};

/// Reads the stored batches of a partition.
pub(crate) trait BatchSource: Send + Sync {
    /// Returns the batches that end after `request.from`, within the request's limits. Blocks on the disk.
    fn read(&self, store: &dyn Store, request: ReadRequest) -> Result<Stored, Error>;
}

/// The range and the size limit of one read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadRequest {
    pub shard: ShardId,
    pub from: Offset,
    /// Batches must end at or below this offset.
    pub bound: Offset,
    /// The limit on the batches' total weight, in bytes.
    pub room: usize,
    /// Whether the first batch is returned even if it exceeds `room`.
    pub one_fits: bool,
    pub if_full: IfFull,
    /// The reserved memory. It also limits the first batch.
    pub reserved: usize,
    /// Whether a snapshot can replace the replica during the read. Its index then has gaps until the next entries are applied.
    pub is_follower: bool,
}

/// The result of one read from a [`BatchSource`] or a chunk.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Stored {
    /// In offset order.
    pub batches: Vec<FetchedBatch>,
    /// Declares gaps: `batches` contains every remaining record from the start of the read up to this offset, and the
    /// others were removed on purpose. A reader may skip to it. 0 if there are no gaps.
    pub sparse_end: Offset,
    /// The weight of the next batch, if it was omitted because it does not fit.
    pub next_weight: usize,
}

impl ReadRequest {
    /// A read of at least one batch that waits for memory.
    pub const fn new(shard: ShardId, offsets: std::ops::Range<Offset>, room: usize) -> Self {
        Self {
            shard,
            from: offsets.start,
            bound: offsets.end,
            room,
            one_fits: true,
            if_full: IfFull::Wait,
            reserved: usize::MAX,
            is_follower: false,
        }
    }

    /// Given the end and the weight of each batch, returns how many are within the limits, and the weight of the next
    /// one if it does not fit.
    pub fn fitting(self, batches: impl Iterator<Item = (Offset, usize)>) -> (usize, usize) {
        let (mut bytes, mut kept) = (0, 0);
        for (_, weight) in batches.take_while(|(end, _)| *end <= self.bound) {
            bytes += weight;
            if bytes > self.reserved || (bytes > self.room && !(self.one_fits && kept == 0)) {
                return (kept, weight);
            }
            kept += 1;
        }
        (kept, 0)
    }
}

impl Stored {
    /// Keeps the batches within the request's limits.
    pub fn cut(mut self, request: ReadRequest) -> Self {
        let batches = self.batches.iter().map(|batch| (batch.end_offset(), batch.weight()));
        let (kept, next_weight) = request.fitting(batches);
        if let Some(omitted) = self.batches.get(kept) {
            self.sparse_end = self.sparse_end.min(omitted.base_offset);
            self.next_weight = next_weight;
            self.batches.truncate(kept);
        }
        self
    }

    /// Where the first gap from `from` on starts that the source has not declared. For a gap inside a batch, this is the
    /// first offset of the batch that is not covered by the declaration.
    pub fn undeclared_gap(&self, from: Offset) -> Option<Offset> {
        let mut next = from.max(self.sparse_end);
        for batch in &self.batches {
            let end = batch.end_offset();
            if batch.base_offset > next || (batch.last_offset_delta.is_some() && end > next) {
                return Some(next);
            }
            next = next.max(end);
        }
        None
    }
}

/// Call after a read from the store. A replica is stopped before its rows are deleted, so the read of a stopped replica
/// may have missed rows, which proves neither their absence nor corruption.
pub(super) fn ensure_running(shard: &Shard) -> Result<(), Error> {
    if shard.is_stopped() { Err(Error::Unconfirmed) } else { Ok(()) }
}
