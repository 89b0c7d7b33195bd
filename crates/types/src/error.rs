//! What a failed call reports, and what its caller should do about it.
//!
//! Each operation has its own error enum with the details. At the node's API boundary, [`Describe`] converts
//! each into a [`Failure`]. The numbers match the gRPC API (`errors.proto`).

use crate::id::NodeId;
use crate::offset::Term;
use std::time::Duration;

/// Formats an error with all of its causes, because the outermost error alone is often uninformative.
pub fn with_causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    text
}

/// Why a call failed. The numbers match the gRPC API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(i32)]
#[expect(missing_docs, reason = "errors.proto describes each")]
pub enum Reason {
    InvalidArgument = 1,
    Unauthenticated = 2,
    PermissionDenied = 3,
    UnsupportedVersion = 4,
    NotFound = 5,
    AlreadyExists = 6,
    UnknownTopicOrPartition = 10,
    NotLeader = 11,
    LeaderNotAvailable = 12,
    FencedLeaderEpoch = 13,
    UnknownLeaderEpoch = 14,
    NotCoordinator = 15,
    CoordinatorLoading = 16,
    OffsetOutOfRange = 20,
    BatchTooLarge = 21,
    CorruptBatch = 22,
    OffsetConflict = 23,
    StorageFailure = 24,
    RequestTimedOut = 25,
    OutOfOrderSequence = 30,
    InvalidProducerEpoch = 31,
    ProducerFenced = 32,
    ProducerStateExpired = 33,
    InvalidTxnState = 34,
    ConcurrentTransactions = 35,
    TransactionAbortable = 36,
    TransactionTimedOut = 37,
    UnknownMemberId = 40,
    FencedMemberEpoch = 41,
    StaleMemberEpoch = 42,
    UnreleasedInstanceId = 43,
    UnsupportedAssignor = 44,
    GroupMaxSizeReached = 45,
    GroupTypeMismatch = 46,
    NonEmptyGroup = 47,
    UnstableOffsetCommit = 48,
    LeaseExpired = 60,
    InvalidRecordState = 61,
    QuotaExceeded = 70,
    Overloaded = 71,
    NotEnoughReplicas = 72,
    DiskFull = 73,
    InvalidRecord = 81,
}

impl Reason {
    /// Every reason, for tables and tests.
    pub const ALL: [Self; 43] = [
        Self::InvalidArgument,
        Self::Unauthenticated,
        Self::PermissionDenied,
        Self::UnsupportedVersion,
        Self::NotFound,
        Self::AlreadyExists,
        Self::UnknownTopicOrPartition,
        Self::NotLeader,
        Self::LeaderNotAvailable,
        Self::FencedLeaderEpoch,
        Self::UnknownLeaderEpoch,
        Self::NotCoordinator,
        Self::CoordinatorLoading,
        Self::OffsetOutOfRange,
        Self::BatchTooLarge,
        Self::CorruptBatch,
        Self::OffsetConflict,
        Self::StorageFailure,
        Self::RequestTimedOut,
        Self::OutOfOrderSequence,
        Self::InvalidProducerEpoch,
        Self::ProducerFenced,
        Self::ProducerStateExpired,
        Self::InvalidTxnState,
        Self::ConcurrentTransactions,
        Self::TransactionAbortable,
        Self::TransactionTimedOut,
        Self::UnknownMemberId,
        Self::FencedMemberEpoch,
        Self::StaleMemberEpoch,
        Self::UnreleasedInstanceId,
        Self::UnsupportedAssignor,
        Self::GroupMaxSizeReached,
        Self::GroupTypeMismatch,
        Self::NonEmptyGroup,
        Self::UnstableOffsetCommit,
        Self::LeaseExpired,
        Self::InvalidRecordState,
        Self::QuotaExceeded,
        Self::Overloaded,
        Self::NotEnoughReplicas,
        Self::DiskFull,
        Self::InvalidRecord,
    ];

