//! Commands for groups. A command that is proposed again, because its answer was lost, does no harm and gets
//! an equivalent answer.
//!
//! Topic metadata comes with the commands ([`TopicMetadata`]): applying one reads nothing but its own shard.

use super::{classic, kafka, mixed};
use crate::encoding::{Variants, fields};
use flotilla_types::{
    GroupEpoch, GroupId, InstanceId, LogIndex, MemberId, Offset, PartitionId, ProducerEpoch, ProducerId,
    Term, TimestampMs, TopicId, TopicName, TransactionalId,
};
use std::collections::{BTreeMap, BTreeSet};

/// A command for a group. `now` is the leader's clock when it proposed.
#[derive(Clone, Debug, PartialEq, Variants)]
pub enum Command {
    /// A client joins, as a new member or again. It reads no partition at this time.
    #[kind(64, OLDEST)]
    Join(Box<Join>),
    /// Like [`Command::Join`], for a KIP-848 member.
    #[kind(82, OLDEST)]
    KafkaJoin(Box<Join>, kafka::Profile),
    /// Like [`Command::Resubscribe`], for a KIP-848 member.
    #[kind(83, OLDEST)]
    KafkaResubscribe(Box<kafka::Resubscribe>, kafka::Profile),
    /// Like [`Command::KafkaJoin`], in a group with classic members.
    #[kind(84, OLDEST)]
    Upgrade(Box<mixed::Upgrade>),
    /// A classic member joins a group with KIP-848 members.
    #[kind(85, OLDEST)]
    ClassicJoin(Box<mixed::ClassicJoin>),
    /// A member changes its subscription.
    #[kind(65, OLDEST)]
    Resubscribe {
        group: GroupId,
        member: MemberId,
        /// The member epoch it sent.
        epoch: GroupEpoch,
        subscription: Subscription,
        /// The metadata of these topics.
        metadata: TopicMetadata,
        now: TimestampMs,
    },
    /// A member has revoked the partitions that it had to.
    #[kind(66, OLDEST)]
    Acknowledge {
        group: GroupId,
        member: MemberId,
        /// The member epoch it sent.
        epoch: GroupEpoch,
        /// [`super::Member::revision`] of the answer it acknowledges: the last one that this leader gave it.
        /// Any other changes nothing: the member has yet to see what it must revoke.
        revision: LogIndex,
        /// The partitions that it still owns.
        owned: BTreeMap<TopicId, BTreeSet<PartitionId>>,
        now: TimestampMs,
    },
    /// A member leaves. Its partitions are reassigned at once.
    #[kind(67, OLDEST)]
    Leave {
        group: GroupId,
        member: MemberId,
        /// The member epoch it sent; 0 if it does not know.
        epoch: GroupEpoch,
        /// A static member that will return: its partitions are kept for it.
        temporary: bool,
        now: TimestampMs,
    },
    /// A member's timeout has passed. Its partitions are reassigned.
    #[kind(68, OLDEST)]
    Expire {
        group: GroupId,
        member: MemberId,
        /// The member's epoch when the leader decided.
        epoch: GroupEpoch,
        /// The timeout that has passed.
        cause: Overdue,
        now: TimestampMs,
    },
    /// Commits offsets, by a member or, if the group is empty, by an administrator.
    #[kind(69, OLDEST)]
    Commit {
        /// Created if it does not exist, unless a member commits.
        group: GroupId,
        /// The committing member and the epoch it sent.
        member: Option<(MemberId, GroupEpoch)>,
        /// Rises with each call of a member; 0 = not numbered. A call that was delayed on its way does not
        /// overwrite the offsets of a later one.
        number: u64,
        offsets: Vec<OffsetCommit>,
        now: TimestampMs,
    },
    /// Commits offsets within a transaction that the group has joined: they count when the transaction
    /// commits.
    #[kind(75, OLDEST)]
    CommitPending {
        /// Created if it does not exist, unless a member commits.
        group: GroupId,
        transaction: TransactionalId,
        producer: ProducerId,
        /// The producer's epoch, which identifies the transaction.
        producer_epoch: ProducerEpoch,
        /// The committing member and the epoch it sent.
        member: Option<(MemberId, GroupEpoch)>,
        /// As in [`Command::Commit`].
        number: u64,
        offsets: Vec<OffsetCommit>,
        now: TimestampMs,
    },
    /// Commits or aborts a transaction that the group has joined. Its coordinator may send this several
    /// times.
    #[kind(76, OLDEST)]
    EndTransaction {
        group: GroupId,
        producer: ProducerId,
        /// The epoch of the transaction that ends.
        epoch: ProducerEpoch,
        commit: bool,
        now: TimestampMs,
    },
    /// Moves offsets, even in a group with members, which then read their positions again.
    #[kind(70, OLDEST)]
    Seek { group: GroupId, offsets: Vec<OffsetCommit>, now: TimestampMs },
    /// Replaces the group's own settings.
    #[kind(71, OLDEST)]
    Configure {
        group: GroupId,
        /// The end of the pause. Only the broker reads it.
        paused_until: Option<TimestampMs>,
        now: TimestampMs,
    },
    /// Sets or removes the group's filter. Every member receives its assignment again.
    #[kind(79, OLDEST)]
    SetFilter {
        group: GroupId,
        /// The canonical text, which the state machine does not parse.
        filter: Option<String>,
        /// Create the group if it does not exist.
        create: bool,
        now: TimestampMs,
    },
    /// Sets the filter that a first member requests. Has no effect on a group with members, offsets or a filter.
    #[kind(80, OLDEST)]
    InitFilter { group: GroupId, filter: String, now: TimestampMs },
    /// Removes a group with its offsets.
    #[kind(72, OLDEST)]
    Delete {
        group: GroupId,
        /// Delete it even if it has members, which are then fenced.
        force: bool,
        now: TimestampMs,
    },
    /// Topics were created, deleted or have grown, or patterns match other topics than before.
    #[kind(73, OLDEST)]
    TopicsChanged {
        /// The leader's present metadata.
        metadata: TopicMetadata,
        now: TimestampMs,
    },
    /// Forgets groups that have been empty for too long, a bounded number at once.
    #[kind(74, OLDEST)]
    ExpireOffsets {
        /// Groups without members for longer than this are forgotten, in milliseconds.
        retention_ms: u64,
        now: TimestampMs,
    },
    /// Notes topics with offsets to which no member of the group subscribes any more, and forgets the offsets
    /// if that has been so for too long; a bounded number at once.
    #[kind(77, OLDEST)]
    ExpireTopics {
        /// Offsets are forgotten after this, in milliseconds.
        retention_ms: u64,
        now: TimestampMs,
    },
    /// Removes a group's offsets of a topic that no member subscribes to.
    #[kind(78, OLDEST)]
    DeleteOffsets {
        group: GroupId,
        topic: TopicId,
        /// Empty = all.
        partitions: BTreeSet<PartitionId>,
        now: TimestampMs,
    },
    /// Like `CommitPending`, for a Kafka producer.
    #[kind(106, OLDEST)]
    CommitKafkaPending { group: GroupId, commit: Box<classic::PendingCommit>, now: TimestampMs },
    /// A request of Kafka's classic group protocol.
    #[kind(81, OLDEST)]
    Classic { group: GroupId, request: Box<classic::Request>, now: TimestampMs },
}

