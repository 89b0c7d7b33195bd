//! Why a command for a group was refused.

use super::classic;
use flotilla_types::error::Describe;
use flotilla_types::{
    Failure, GroupEpoch, GroupId, InstanceId, MemberId, PartitionId, ProducerEpoch, ProducerId, Reason,
    TopicId, TopicName, TransactionalId,
};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("group {group} does not exist")]
    GroupUnknown { group: GroupId },
    /// There is no such member (any more): the client drops its partitions and joins again.
    #[error("group {group} has no member {member}")]
    MemberUnknown { group: GroupId, member: MemberId },
    /// The epoch is not valid for this member: the client drops its partitions and joins again.
    #[error("member {member} sent epoch {given}, expected {joined} to {current}")]
    Fenced {
        member: MemberId,
        given: GroupEpoch,
        /// The member's epoch at its last join.
        joined: GroupEpoch,
        current: GroupEpoch,
    },
    /// The member owns the partition since a later epoch, or a seek moved it since.
    #[error(
        "partition {partition} of topic {topic} was assigned in epoch {assigned}, but the request \
        has epoch {given}"
    )]
    Stale {
        topic: TopicId,
        partition: PartitionId,
        given: GroupEpoch,
        /// The earliest valid epoch.
        assigned: GroupEpoch,
    },
    /// The partition has another owner, or none.
    #[error("partition {partition} of topic {topic} is not assigned to this member")]
    NotOwned { topic: TopicId, partition: PartitionId },
    /// Another member has this instance id and has not left.
    #[error("instance {instance} is held by member {holder}, which has not left")]
    InstanceHeld { instance: InstanceId, holder: MemberId },
    #[error("assignor {name} is unknown, expected \"uniform\" or \"range\"")]
    UnsupportedAssignor {
        /// Escaped and cut.
        name: String,
    },
    #[error("group {group} has {limit} members, limit {limit}")]
    GroupFull { group: GroupId, limit: u32 },
    #[error("group {group} has {members} members")]
    NotEmpty { group: GroupId, members: usize },
    /// A member may read the topic: its offsets are in use.
    #[error("group {group} has members that subscribe to topic {topic}")]
    Subscribed { group: GroupId, topic: TopicName },
    /// The transaction has ended here, or the producer has begun a later one.
    #[error("producer {producer} has epoch {current} in group {group}, but the request has epoch {given}")]
    TransactionOver { group: GroupId, producer: ProducerId, given: ProducerEpoch, current: ProducerEpoch },
    /// The marker of this producer's earlier transaction has not arrived here yet.
    #[error("group {group} still has pending offsets of producer {producer} in epoch {open}")]
    OlderTransactionOpen {
        group: GroupId,
        producer: ProducerId,
        /// The earlier transaction's epoch.
        open: ProducerEpoch,
    },
    /// An undecided transaction has offsets of the group.
    #[error("group {group} has offsets pending in a transaction of {transaction}")]
    OffsetsPending {
        group: GroupId,
        /// One such transaction.
        transaction: TransactionalId,
    },
    #[error("{field} is {value}, {expected}")]
    Invalid {
        field: &'static str,
        /// Escaped and cut, or a number.
        value: String,
        expected: &'static str,
    },
    #[error("{what} would exceed the limit of {limit}")]
    LimitReached { what: &'static str, limit: u64 },
    #[error("{what} is {size}, limit {limit}")]
    TooLarge { what: &'static str, size: usize, limit: usize },
    #[error("cannot join group {group}: {why}")]
    ProtocolMismatch { group: GroupId, why: &'static str },
    #[error("cannot {operation} group {group} while it has Kafka members; stop them first")]
    ClassicMembers { group: GroupId, operation: &'static str },
    #[error(transparent)]
    Classic(#[from] classic::Error),
}

impl Describe for Refusal {
    fn describe(&self) -> Failure {
        let reason = match self {
            Self::GroupUnknown { .. } => Reason::NotFound,
            Self::MemberUnknown { .. } => Reason::UnknownMemberId,
            Self::Fenced { .. } => Reason::FencedMemberEpoch,
            Self::Stale { .. } | Self::NotOwned { .. } => Reason::StaleMemberEpoch,
            Self::InstanceHeld { .. } => Reason::UnreleasedInstanceId,
            Self::UnsupportedAssignor { .. } => Reason::UnsupportedAssignor,
            Self::GroupFull { .. } => Reason::GroupMaxSizeReached,
            Self::NotEmpty { .. } | Self::Subscribed { .. } | Self::ClassicMembers { .. } => {
                Reason::NonEmptyGroup
            }
            Self::TransactionOver { .. } => Reason::InvalidProducerEpoch,
            Self::OlderTransactionOpen { .. } => Reason::ConcurrentTransactions,
            Self::OffsetsPending { .. } => Reason::UnstableOffsetCommit,
            Self::Invalid { .. } | Self::TooLarge { .. } => Reason::InvalidArgument,
            Self::ProtocolMismatch { .. } => Reason::GroupTypeMismatch,
            Self::Classic(error) => error.reason(),
            Self::LimitReached { .. } => Reason::QuotaExceeded,
        };
        let failure = Failure::new(reason, self.to_string());
        match self {
            Self::GroupUnknown { .. } => failure.with("resource", "group"),
            Self::ProtocolMismatch { group, .. } | Self::ClassicMembers { group, .. } => {
                failure.with("resource", "classic group").with("group_id", group)
            }
            Self::Fenced { current, .. } => failure.with("current_epoch", current),
            Self::TransactionOver { current, .. } => failure.with("current_epoch", current),
            Self::Stale { assigned, .. } => failure.with("assignment_epoch", assigned),
            Self::InstanceHeld { instance, holder } => {
                failure.with("instance_id", instance).with("member_id", holder)
            }
            // Waiting does not help: members or offsets have to be removed first.
            Self::LimitReached { .. } => failure.action(flotilla_types::Action::Fail),
            _ => failure,
        }
    }
}
