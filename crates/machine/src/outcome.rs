//! The results of a command: the answer to its caller, and the rows to write.

use crate::{controller, partitions};
use flotilla_types::{LogIndex, Offset, TimestampMs, WriteSet};

/// The answer to one command. Every replica gets the same one; the leader's goes to the caller.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The batch is in the log at `base_offset`.
    Appended {
        /// Offset of the batch's first record; of the first copy's if this is a duplicate.
        base_offset: Offset,
        /// When the batch (or its first copy) was appended.
        append_time: TimestampMs,
        /// First offset that is kept.
        log_start: Offset,
        /// The batch was there already; nothing was appended.
        duplicate: bool,
    },
    /// The batch was not appended and never will be by this command.
    AppendRefused(partitions::Refusal),
    /// The outcome of each batch of a [`crate::Command::AppendRound`], in order.
    Round(Vec<Outcome>),
    /// The log starts here now: at the requested offset, or above it if the start had moved further before.
    Trimmed {
        /// First offset that is kept.
        log_start: Offset,
    },
    /// Nothing was trimmed: the log ends before the requested offset.
    TrimRefused {
        /// The log's end: the next record's offset.
        next_offset: Offset,
    },
    /// The list of chunks has changed as requested.
    Sealed,
    SealRefused(partitions::SealRefusal),
    /// The chain was compared (or `at` is no longer, or not yet, remembered here).
    Audited {
        /// Whether this replica could compare.
        compared: bool,
    },
    /// The controller's answer.
    Controller(controller::Outcome),
    /// The transaction has ended here, now or earlier; nothing of it is appended any more.
    TransactionEnded {
        /// The transaction was open here until now: it had joined with a batch.
        was_open: bool,
        /// The first undecided offset after this command.
        last_stable_offset: Offset,
        /// The queue settlements that the marker resolved.
        resolved: Vec<crate::queue::Resolved>,
    },
    /// The transaction was not ended.
    EndRefused(partitions::Refusal),
    /// A coordinator's answer about its groups.
    Group(Box<crate::groups::Outcome>),
    /// A coordinator's answer about transactions.
    Transaction(Box<crate::transactions::Outcome>),
    /// A partition's answer about its queue groups.
    Queue(Box<crate::queue::Outcome>),
    /// Done, with nothing to say; also for Raft's own entries.
    Noop,
    /// The command is for another kind of shard. Nothing was done.
    Misdirected,
}

/// What applying one entry did.
#[derive(Clone, Debug, PartialEq)]
pub struct Applied {
    /// For the caller.
    pub outcome: Outcome,
    /// For the store. Its size follows the change, not the state.
    pub changes: WriteSet,
    /// Write [`crate::Shard::rows`], taken now, as a checkpoint at this entry's index, together with the
    /// membership as of this index.
    pub checkpoint: bool,
    /// Hand this checkpoint to Raft as its snapshot and purge the log up to it. May be the checkpoint
    /// that this very entry makes: write that one first.
    pub purge_to: Option<PurgeTo>,
}

/// How far the log may be purged. Never decreases on one replica. A replica that started from a later
/// checkpoint gets earlier ones while it catches up, and ignores them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PurgeTo {
    /// The last entry to purge. A checkpoint exists at this index.
    pub index: LogIndex,
    /// Index rows below this offset are deleted too.
    pub index_rows_below: Offset,
}

/// The shard cannot go on here: its state or the log contradicts itself. The applier stops this shard on
/// this node and raises an alarm; the rest of the node goes on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct Broken {
    /// For display.
    pub why: String,
    /// Whether the hash chain differs from the leader's.
    pub has_diverged: bool,
}

impl Broken {
    pub(crate) fn new(why: impl Into<String>) -> Self {
        Self { why: why.into(), has_diverged: false }
    }
}