#[derive(Clone, Debug, PartialEq)]
pub struct Join {
    /// Created if it does not exist.
    pub group: GroupId,
    /// Chosen by the client.
    pub member: MemberId,
    /// Only of a static member.
    pub instance: Option<InstanceId>,
    /// Whether the leader has stopped hearing from the member with this instance id: then the new member
    /// replaces it and gets its partitions. Otherwise the instance id is refused until that member has left.
    pub holder_gone: bool,
    pub subscription: Subscription,
    /// The client's address, for display; cut to [`super::TEXT_MAX`] bytes.
    pub peer: String,
    /// Most members of the group; [`super::MEMBERS_MAX`] if that is less.
    pub members_max: u32,
    /// The metadata of these topics.
    pub metadata: TopicMetadata,
    pub now: TimestampMs,
}

/// The topics that a member reads, and how.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscription {
    /// Topics by name, whether they exist or not.
    pub topics: BTreeSet<TopicName>,
    /// A topic pattern. [`TopicMetadata`] has the topics that it matches.
    pub pattern: Option<String>,
    /// Absent = no preference.
    pub assignor: Option<Assignor>,
    /// The rack in which the client runs.
    pub rack: Option<String>,
    /// How long a revocation may take, in milliseconds. For the leader's timer.
    pub rebalance_timeout_ms: u32,
    /// The client's name, for display.
    pub client: String,
}