    /// The name in the gRPC API, without the enum's prefix: `NOT_LEADER`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::InvalidArgument => "INVALID_ARGUMENT",
            Self::Unauthenticated => "UNAUTHENTICATED",
            Self::PermissionDenied => "PERMISSION_DENIED",
            Self::UnsupportedVersion => "UNSUPPORTED_VERSION",
            Self::NotFound => "NOT_FOUND",
            Self::AlreadyExists => "ALREADY_EXISTS",
            Self::UnknownTopicOrPartition => "UNKNOWN_TOPIC_OR_PARTITION",
            Self::NotLeader => "NOT_LEADER",
            Self::LeaderNotAvailable => "LEADER_NOT_AVAILABLE",
            Self::FencedLeaderEpoch => "FENCED_LEADER_EPOCH",
            Self::UnknownLeaderEpoch => "UNKNOWN_LEADER_EPOCH",
            Self::NotCoordinator => "NOT_COORDINATOR",
            Self::CoordinatorLoading => "COORDINATOR_LOADING",
            Self::OffsetOutOfRange => "OFFSET_OUT_OF_RANGE",
            Self::BatchTooLarge => "BATCH_TOO_LARGE",
            Self::CorruptBatch => "CORRUPT_BATCH",
            Self::OffsetConflict => "OFFSET_CONFLICT",
            Self::StorageFailure => "STORAGE_FAILURE",
            Self::RequestTimedOut => "REQUEST_TIMED_OUT",
            Self::OutOfOrderSequence => "OUT_OF_ORDER_SEQUENCE",
            Self::InvalidProducerEpoch => "INVALID_PRODUCER_EPOCH",
            Self::ProducerFenced => "PRODUCER_FENCED",
            Self::ProducerStateExpired => "PRODUCER_STATE_EXPIRED",
            Self::InvalidTxnState => "INVALID_TXN_STATE",
            Self::ConcurrentTransactions => "CONCURRENT_TRANSACTIONS",
            Self::TransactionAbortable => "TRANSACTION_ABORTABLE",
            Self::TransactionTimedOut => "TRANSACTION_TIMED_OUT",
            Self::UnknownMemberId => "UNKNOWN_MEMBER_ID",
            Self::FencedMemberEpoch => "FENCED_MEMBER_EPOCH",
            Self::StaleMemberEpoch => "STALE_MEMBER_EPOCH",
            Self::UnreleasedInstanceId => "UNRELEASED_INSTANCE_ID",
            Self::UnsupportedAssignor => "UNSUPPORTED_ASSIGNOR",
            Self::GroupMaxSizeReached => "GROUP_MAX_SIZE_REACHED",
            Self::GroupTypeMismatch => "GROUP_TYPE_MISMATCH",
            Self::NonEmptyGroup => "NON_EMPTY_GROUP",
            Self::UnstableOffsetCommit => "UNSTABLE_OFFSET_COMMIT",
            Self::LeaseExpired => "LEASE_EXPIRED",
            Self::InvalidRecordState => "INVALID_RECORD_STATE",
            Self::QuotaExceeded => "QUOTA_EXCEEDED",
            Self::Overloaded => "OVERLOADED",
            Self::NotEnoughReplicas => "NOT_ENOUGH_REPLICAS",
            Self::DiskFull => "DISK_FULL",
            Self::InvalidRecord => "INVALID_RECORD",
        }
    }

    /// Converts from the number used in the gRPC API.
    pub fn from_number(number: i32) -> Option<Self> {
        Self::ALL.into_iter().find(|reason| *reason as i32 == number)
    }

    /// The default action for this reason. An operation may override it.
    pub const fn action(self) -> Action {
        match self {
            Self::NotLeader
            | Self::FencedLeaderEpoch
            | Self::UnknownTopicOrPartition
            | Self::NotCoordinator => Action::RefreshMetadata,
            Self::LeaderNotAvailable
            | Self::CoordinatorLoading
            | Self::UnknownLeaderEpoch
            | Self::UnstableOffsetCommit
            | Self::ConcurrentTransactions
            | Self::UnreleasedInstanceId
            | Self::NotEnoughReplicas
            | Self::RequestTimedOut
            | Self::QuotaExceeded
            | Self::Overloaded
            | Self::StorageFailure
            | Self::DiskFull => Action::Retry,
            Self::OutOfOrderSequence | Self::ProducerStateExpired | Self::TransactionTimedOut => {
                Action::ReinitProducer
            }
            Self::InvalidProducerEpoch | Self::TransactionAbortable => Action::AbortTransaction,
            Self::UnknownMemberId | Self::FencedMemberEpoch => Action::Rejoin,
            Self::StaleMemberEpoch => Action::RefreshMember,
            _ => Action::Fail,
        }
    }
}

