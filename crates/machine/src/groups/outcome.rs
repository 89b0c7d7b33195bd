//! Answers to commands for groups, and what they changed for other members.

use super::classic::Effects;
use super::command::{Assignor, Overdue};
use super::refusal::Refusal;
use flotilla_types::{
    GroupEpoch, GroupId, LogIndex, MemberId, Offset, PartitionId, Term, TopicId, TopicName,
};

/// The outcome of one command.
#[derive(Clone, Debug, PartialEq)]
pub struct Outcome {
    /// For the caller.
    pub answer: Result<Answer, Refusal>,
    /// Groups in which it changed members, target or assignment: to answer held heartbeats, for events and
    /// for logs.
    pub changes: Vec<Change>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// The member's assignment after `Join`, `Resubscribe` or `Acknowledge`.
    Member(Box<Assignment>),
    /// The result of a classic join, sync, leave or timeout.
    Classic(Box<Effects>),
    /// The client is not a member now, or is a static member that is away.
    Left,
    /// The timeout does not apply any more: nothing was done.
    NotOverdue,
    /// The member was removed.
    Expired,
    /// All offsets were committed except these.
    Committed {
        refused: Vec<RefusedOffset>,
    },
    /// The transaction has ended here, now or earlier.
    TransactionEnded {
        /// Number of offsets that it committed.
        offsets: u32,
    },
    /// The offsets were moved.
    Sought {
        /// One for each requested offset, in order.
        moves: Vec<Move>,
    },
    Configured,
    Deleted,
    TopicsUpdated,
    OffsetsExpired {
        groups: u32,
        offsets: u32,
        /// There is more to forget: propose the command again.
        more: bool,
    },
    OffsetsDeleted {
        /// Number of offsets deleted.
        offsets: u32,
    },
}

/// The assignment that is sent to a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// The member's epoch: it sends this one from now on.
    pub member_epoch: GroupEpoch,
    pub group_epoch: GroupEpoch,
    /// When this assignment last changed: the same revision is the same assignment.
    pub revision: LogIndex,
    /// Partitions that it owns and keeps, by topic name and partition. It must revoke any other.
    pub partitions: Vec<AssignedPartition>,
    /// It must revoke partitions, and acknowledge that, before it reaches the group's epoch.
    pub must_acknowledge: bool,
}

/// A partition that a member owns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AssignedPartition {
    pub topic: TopicName,
    pub topic_id: TopicId,
    pub partition: PartitionId,
    /// The member epoch since which it is the owner, or the epoch of a later seek: offset commits with an
    /// earlier one are refused. When it rises, the member reads again from the committed offset.
    pub assignment_epoch: GroupEpoch,
    /// The next record to read, where one was committed.
    pub committed: Option<Offset>,
    /// The leader epoch that was committed with the offset.
    pub leader_epoch: Option<Term>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct RefusedOffset {
    pub topic: TopicId,
    pub partition: PartitionId,
    pub refusal: Refusal,
}

/// Where a seek moved an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    pub topic: TopicId,
    pub partition: PartitionId,
    /// Absent = nothing was committed.
    pub from: Option<Offset>,
    pub to: Offset,
}

/// What one command changed in one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub group: GroupId,
    /// Its epoch after the command.
    pub epoch: GroupEpoch,
    pub cause: Cause,
    /// Its state after the command. With `Stable` or `Empty`, the rebalance is over.
    pub state: GroupState,
    /// Partitions that the command gave to another member in the target.
    pub moved: Vec<Moved>,
    /// Members with a new revision: their held heartbeats must be answered.
    pub revised: Vec<MemberId>,
    /// Removed members: their held heartbeats must be refused.
    pub removed: Vec<MemberId>,
}

/// A partition with another member in the target than before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Moved {
    pub topic: TopicId,
    pub partition: PartitionId,
    /// Its member in the previous target.
    pub from: Option<MemberId>,
    /// Its member in the new target.
    pub to: Option<MemberId>,
}

/// Why a group changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    Joined(MemberId),
    /// A member joined again and reads nothing yet. It keeps its target.
    Rejoined(MemberId),
    /// A static member returned with another member id: no partition moves.
    Replaced {
        old: MemberId,
        new: MemberId,
    },
    Resubscribed(MemberId),
    /// A member revoked partitions, which were reassigned: the epoch stays.
    Acknowledged(MemberId),
    Left(MemberId),
    /// A static member is away: no partition moves.
    Away(MemberId),
    /// A member's timeout has passed.
    Expired(MemberId, Overdue),
    /// Offsets were moved.
    Sought,
    FilterChanged,
    TopicsChanged,
    /// A classic group became mixed, or the reverse.
    ProtocolChanged,
    /// The group was deleted with its members.
    Deleted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupState {
    /// It has no members.
    Empty,
    /// Some member does not own its target yet.
    Reconciling,
    /// Every member owns its target.
    Stable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    /// It owns its target.
    Stable,
    /// It has to revoke partitions.
    UnrevokedPartitions,
    /// It waits for partitions that others still own.
    UnreleasedPartitions,
}

impl GroupState {
    /// In lower case, for logs and filters.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Empty => "empty",
            Self::Reconciling => "reconciling",
            Self::Stable => "stable",
        }
    }
}

impl Cause {
    /// One word, for logs, events and metrics.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Joined(_) => "joined",
            Self::Rejoined(_) => "rejoined",
            Self::Replaced { .. } => "replaced",
            Self::Resubscribed(_) => "resubscribed",
            Self::Acknowledged(_) => "acknowledged",
            Self::Left(_) => "left",
            Self::Away(_) => "away",
            Self::Expired(_, Overdue::Session) => "session_expired",
            Self::Expired(_, Overdue::Revocation) => "revocation_expired",
            Self::Expired(_, Overdue::Poll) => "poll_expired",
            Self::Sought => "sought",
            Self::FilterChanged => "filter_changed",
            Self::TopicsChanged => "topics_changed",
            Self::ProtocolChanged => "protocol_changed",
            Self::Deleted => "deleted",
        }
    }

    /// The member concerned.
    pub const fn member(&self) -> Option<&MemberId> {
        match self {
            Self::Joined(member)
            | Self::Rejoined(member)
            | Self::Replaced { new: member, .. }
            | Self::Resubscribed(member)
            | Self::Acknowledged(member)
            | Self::Left(member)
            | Self::Away(member)
            | Self::Expired(member, _) => Some(member),
            Self::Sought
            | Self::FilterChanged
            | Self::TopicsChanged
            | Self::ProtocolChanged
            | Self::Deleted => None,
        }
    }
}

impl std::fmt::Display for Assignor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}