/// How partitions are assigned to a group's members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Variants)]
#[repr(u8)]
pub enum Assignor {
    /// Evenly, with as few moves as possible.
    #[default]
    Uniform = 1,
    /// Topic by topic in runs, so that a member gets the same partition numbers of several topics.
    Range = 2,
}

/// The timeout that has passed, by what the leader waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Variants)]
#[repr(u8)]
pub enum Overdue {
    /// A heartbeat.
    Session = 1,
    /// The acknowledgement of a revocation.
    Revocation = 2,
    /// A poll by the application.
    Poll = 3,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetCommit {
    pub topic: TopicId,
    pub partition: PartitionId,
    /// The next record to read.
    pub offset: Offset,
    /// The term of the last record read.
    pub leader_epoch: Option<Term>,
    /// Free text, at most 4096 bytes.
    pub metadata: String,
}

/// Topics as a coordinator's leader knows them at one index of the controller's log. Older metadata never
/// replaces newer, topic by topic and pattern by pattern.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicMetadata {
    /// The controller's applied index (`Controller::version` of the routes it was taken from).
    pub as_of: LogIndex,
    /// Topics; `None` where no topic has the name. Topics without a subscriber are ignored.
    pub topics: BTreeMap<TopicName, Option<TopicInfo>>,
    /// The topics that each pattern matches.
    pub patterns: BTreeMap<String, BTreeSet<TopicName>>,
    /// Deleted topics: their offsets are removed.
    pub gone: BTreeSet<TopicId>,
}

/// The metadata of a topic that groups need.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicInfo {
    /// A topic that is deleted and created again has another id.
    pub id: TopicId,
    pub partitions: u32,
    /// The racks of each partition's replicas, from partition 0; empty, or cut short, where not known.
    pub racks: Vec<BTreeSet<String>>,
}

fields!(Join { group, member, instance, holder_gone, subscription, peer, members_max, metadata, now });
fields!(Subscription { topics, pattern, assignor, rack, rebalance_timeout_ms, client });
fields!(OffsetCommit { topic, partition, offset, leader_epoch, metadata });
fields!(TopicMetadata { as_of, topics, patterns, gone });
fields!(TopicInfo { id, partitions, racks });

impl Assignor {
    /// Its name in the contract.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// Parses a name. Any other than those of [`Assignor::name`] is [`super::Refusal::UnsupportedAssignor`].
    pub fn parse(name: &str) -> Result<Self, super::Refusal> {
        match name {
            "uniform" => Ok(Self::Uniform),
            "range" => Ok(Self::Range),
            _ => Err(super::Refusal::UnsupportedAssignor { name: super::shown(name) }),
        }
    }
}

impl Command {
    /// The leader's clock when it proposed.
    pub fn now(&self) -> TimestampMs {
        match self {
            Self::Join(join) | Self::KafkaJoin(join, _) => join.now,
            Self::KafkaResubscribe(request, _) => request.now,
            Self::Upgrade(upgrade) => upgrade.join.now,
            Self::ClassicJoin(request) => request.join.now,
            Self::Resubscribe { now, .. }
            | Self::Acknowledge { now, .. }
            | Self::Leave { now, .. }
            | Self::Expire { now, .. }
            | Self::Commit { now, .. }
            | Self::CommitPending { now, .. }
            | Self::CommitKafkaPending { now, .. }
            | Self::EndTransaction { now, .. }
            | Self::Seek { now, .. }
            | Self::Configure { now, .. }
            | Self::SetFilter { now, .. }
            | Self::InitFilter { now, .. }
            | Self::Classic { now, .. }
            | Self::Delete { now, .. }
            | Self::TopicsChanged { now, .. }
            | Self::ExpireOffsets { now, .. }
            | Self::ExpireTopics { now, .. }
            | Self::DeleteOffsets { now, .. } => *now,
        }
    }
}