/// What the caller should do. The numbers match the gRPC API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(i32)]
pub enum Action {
    /// Do not retry this call.
    Fail = 1,
    /// Retry the same call after the given backoff.
    Retry = 2,
    /// Retry at the leader given in the error, or after refreshing metadata.
    RefreshMetadata = 3,
    /// Drop the assignment and join again.
    Rejoin = 4,
    /// Wait for the next heartbeat's epoch, then retry.
    RefreshMember = 5,
    /// Abort the transaction, then continue.
    AbortTransaction = 6,
    /// Request a producer identity again.
    ReinitProducer = 7,
}

/// The leader, as far as the responding node knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderHint {
    /// The node.
    pub node: NodeId,
    /// Its client endpoint, `host:port`.
    pub endpoint: String,
    /// The leader's term.
    pub term: Term,
}

/// A failed call, ready for a gRPC status, an item's error in a stream, or a log line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Why the call failed.
    pub reason: Reason,
    /// What the caller should do.
    pub action: Action,
    /// The error message: lowercase, without a full stop, with the subject, the value and the limit.
    pub message: String,
    /// The backoff before the next attempt.
    pub retry_after: Option<Duration>,
    /// The leader to send the request to instead.
    pub leader: Option<LeaderHint>,
    /// Machine-readable details, by key.
    pub metadata: Vec<(&'static str, String)>,
    /// The request may still take effect. Retry only with the same producer sequence, or check first.
    pub outcome_unknown: bool,
}

impl Failure {
    /// Creates a failure for a request that had no effect, with the reason's default action.
    pub fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self {
            reason,
            action: reason.action(),
            message: message.into(),
            retry_after: None,
            leader: None,
            metadata: Vec::new(),
            outcome_unknown: false,
        }
    }

    /// Adds a metadata entry.
    pub fn with(mut self, key: &'static str, value: impl ToString) -> Self {
        self.metadata.push((key, value.to_string()));
        self
    }

    /// Sets the backoff before the next attempt.
    pub fn retry_after(mut self, pause: Duration) -> Self {
        self.retry_after = Some(pause);
        self
    }

    /// Sets the leader to send the request to instead.
    pub fn leader(mut self, leader: Option<LeaderHint>) -> Self {
        self.leader = leader;
        self
    }

    /// Overrides the reason's default action.
    pub fn action(mut self, action: Action) -> Self {
        self.action = action;
        self
    }

    /// Marks a request that may still take effect.
    pub fn outcome_unknown(mut self) -> Self {
        self.outcome_unknown = true;
        self
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.reason.name(), self.message)
    }
}

impl std::error::Error for Failure {}

/// Implemented by the error enum of each operation.
pub trait Describe {
    /// The failure to report to the caller.
    fn describe(&self) -> Failure;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_have_distinct_numbers_and_names() {
        for (place, reason) in Reason::ALL.into_iter().enumerate() {
            assert_eq!(Reason::from_number(reason as i32), Some(reason));
            assert!(Reason::ALL[..place].iter().all(|other| other.name() != reason.name()));
        }
        assert_eq!(Reason::from_number(0), None);
    }
}
