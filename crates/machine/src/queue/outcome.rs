//! What comes of commands for queue groups.

use super::policy::InvalidPolicy;
use super::record::Record;
use flotilla_types::error::Describe;
use flotilla_types::{Failure, GroupId, LogIndex, Offset, Reason};
use std::time::Duration;

/// The answer to one command.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// One answer per settlement, in their order.
    Settled(Vec<Result<Settled, Refusal>>),
    /// One result per staged settlement, in order: `false` if it was already pending.
    Staged(Vec<Result<bool, Refusal>>),
    /// The group is there.
    Configured {
        /// The entry that made it.
        created: LogIndex,
    },
    /// The group is not there any more.
    Deleted {
        /// It was, until now.
        existed: bool,
    },
    /// The group was moved.
    Moved {
        /// Its first unsettled offset before the seek.
        from: Offset,
        /// The target, clamped to the log.
        to: Offset,
    },
    /// Excluded or cancelled records were settled.
    Skipped { records: u64 },
    /// The changes to parked jobs were applied.
    Parked,
    /// Nothing was done.
    Refused(Refusal),
}

/// What came of a settlement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Settled {
    /// Nothing is left to do with the record.
    Done,
    /// The record will be handed out again.
    Available(Record),
    /// The record has to be written to the dead-letter topic.
    Dead,
    /// The leases were granted or extended.
    Leased,
}

/// Why nothing was done.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The partition has no such group.
    #[error("queue group {0} does not exist in the partition")]
    UnknownGroup(GroupId),
    /// The record was handed out again since, or came back.
    #[error("record {offset} is no longer in flight under this delivery id")]
    Stale {
        /// The record.
        offset: Offset,
    },
    /// A worker settled the record, or an operator did.
    #[error("record {offset} is already settled, by this worker or another")]
    Settled {
        /// The record.
        offset: Offset,
    },
    /// The record is on its way to the dead letters.
    #[error("record {offset} is a dead letter")]
    Dead {
        /// The record.
        offset: Offset,
    },
    /// An open transaction has a settlement for the record.
    #[error("record {offset} already has a settlement in an open transaction")]
    Pending {
        /// The record.
        offset: Offset,
    },
    /// The partition refuses the transaction of the settlements.
    #[error("{0}")]
    Transaction(Box<crate::partitions::Refusal>),
    /// The record is not settled, so that there is nothing to open again.
    #[error("record {offset} is not settled")]
    Open {
        /// The record.
        offset: Offset,
    },
    /// The partition does not have the record.
    #[error("record {offset} is not in the partition")]
    NotThere {
        /// The record.
        offset: Offset,
    },
    /// A bound of the partition is reached.
    #[error("{what} would exceed the limit of {limit}")]
    Full {
        /// Of what there are too many.
        what: &'static str,
        limit: usize,
    },
    /// Another command has changed the rows since the leader read them.
    #[error("the group's parked jobs have changed since they were read")]
    RowsChanged,
    /// Queue groups require consecutive offsets.
    #[error("the partition has compacted records, which queue groups cannot read; use a consumer group")]
    Compacted,
    /// The policy could not work.
    #[error("queue_policy.{0}")]
    Policy(#[from] InvalidPolicy),
}

/// Pause before a worker asks for room again.
const ROOM_RETRY: Duration = Duration::from_secs(1);

impl Describe for Refusal {
    fn describe(&self) -> Failure {
        let reason = match self {
            Self::UnknownGroup(_) => Reason::NotFound,
            Self::Stale { .. } => Reason::LeaseExpired,
            Self::Settled { .. } | Self::Dead { .. } | Self::Open { .. } | Self::Pending { .. } => {
                Reason::InvalidRecordState
            }
            Self::NotThere { .. } => Reason::OffsetOutOfRange,
            Self::Full { .. } => Reason::QuotaExceeded,
            Self::RowsChanged => Reason::LeaderNotAvailable,
            Self::Transaction(refusal) => refusal.describe().reason,
            Self::Compacted | Self::Policy(_) => Reason::InvalidArgument,
        };
        let failure = Failure::new(reason, self.to_string());
        match self {
            Self::UnknownGroup(_) => failure.with("resource", "queue group"),
            Self::Stale { offset } | Self::NotThere { offset } => failure.with("offset", offset),
            Self::Settled { offset } => failure.with("offset", offset).with("state", "SETTLED"),
            Self::Dead { offset } => failure.with("offset", offset).with("state", "DEAD"),
            Self::Open { offset } => failure.with("offset", offset).with("state", "OPEN"),
            Self::Pending { offset } => failure.with("offset", offset).with("state", "TX_PENDING"),
            Self::Transaction(refusal) => refusal.describe(),
            Self::Full { limit, .. } => failure.with("limit", limit).retry_after(ROOM_RETRY),
            Self::Compacted | Self::RowsChanged => failure,
            Self::Policy(invalid) => failure.with("field", format!("queue_policy.{}", invalid.field)),
        }
    }
}
