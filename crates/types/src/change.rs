//! The rows written by applying one command. `machine` creates them, and `store` writes them as opaque data.

use crate::id::{ProducerEpoch, ProducerId};
use crate::offset::{LogIndex, Offset, batch_end};
use crate::time::TimestampMs;
use bytes::Bytes;

/// Maps a batch's base offset to the log entry that holds the batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexRow {
    /// Offset of the batch's first record.
    pub base_offset: Offset,
    /// The entry that holds the batch.
    pub log_index: LogIndex,
    /// The batch's position among those of its entry, starting at 0.
    pub position: u16,
    /// Records in the batch, at least 1.
    pub record_count: u32,
    /// Bytes of the batch's body.
    pub body_bytes: u32,
    /// The leader's clamped clock when it proposed: never decreases along the log.
    pub append_time: TimestampMs,
    /// The term of the leader that appended it; `leader_epoch` on the wire.
    pub term: crate::offset::Term,
    /// The batch's producer, if it is idempotent or transactional.
    pub producer: Option<(ProducerId, ProducerEpoch)>,
    /// Part of a transaction.
    pub transactional: bool,
    /// The highest record timestamp in the partition up to this batch. `None` in rows from before the timestamp index.
    pub max_timestamp: Option<TimestampMs>,
}

impl IndexRow {
    /// Offset after the batch's last record. A log entry is never rewritten, so its batch has no gaps.
    pub const fn end_offset(&self) -> Offset {
        batch_end(self.base_offset, self.record_count, None)
    }
}

/// One state row: its key within the shard, and its value or `None` to delete it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateWrite {
    /// Chosen by `machine`; the store puts the shard before it.
    pub key: Bytes,
    /// The encoded row, or `None` to delete it.
    pub value: Option<Bytes>,
}

/// A change to the rows of a shard's parked jobs. Unlike state rows, they are not in memory or in checkpoints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobWrite {
    /// Writes a row.
    Put {
        /// The key within the shard.
        key: Bytes,
        /// The encoded row.
        value: Bytes,
    },
    /// Deletes the row with this key, if there is one.
    Delete(Bytes),
    /// Deletes the rows from the first key up to the second one, exclusive.
    DeleteRange(Bytes, Bytes),
}

impl JobWrite {
    /// The size of its keys and its value.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Put { key, value } | Self::DeleteRange(key, value) => key.len() + value.len(),
            Self::Delete(key) => key.len(),
        }
    }
}

/// Everything one apply writes, besides the position it reached.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteSet {
    /// New index rows, in offset order.
    pub index: Vec<IndexRow>,
    /// State rows, in the order they must be written.
    pub state: Vec<StateWrite>,
    /// The rows of parked jobs, in the order they must be written.
    pub jobs: Vec<JobWrite>,
}

impl WriteSet {
    /// Whether nothing is written.
    pub fn is_empty(&self) -> bool {
        self.index.is_empty() && self.state.is_empty() && self.jobs.is_empty()
    }
}
