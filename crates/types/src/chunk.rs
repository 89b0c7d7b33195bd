//! Chunks: immutable files with the batches of one partition for a range of offsets.
//!
//! A file is a sequence of blocks of batches, followed by an [`Index`] of the blocks. The index has the checksum of each
//! block, and the [`Chunk`] has the hash of the index, so any part of a file can be verified against replicated state.
//! This module does no I/O. `docs/reference/disk-format.md` specifies the bytes.

mod build;
mod frame;
mod index;

pub use build::Builder;
pub use frame::Batches;
pub use index::{Block, Index};

use crate::offset::{LogIndex, Offset, Term};
use crate::stored::{BatchError, StoredBatch};
use crate::time::TimestampMs;
use serde::{Deserialize, Serialize};

/// A block ends with the batch that brings it to this size.
const BLOCK_BYTES: usize = 64 << 10;

/// The name of a chunk within its partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ChunkId {
    /// The term of the leader that wrote it.
    pub term: Term,
    /// Increases within a term.
    pub number: u64,
}

impl ChunkId {
    const NUMBERS_PER_PASS: u64 = 1_000_000;

    /// The first id of the pass that starts with the checkpoint at `index`. All chunks of earlier entries have lower ids, so
    /// none is reused after a restart.
    pub const fn first_of_pass(term: Term, index: LogIndex) -> Self {
        Self { term, number: index.get().saturating_mul(Self::NUMBERS_PER_PASS) }
    }
}

impl std::fmt::Display for ChunkId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.term, self.number)
    }
}

/// Describes a chunk in its partition's replicated state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chunk {
    /// Its name.
    pub id: ChunkId,
    /// The first offset of its range. Any record of the range may have been removed.
    pub start: Offset,
    /// The offset after its range.
    pub end: Offset,
    /// The append time of its first batch, or 0 if it has none.
    pub first_append_time: TimestampMs,
    /// The append time of its last batch, or 0 if it has none.
    pub last_append_time: TimestampMs,
    /// The highest timestamp of its records.
    pub max_timestamp: Option<TimestampMs>,
    /// The size of the file.
    pub bytes: u64,
    /// The number of records, including tombstones.
    pub records: u64,
    /// The hash of the index, which covers the rest of the file.
    pub hash: u64,
    /// The lowest [`SealedBatch::sealed_at`] among its batches with tombstones.
    pub oldest_tombstone: Option<TimestampMs>,
}

/// A batch in a chunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealedBatch {
    /// The remaining records.
    pub batch: StoredBatch,
    /// The log time at which it was first written to a chunk. The retention of its tombstones starts then.
    pub sealed_at: TimestampMs,
}

/// The batch at which a read starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seek {
    /// The first batch that ends after this offset.
    Offset(Offset),
    /// The first batch with at least this append time.
    AppendTime(TimestampMs),
    /// The first batch that has a record with at least this timestamp.
    Timestamp(TimestampMs),
}

/// The highest positions in a batch or in a block.
#[derive(Clone, Copy, Debug)]
struct Bounds {
    end: Offset,
    append_time: TimestampMs,
    /// [`Bounds::NO_TIMESTAMP`] if no record has one.
    timestamp: TimestampMs,
}

impl Bounds {
    const NO_TIMESTAMP: TimestampMs = TimestampMs::MIN;

    fn reach(self, seek: Seek) -> bool {
        match seek {
            Seek::Offset(offset) => self.end > offset,
            Seek::AppendTime(time) => self.append_time >= time,
            Seek::Timestamp(time) => self.timestamp >= time,
        }
    }
}

/// Why a chunk cannot be built or decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The index is damaged, or the file is another chunk.
    #[error("its index does not match the hash in the partition's state")]
    Index,
    /// The block at this position is damaged.
    #[error("the block at byte {0} does not match its checksum")]
    Block(u64),
    /// A block has the right checksum, but does not consist of batches.
    #[error("a block contains a malformed batch")]
    Frame,
    /// Offsets do not increase.
    #[error("offset {found} is out of order, expected at least {min}")]
    Order {
        /// The start or the end of a batch, or the end of the chunk.
        found: Offset,
        /// The lowest valid value.
        min: Offset,
    },
    /// The file would exceed its limit.
    #[error("it would exceed {max} bytes", max = crate::limits::CHUNK_MAX_BYTES)]
    TooLarge,
    /// The records of the batch at this offset cannot be read.
    #[error("the batch at offset {0} is invalid: {1}")]
    Batch(Offset, BatchError),
}
