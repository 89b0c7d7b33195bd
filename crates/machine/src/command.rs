//! The commands that a shard replicates, as headers of log entries. A batch's body is the entry's payload.
//!
//! The first byte is a version, the second the kind; numbers are little-endian. Kinds and versions are
//! never reused, and a command is always written in the lowest version that can carry it, so that an
//! entry has the same bytes in every build that can read it. Two builds may then replicate side by side
//! as long as only commands known to both are proposed (see [`crate::level`]).

mod retired;
mod round;

pub use round::ROUND_BATCHES_MAX;

use crate::controller;
use crate::encoding::{Bad, Field, Reader, Variants};
use crate::partitions::{Marker, Seal, Settings};
use bytes::Bytes;
use flotilla_types::{BatchHeader, FeatureLevel, LogIndex, Offset, TimestampMs, TransactionalId};

/// A command. `now` is the leader's clock when it proposed.
#[derive(Clone, Debug, PartialEq, Variants)]
pub enum Command {
    /// Partition: append the batch whose body is the entry's payload.
    #[flatten]
    Append(Append),
    /// Partition: append 2 to [`ROUND_BATCHES_MAX`] batches, each accepted or refused on its own. The entry's payload is the
    /// concatenation of their bodies.
    #[kind(15, OLDEST)]
    AppendRound(#[with(round)] Vec<Append>),
    /// Partition: delete the records before `log_start`. The start never moves back; disk space is freed with
    /// the next checkpoint.
    #[kind(2, OLDEST)]
    Trim {
        /// First offset to keep.
        log_start: Offset,
        now: TimestampMs,
    },
    /// Partition: a trim that also counts, per queue group, the unsettled records that it deletes.
    #[kind(9, OLDEST)]
    Discard {
        /// First offset to keep.
        log_start: Offset,
        now: TimestampMs,
    },
    /// Partition: like `Discard`, but the message ids of the deleted records remain for the rest of their window.
    #[kind(14, OLDEST)]
    TrimKeepingIds {
        /// First offset to keep.
        log_start: Offset,
        now: TimestampMs,
    },
    /// Partition: like `TrimKeepingIds`, but no unsettled job is lost. The log start passes the jobs that have a copy of their
    /// record, and stops at any other.
    #[kind(18, OLDEST)]
    TrimKeepingJobs { log_start: Offset, now: TimestampMs },
    /// Partition or coordinator: move the log time back to `now`, after a wrong clock has advanced it.
    #[kind(8, OLDEST)]
    ResetTime { now: TimestampMs },
    /// Partition: make a checkpoint now, on quiet partitions where bytes alone would not.
    #[kind(3, OLDEST)]
    Checkpoint { now: TimestampMs },
    /// Partition: later records may have been lost, so the next append skips the offsets that they can have had.
    #[kind(19, OLDEST)]
    StartHistory {
        /// For a partition without records, the time up to which it is known to have had none.
        empty_since: TimestampMs,
    },
    /// Any shard: compare the hash chain with the proposer's.
    #[kind(4, OLDEST)]
    Audit {
        /// A multiple of [`crate::chain::MARK_EVERY`].
        at: LogIndex,
        chain: u128,
    },
    /// Partition or coordinator: apply later commands with the limits of this feature level. The shard's level never falls.
    /// Without this command, replicas would switch at different entries.
    #[kind(17, OLDEST)]
    AdoptLevel(FeatureLevel),
    /// Partition: replace the limits.
    #[kind(5, OLDEST)]
    Configure(Settings),
    /// Partition: commit or abort a producer's transaction.
    #[kind(7, OLDEST)]
    EndTransaction(Marker),
    /// Partition: change the list of chunks.
    #[kind(12, OLDEST)]
    Seal(Seal),
    /// Partition: like `Seal`, but the added chunks are in the archive and have all committed records of their range.
    #[kind(16, OLDEST)]
    SealRemote(Seal),
    /// Partition: turn ranges that a forced recovery has lost into gaps. Removes the chunks that end in a range, and moves
    /// `entries_start` to the end of the range that contains it.
    #[kind(13, OLDEST)]
    DropChunks {
        /// The start and the exclusive end of each range.
        ranges: Vec<(Offset, Offset)>,
        now: TimestampMs,
    },
    #[flatten]
    Controller(controller::Command),
    #[flatten]
    Group(crate::groups::Command),
    #[flatten]
    Transaction(crate::transactions::Command),
    #[flatten]
    Queue(crate::queue::Command),
}

/// A batch to append. The broker has checked the batch, hashed its message ids and clamped the time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Append {
    /// The leader's clock when it proposed. Raised to the log's time if that is later.
    pub append_time: TimestampMs,
    /// Append only if the first record would get this offset.
    pub expected_offset: Option<Offset>,
    /// The batch without its body.
    pub batch: BatchHeader,
    pub body_bytes: u32,
    /// Record number within the batch and 128-bit hash of its message id, for records that have one, in
    /// record order. Empty where the topic has no window.
    pub message_ids: Vec<(u32, u128)>,
    /// How long the ids are remembered, from now. Absent = not at all.
    pub dedup_window_ms: Option<u64>,
    /// The transactional id, if the coordinator has confirmed that this partition is in the transaction of
    /// the batch's producer and epoch. Absent if the batch belongs to a transaction that is already open
    /// here, or to none.
    pub joins: Option<TransactionalId>,
    /// The highest record timestamp. It is relative to the append time in a gRPC batch whose base timestamp is 0. Absent
    /// in entries from before the timestamp index.
    pub max_timestamp: Option<TimestampMs>,
    /// Whether the batch may have any sequence if the partition has no earlier batch of its producer.
    pub any_sequence: bool,
}

