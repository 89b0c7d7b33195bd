//! The writes that a store accepts, and the rows of the log.

use crate::error::WriteError;
use bytes::Bytes;
use flotilla_types::{
    Generation, JobWrite, LogId, LogIndex, Monotonic, Mutant, Offset, ShardId, WriteSet, planted,
};
use std::ops::RangeInclusive;

/// The kind of a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum EntryKind {
    /// An empty entry of consensus: a new leader's first.
    Blank = 0,
    /// A command to apply.
    Command = 1,
    /// A change of the voters.
    Membership = 2,
}

impl EntryKind {
    pub const fn from_number(number: u8) -> Option<Self> {
        match number {
            0 => Some(Self::Blank),
            1 => Some(Self::Command),
            2 => Some(Self::Membership),
            _ => None,
        }
    }
}

/// One entry of a shard's log. Header and payload are shared and never copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogRow {
    pub id: LogId,
    pub kind: EntryKind,
    /// The encoded command, or the membership. At most [`LogRow::HEADER_MAX_BYTES`].
    pub header: Bytes,
    /// The body of a batch, exactly as its producer sent it. May be empty.
    pub payload: Bytes,
}

impl LogRow {
    pub const HEADER_MAX_BYTES: usize = 64 << 20;

    /// Bytes that count against every limit: header, payload and a fixed part.
    pub fn weight(&self) -> usize {
        self.header.len() + self.payload.len() + 64
    }
}

/// A write. The writes of a shard take effect in the order of [`submit`](crate::Store::submit), on disk as well.
#[derive(Clone, Debug)]
pub enum Write {
    /// Adds entries that continue the shard's log without a hole; the first index of a new log is 0 or 1.
    /// Synced. Not atomic: a crash may keep only its first entries.
    Append {
        shard: ShardId,
        /// In index order, without a hole.
        rows: Vec<LogRow>,
        /// Whether the payloads are likely to be read, as a leader's are. Others leave the page cache soon.
        keep_cached: bool,
    },
    /// Removes the end of the log: `from` and everything after it, none of which was applied. Synced.
    Truncate {
        shard: ShardId,
        /// The first entry that is removed.
        from: LogIndex,
    },
    /// Removes the beginning of the log, the index rows that point into it, and checkpoints before `upto`,
    /// and stores the purge point, all in one. Never synced by itself: if it is lost, it is done again. The space is
    /// freed later, in the background.
    Purge {
        shard: ShardId,
        /// The last entry that is removed.
        upto: LogIndex,
        /// Opaque bytes that are returned with the purge point; see
        /// [`ShardMarks::purged`](crate::ShardMarks).
        mark: Bytes,
        /// Index rows with a smaller base offset are removed. Never between two batches of one entry.
        index_below: Offset,
    },
    /// Stores the shard's vote, opaque. Synced.
    Vote { shard: ShardId, vote: Bytes },
    /// Stores the rows of applied entries. It joins the next batch, or is written alone after some 20 ms.
    /// Never synced by itself, because the log can replay it: `done` means written, not synced.
    Apply {
        shard: ShardId,
        changes: WriteSet,
        /// The last applied entry. Its row must have been submitted before. Never decreases.
        applied: LogId,
        /// The voters as of `applied`, opaque.
        membership: Bytes,
        /// The shard's state as of an index, kept until it is purged.
        checkpoint: Option<(LogIndex, Bytes)>,
    },
    /// Changes rows of parked jobs on this replica only. Never synced by itself.
    LocalJobs { shard: ShardId, writes: Vec<JobWrite> },
    /// Replaces everything up to `applied` by a snapshot: state, index, parked jobs and checkpoints become the snapshot's,
    /// log rows up to `applied` are removed, and it becomes the purge point. One batch, synced.
    Install {
        shard: ShardId,
        /// The last entry that the snapshot contains.
        applied: LogId,
        /// The voters as of `applied`, opaque.
        membership: Bytes,
        /// As in [`Write::Purge`].
        mark: Bytes,
        /// All state rows.
        rows: Vec<(Bytes, Bytes)>,
        /// The snapshot, stored as a checkpoint at `applied`.
        checkpoint: Bytes,
    },
    /// Changes where payloads are stored, so that files can be removed. The entries do not change. Only the store itself
    /// submits this. Synced only if it empties a segment.
    Relocate { shard: ShardId, relocation: Relocation },
    /// Replaces a damaged or missing entry with a copy from another replica. Has no effect if the entry is purged or the
    /// precondition is false, so it may be submitted at any time, also during a `Destroy`. Synced.
    Repair { shard: ShardId, row: LogRow, precondition: Precondition },
    /// Removes every row and chunk of the shard. Nothing else of the shard may be submitted until `done`. Synced.
    Destroy {
        shard: ShardId,
        /// The generation to record as removed, in the same batch. `None` if the shard itself was deleted.
        tombstone: Option<Generation>,
    },
    /// Records the generation of a new replica, before any of its other rows. Synced.
    Create { shard: ShardId, generation: Generation },
}

