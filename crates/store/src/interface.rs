//! The interface of a store. It is implemented by the database, for servers, and in memory, for simulations.

use crate::budget::Permit;
use crate::chunks::Chunks;
use crate::error::{ReadError, WriteError};
use crate::identity::Identity;
use crate::level::NodeLevel;
use crate::write::{Done, LogRow, Write};
use bytes::Bytes;
use flotilla_types::{Generation, IndexRow, LogId, LogIndex, Offset, ShardId, TimestampMs};
use std::fmt::Debug;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// Everything that a node stores, for all its shards.
///
/// Reads see every write whose `done` was called, and may see later ones. They block on the disk, so call
/// them only where blocking is allowed.
pub trait Store: Send + Sync + Debug + 'static {
    fn identity(&self) -> &Identity;

    /// The feature level that the disk format allows.
    fn level(&self) -> &Arc<NodeLevel>;

    /// Queues a write and returns. A shard's writes reach the disk in the order of the calls, and after all
    /// earlier writes of the controller. `done` is called once, possibly before this returns.
    fn submit(&self, write: Write, done: Done);

    /// Waits until the shard may queue `bytes` more. Keep the [`Permit`] until the write is done: move it into
    /// `done`. Appends reserve first; small writes need not.
    fn reserve(&self, shard: ShardId, bytes: usize) -> Pin<Box<dyn Future<Output = Permit> + Send + '_>>;

    /// Entries of `range`, without a hole, from its start (or from the log's first entry if that is later):
    /// about `max_bytes`, but at least one. A hole or a changed bit is an error.
    fn log(&self, shard: ShardId, range: Range<LogIndex>, max_bytes: usize)
    -> Result<Vec<LogRow>, ReadError>;

    fn log_row(&self, shard: ShardId, index: LogIndex) -> Result<Option<LogRow>, ReadError>;

    fn shard_marks(&self, shard: ShardId) -> Result<ShardMarks, ReadError>;

    /// All state rows, in key order, with keys as they were written.
    fn state(&self, shard: ShardId) -> Result<Vec<(Bytes, Bytes)>, ReadError>;

    /// The index row with the greatest base offset at or below `offset`.
    fn index_floor(&self, shard: ShardId, offset: Offset) -> Result<Option<IndexRow>, ReadError>;

    /// Up to `max_rows` index rows with base offset `from` or greater.
    fn index_range(&self, shard: ShardId, from: Offset, max_rows: usize) -> Result<Vec<IndexRow>, ReadError>;

    /// The first index row with an append time of at least `time`. Append times never decrease.
    fn index_at_time(&self, shard: ShardId, time: TimestampMs) -> Result<Option<IndexRow>, ReadError>;

    /// The checkpoint made at exactly `at`.
    fn checkpoint(&self, shard: ShardId, at: LogIndex) -> Result<Option<Bytes>, ReadError>;

    /// The indexes of all checkpoints, ascending.
    fn checkpoints(&self, shard: ShardId) -> Result<Vec<LogIndex>, ReadError>;

    /// The value of a row of a parked job.
    fn job_row(&self, shard: ShardId, key: &[u8]) -> Result<Option<Bytes>, ReadError>;

    /// Visits the rows of parked jobs in a range of keys, in order and as of one moment, while `visit` returns `true`.
    fn scan_job_rows(&self, shard: ShardId, keys: Range<&[u8]>, visit: VisitRow<'_>)
    -> Result<(), ReadError>;

    /// The chunk files of all shards.
    fn chunks(&self) -> Chunks;

    /// All shards with any row, ascending.
    fn shards(&self) -> Result<Vec<ShardId>, ReadError>;

    /// Measures the disk, or returns why that failed. Also checks that the data directory is still in place, and ends all
    /// writing if it is not.
    fn disk(&self) -> Result<DiskUsage, String>;

    /// The median latency of the recent syncs, or the duration of one that hangs. Zero if idle. Does not block.
    fn sync_latency(&self) -> Duration {
        Duration::ZERO
    }

    /// What the disk is doing, and how fast. Does not block.
    fn load(&self) -> DiskLoad {
        DiskLoad::default()
    }

    /// The last [`ReadError::Io`] of the past few seconds. Does not block.
    fn recent_read_error(&self) -> Option<ReadError> {
        None
    }

    /// Writes and syncs everything queued, and leaves an exact marker. Blocks. Later writes fail; reads still
    /// work.
    fn close(&self) -> Result<(), WriteError>;
}

/// Receives the key and the value of a row, and returns whether to continue. It must not call the store.
pub type VisitRow<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> bool;

/// The vote and the positions of a shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardMarks {
    pub vote: Option<Bytes>,
    /// The purge point: the removed beginning of the log.
    pub purged: Option<Purged>,
    /// The last row of the log; `None` if it has no rows.
    pub last: Option<LogId>,
    /// The last entry whose change set is written.
    pub applied: Option<Applied>,
    /// Absent for a replica of the first generation. See [`ShardMarks::replica`].
    pub record: Option<ReplicaRecord>,
}

impl ShardMarks {
    /// The replica that the store has or had. `None` if it has nothing of the shard.
    pub fn replica(&self) -> Option<ReplicaRecord> {
        let has_rows = self.vote.is_some() || self.last.is_some() || self.purged.is_some();
        self.record.or(has_rows.then_some(ReplicaRecord::Live(Generation::FIRST)))
    }
}

/// Which replica of a shard a store has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaRecord {
    Live(Generation),
    /// A tombstone: this generation and all earlier ones must never start here again.
    Removed(Generation),
}

/// The removed beginning of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Purged {
    /// The last entry that was removed.
    pub upto: LogIndex,
    /// As given in [`Write::Purge`] or [`Write::Install`].
    pub mark: Bytes,
}

/// The position of a shard's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    pub id: LogId,
    /// As given in [`Write::Apply`] or [`Write::Install`].
    pub membership: Bytes,
}

/// Disk usage in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskUsage {
    /// Size of the file system.
    pub total: u64,
    /// Space that this process may still use.
    pub free: u64,
    /// Size of the store.
    pub used: u64,
    /// The part of `total` that is unused, but reserved for root. `df` counts it neither as used nor as available.
    pub reserved: u64,
}

/// The progress and the speed of a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskLoad {
    /// Identifies the read or write that has been running for the longest time. The caller measures that time.
    pub oldest_operation: Option<u64>,
    /// The latency of a sync with few bytes, which a lower load would not reduce.
    pub base_latency: Duration,
    /// The size to which the disk's bandwidth limits a commit. `None` if only the configuration limits it.
    pub commit_bytes: Option<usize>,
}