impl Append {
    /// The oldest kind of command that can carry it.
    fn kind(&self) -> u8 {
        if self.batch.is_kafka() && self.batch.transactional {
            kind::APPEND_KAFKA_TRANSACTIONAL
        } else if self.max_timestamp.is_some() || self.any_sequence || self.batch.is_kafka() {
            kind::APPEND_EXTENDED
        } else if self.joins.is_some() {
            kind::APPEND_JOINING
        } else {
            kind::APPEND
        }
    }
}

impl Field for Append {
    fn put(&self, out: &mut Vec<u8>) {
        let kind = self.kind();
        out.push(kind);
        match &self.joins {
            joins if matches!(kind, kind::APPEND_EXTENDED | kind::APPEND_KAFKA_TRANSACTIONAL) => {
                joins.put(out);
                self.max_timestamp.put(out);
                self.any_sequence.put(out);
            }
            None => {}
            Some(id) => id.put(out),
        }
        self.append_time.put(out);
        self.expected_offset.put(out);
        self.batch.put(out);
        self.body_bytes.put(out);
        self.message_ids.put(out);
        self.dedup_window_ms.put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        Self::take_variant(u8::take(reader)?, reader)?.ok_or(Bad("a batch that is not an append"))
    }
}

impl Variants for Append {
    fn level_of_kind(kind: u8) -> Option<FeatureLevel> {
        [kind::APPEND, kind::APPEND_JOINING, kind::APPEND_EXTENDED, kind::APPEND_KAFKA_TRANSACTIONAL]
            .contains(&kind)
            .then_some(FeatureLevel::OLDEST)
    }

    fn take_variant(kind: u8, reader: &mut Reader<'_>) -> Result<Option<Self>, Bad> {
        let (joins, max_timestamp, any_sequence) = match kind {
            kind::APPEND_EXTENDED | kind::APPEND_KAFKA_TRANSACTIONAL => {
                (Field::take(reader)?, Field::take(reader)?, Field::take(reader)?)
            }
            kind::APPEND_JOINING => (Some(TransactionalId::take(reader)?), None, false),
            kind::APPEND => (None, None, false),
            _ => return Ok(None),
        };
        let append = Self {
            append_time: Field::take(reader)?,
            expected_offset: Field::take(reader)?,
            batch: Field::take(reader)?,
            body_bytes: Field::take(reader)?,
            message_ids: Field::take(reader)?,
            dedup_window_ms: Field::take(reader)?,
            joins,
            max_timestamp,
            any_sequence,
        };
        if append.kind() != kind {
            return Err(Bad("a kind that does not match its fields"));
        }
        Ok(Some(append))
    }
}

/// Why an entry's header could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// Written by a later build. The shard must stop before this entry; the entry itself is valid.
    #[error("command version {version} kind {kind} is unknown to this build")]
    Unknown { version: u8, kind: u8 },
    #[error("command has {why}")]
    Corrupt { why: &'static str },
}

impl From<Bad> for Malformed {
    fn from(Bad(why): Bad) -> Self {
        Self::Corrupt { why }
    }
}

const VERSION: u8 = 1;

/// The kinds of appends.
mod kind {
    pub const APPEND: u8 = 1;
    /// An append that joins a transaction: the transactional id, then the fields of an append.
    pub const APPEND_JOINING: u8 = 6;
    /// `joins`, `max_timestamp` and `any_sequence`, then the fields of an append. Its batch may be in Kafka's format.
    pub const APPEND_EXTENDED: u8 = 10;
    /// The same fields, for a transactional batch in Kafka's format.
    pub const APPEND_KAFKA_TRANSACTIONAL: u8 = 11;
    /// That of [`super::Command::AppendRound`].
    pub const APPEND_ROUND: u8 = 15;
}

impl Command {
    /// The header of the log entry.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(128);
        self.encode_to(&mut out);
        out.into()
    }

    pub(crate) fn encode_to(&self, out: &mut Vec<u8>) {
        out.push(VERSION);
        self.put(out);
    }

    /// Decodes exactly what [`Command::encode`] writes, in this build or an earlier one.
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let reader = &mut Reader::new(bytes);
        let (version, kind) = (u8::take(reader)?, u8::take(reader)?);
        if version != VERSION {
            return Err(Malformed::Unknown { version, kind });
        }
        let command = Self::take_variant(kind, reader)?.ok_or(Malformed::Unknown { version, kind })?;
        reader.end()?;
        Ok(command)
    }
}