/// The changes of a [`Write::Relocate`].
#[derive(Clone, Debug, Default)]
pub struct Relocation {
    /// Identifies the replica that was read. `rows` and `released` have no effect if it was destroyed since.
    pub incarnation: u64,
    /// The segment to which the payloads of `rows` were written and synced.
    pub segment: u64,
    pub rows: Vec<MovedRow>,
    /// Segments, each with entries of the shard whose payloads it no longer has to keep. A range has no effect while the
    /// segment has earlier ones, so a refused write cannot be skipped.
    pub released: Vec<(u64, RangeInclusive<LogIndex>)>,
    /// The keys of rows that are written again unchanged, which takes them out of their blob file.
    pub refreshed: Vec<Vec<u8>>,
}

/// An applied entry whose payload was copied to a segment.
#[derive(Clone, Debug)]
pub struct MovedRow {
    pub index: LogIndex,
    /// The payload's offset in the segment, and its length.
    pub offset: u64,
    pub len: u64,
    /// The entry's new row, encoded.
    pub value: Vec<u8>,
}

/// Proves, at the time of a [`Write::Repair`], that no truncation has replaced the damaged entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precondition {
    /// The entry is applied.
    Applied,
    /// The log contains this entry, which is the damaged one or a later one.
    Contains(LogId),
}

impl Write {
    pub const fn shard(&self) -> ShardId {
        match self {
            Self::Append { shard, .. }
            | Self::Truncate { shard, .. }
            | Self::Purge { shard, .. }
            | Self::Vote { shard, .. }
            | Self::Apply { shard, .. }
            | Self::LocalJobs { shard, .. }
            | Self::Install { shard, .. }
            | Self::Relocate { shard, .. }
            | Self::Repair { shard, .. }
            | Self::Create { shard, .. }
            | Self::Destroy { shard, .. } => *shard,
        }
    }

    /// Whether `done` waits for a sync.
    pub fn needs_sync(&self) -> bool {
        match self {
            Self::Apply { .. } | Self::LocalJobs { .. } | Self::Purge { .. } | Self::Relocate { .. } => false,
            Self::Vote { .. } => !planted(Mutant::VoteNotSynced),
            _ => true,
        }
    }

    /// Whether the write can wait a little for other writes to join. A leader waits for the rows of parked jobs.
    pub fn is_deferrable(&self) -> bool {
        matches!(self, Self::Apply { changes, .. } if changes.jobs.is_empty())
    }

    /// Bytes that count in the queue and in a commit.
    pub fn weight(&self) -> usize {
        const ROW: usize = 64;
        let jobs = |writes: &[JobWrite]| writes.iter().map(|write| write.bytes() + ROW).sum::<usize>();
        ROW + match self {
            Self::LocalJobs { writes, .. } => jobs(writes),
            Self::Append { rows, .. } => rows.iter().map(LogRow::weight).sum(),
            Self::Relocate { relocation: Relocation { rows, released, refreshed, .. }, .. } => {
                let values: usize = rows.iter().map(|row| row.value.len()).sum();
                values + (rows.len() + released.len() + refreshed.len()) * ROW
            }
            Self::Truncate { .. } | Self::Create { .. } | Self::Destroy { .. } => 0,
            Self::Repair { row, .. } => row.weight(),
            Self::Purge { mark, .. } => mark.len(),
            Self::Vote { vote, .. } => vote.len(),
            Self::Apply { changes, membership, checkpoint, .. } => {
                let state =
                    changes.state.iter().map(|s| s.key.len() + s.value.as_ref().map_or(0, Bytes::len));
                state.sum::<usize>()
                    + (changes.index.len() + changes.state.len()) * ROW
                    + jobs(&changes.jobs)
                    + membership.len()
                    + checkpoint.as_ref().map_or(0, |(_, bytes)| bytes.len())
            }
            Self::Install { membership, mark, rows, checkpoint, .. } => {
                rows.iter().map(|(key, value)| key.len() + value.len() + ROW).sum::<usize>()
                    + membership.len()
                    + mark.len()
                    + checkpoint.len()
            }
        }
    }
}

/// The commit that a write was part of, with its times. In memory, where nothing takes time, all are zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Written {
    /// When the write was queued.
    pub queued: Monotonic,
    /// When the writer took it for a commit.
    pub taken: Monotonic,
    /// When the commit was written, and synced if any of its writes needed that.
    pub synced: Monotonic,
    /// Number of the commit in its store: the same for all its writes.
    pub commit: u64,
    /// Number of writes in the commit.
    pub writes: u32,
    /// Bytes in the commit.
    pub bytes: u64,
    /// The write is an append, and a later one to the same log is in the commit.
    pub superseded: bool,
}

/// Called with the result of a write: on the writer's thread, in the order of the writes. Must not block. After an
/// error the outcome is unknown: the write may be there after a restart.
pub type Done = Box<dyn FnOnce(Result<Written, WriteError>) + Send>;
