//! Commands for groups. A command that is proposed again, because its answer was lost, does no harm and gets
//! an equivalent answer.
//!
//! Topic metadata comes with the commands ([`TopicMetadata`]): applying one reads nothing but its own shard.

use super::{classic, kafka, mixed};
use crate::encoding::{Bad, Field, Reader, fields};
use flotilla_types::{
    GroupEpoch, GroupId, InstanceId, LogIndex, MemberId, Offset, PartitionId, ProducerEpoch, ProducerId,
    Term, TimestampMs, TopicId, TopicName, TransactionalId,
};
use std::collections::{BTreeMap, BTreeSet};

/// A command for a group. `now` is the leader's clock when it proposed.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// A client joins, as a new member or again. It reads no partition at this time.
    Join(Box<Join>),
    /// Like [`Command::Join`], for a KIP-848 member.
    KafkaJoin(Box<Join>, kafka::Profile),
    /// Like [`Command::Resubscribe`], for a KIP-848 member.
    KafkaResubscribe(Box<kafka::Resubscribe>, kafka::Profile),
    /// Like [`Command::KafkaJoin`], in a group with classic members.
    Upgrade(Box<mixed::Upgrade>),
    /// A classic member joins a group with KIP-848 members.
    ClassicJoin(Box<mixed::ClassicJoin>),
    /// A member changes its subscription.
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
    EndTransaction {
        group: GroupId,
        producer: ProducerId,
        /// The epoch of the transaction that ends.
        epoch: ProducerEpoch,
        commit: bool,
        now: TimestampMs,
    },
    /// Moves offsets, even in a group with members, which then read their positions again.
    Seek { group: GroupId, offsets: Vec<OffsetCommit>, now: TimestampMs },
    /// Replaces the group's own settings.
    Configure {
        group: GroupId,
        /// The end of the pause. Only the broker reads it.
        paused_until: Option<TimestampMs>,
        now: TimestampMs,
    },
    /// Sets or removes the group's filter. Every member receives its assignment again.
    SetFilter {
        group: GroupId,
        /// The canonical text, which the state machine does not parse.
        filter: Option<String>,
        /// Create the group if it does not exist.
        create: bool,
        now: TimestampMs,
    },
    /// Sets the filter that a first member requests. Has no effect on a group with members, offsets or a filter.
    InitFilter { group: GroupId, filter: String, now: TimestampMs },
    /// Removes a group with its offsets.
    Delete {
        group: GroupId,
        /// Delete it even if it has members, which are then fenced.
        force: bool,
        now: TimestampMs,
    },
    /// Topics were created, deleted or have grown, or patterns match other topics than before.
    TopicsChanged {
        /// The leader's present metadata.
        metadata: TopicMetadata,
        now: TimestampMs,
    },
    /// Forgets groups that have been empty for too long, a bounded number at once.
    ExpireOffsets {
        /// Groups without members for longer than this are forgotten, in milliseconds.
        retention_ms: u64,
        now: TimestampMs,
    },
    /// Notes topics with offsets to which no member of the group subscribes any more, and forgets the offsets
    /// if that has been so for too long; a bounded number at once.
    ExpireTopics {
        /// Offsets are forgotten after this, in milliseconds.
        retention_ms: u64,
        now: TimestampMs,
    },
    /// Removes a group's offsets of a topic that no member subscribes to.
    DeleteOffsets {
        group: GroupId,
        topic: TopicId,
        /// Empty = all.
        partitions: BTreeSet<PartitionId>,
        now: TimestampMs,
    },
    /// Like `CommitPending`, for a Kafka producer.
    CommitKafkaPending { group: GroupId, commit: Box<classic::PendingCommit>, now: TimestampMs },
    /// A request of Kafka's classic group protocol.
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
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Assignor {
    /// Evenly, with as few moves as possible.
    #[default]
    Uniform = 1,
    /// Topic by topic in runs, so that a member gets the same partition numbers of several topics.
    Range = 2,
}

/// The timeout that has passed, by what the leader waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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

impl Field for Assignor {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(*self as u8);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        match u8::take(reader)? {
            1 => Ok(Self::Uniform),
            2 => Ok(Self::Range),
            _ => Err(Bad("an assignor unknown to this build")),
        }
    }
}

impl Field for Overdue {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(*self as u8);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        match u8::take(reader)? {
            1 => Ok(Self::Session),
            2 => Ok(Self::Revocation),
            3 => Ok(Self::Poll),
            _ => Err(Bad("a cause unknown to this build")),
        }
    }
}

/// The second byte of these commands.
mod kind {
    pub const JOIN: u8 = 64;
    pub const RESUBSCRIBE: u8 = 65;
    pub const ACKNOWLEDGE: u8 = 66;
    pub const LEAVE: u8 = 67;
    pub const EXPIRE: u8 = 68;
    pub const COMMIT: u8 = 69;
    pub const SEEK: u8 = 70;
    pub const CONFIGURE: u8 = 71;
    pub const DELETE: u8 = 72;
    pub const TOPICS_CHANGED: u8 = 73;
    pub const EXPIRE_OFFSETS: u8 = 74;
    pub const COMMIT_PENDING: u8 = 75;
    pub const END_TRANSACTION: u8 = 76;
    pub const EXPIRE_TOPICS: u8 = 77;
    pub const DELETE_OFFSETS: u8 = 78;
    pub const COMMIT_KAFKA_PENDING: u8 = 106;
    pub const SET_FILTER: u8 = 79;
    pub const INIT_FILTER: u8 = 80;
    pub const CLASSIC: u8 = 81;
    pub const KAFKA_JOIN: u8 = 82;
    pub const KAFKA_RESUBSCRIBE: u8 = 83;
    pub const UPGRADE: u8 = 84;
    pub const CLASSIC_JOIN: u8 = 85;
}

/// Writes the kind and the fields in the order given.
macro_rules! put {
    ($out:ident, $kind:expr, $($field:expr),*) => {{
        $out.push($kind);
        $($field.put($out);)*
    }};
}

/// Reads the fields in the order given.
macro_rules! take {
    ($reader:ident, $name:ident { $($field:ident),* }) => {
        Command::$name { $($field: Field::take($reader)?),* }
    };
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

    /// Kind and fields, after the version.
    pub(crate) fn encode_to(&self, out: &mut Vec<u8>) {
        match self {
            Self::Join(join) => put!(out, kind::JOIN, join),
            Self::KafkaJoin(join, profile) => put!(out, kind::KAFKA_JOIN, join, profile),
            Self::KafkaResubscribe(request, profile) => put!(out, kind::KAFKA_RESUBSCRIBE, request, profile),
            Self::Upgrade(upgrade) => put!(out, kind::UPGRADE, upgrade),
            Self::ClassicJoin(request) => put!(out, kind::CLASSIC_JOIN, request),
            Self::Resubscribe { group, member, epoch, subscription, metadata, now } => {
                put!(out, kind::RESUBSCRIBE, group, member, epoch, subscription, metadata, now);
            }
            Self::Acknowledge { group, member, epoch, revision, owned, now } => {
                put!(out, kind::ACKNOWLEDGE, group, member, epoch, revision, owned, now);
            }
            Self::Leave { group, member, epoch, temporary, now } => {
                put!(out, kind::LEAVE, group, member, epoch, temporary, now);
            }
            Self::Expire { group, member, epoch, cause, now } => {
                put!(out, kind::EXPIRE, group, member, epoch, cause, now);
            }
            Self::Commit { group, member, number, offsets, now } => {
                put!(out, kind::COMMIT, group, member, number, offsets, now);
            }
            Self::CommitKafkaPending { group, commit, now } => {
                put!(out, kind::COMMIT_KAFKA_PENDING, group, commit, now);
            }
            Self::CommitPending {
                group,
                transaction,
                producer,
                producer_epoch,
                member,
                number,
                offsets,
                now,
            } => put!(
                out,
                kind::COMMIT_PENDING,
                group,
                transaction,
                producer,
                producer_epoch,
                member,
                number,
                offsets,
                now
            ),
            Self::EndTransaction { group, producer, epoch, commit, now } => {
                put!(out, kind::END_TRANSACTION, group, producer, epoch, commit, now);
            }
            Self::Seek { group, offsets, now } => put!(out, kind::SEEK, group, offsets, now),
            Self::Configure { group, paused_until, now } => {
                put!(out, kind::CONFIGURE, group, paused_until, now);
            }
            Self::SetFilter { group, filter, create, now } => {
                put!(out, kind::SET_FILTER, group, filter, create, now);
            }
            Self::InitFilter { group, filter, now } => put!(out, kind::INIT_FILTER, group, filter, now),
            Self::Classic { group, request, now } => put!(out, kind::CLASSIC, group, request, now),
            Self::Delete { group, force, now } => put!(out, kind::DELETE, group, force, now),
            Self::TopicsChanged { metadata, now } => put!(out, kind::TOPICS_CHANGED, metadata, now),
            Self::ExpireOffsets { retention_ms, now } => put!(out, kind::EXPIRE_OFFSETS, retention_ms, now),
            Self::ExpireTopics { retention_ms, now } => put!(out, kind::EXPIRE_TOPICS, retention_ms, now),
            Self::DeleteOffsets { group, topic, partitions, now } => {
                put!(out, kind::DELETE_OFFSETS, group, topic, partitions, now);
            }
        }
    }

    /// The fields of a command of this kind; `None` if no such kind is known here.
    pub(crate) fn take(kind: u8, r: &mut Reader<'_>) -> Result<Option<Self>, Bad> {
        Ok(Some(match kind {
            kind::JOIN => Self::Join(Box::new(Field::take(r)?)),
            kind::KAFKA_JOIN => Self::KafkaJoin(Box::new(Field::take(r)?), Field::take(r)?),
            kind::KAFKA_RESUBSCRIBE => Self::KafkaResubscribe(Box::new(Field::take(r)?), Field::take(r)?),
            kind::UPGRADE => Self::Upgrade(Box::new(Field::take(r)?)),
            kind::CLASSIC_JOIN => Self::ClassicJoin(Box::new(Field::take(r)?)),
            kind::RESUBSCRIBE => take!(r, Resubscribe { group, member, epoch, subscription, metadata, now }),
            kind::ACKNOWLEDGE => take!(r, Acknowledge { group, member, epoch, revision, owned, now }),
            kind::LEAVE => take!(r, Leave { group, member, epoch, temporary, now }),
            kind::EXPIRE => take!(r, Expire { group, member, epoch, cause, now }),
            kind::COMMIT => take!(r, Commit { group, member, number, offsets, now }),
            kind::COMMIT_PENDING => take!(
                r,
                CommitPending { group, transaction, producer, producer_epoch, member, number, offsets, now }
            ),
            kind::END_TRANSACTION => take!(r, EndTransaction { group, producer, epoch, commit, now }),
            kind::SEEK => take!(r, Seek { group, offsets, now }),
            kind::CONFIGURE => take!(r, Configure { group, paused_until, now }),
            kind::SET_FILTER => take!(r, SetFilter { group, filter, create, now }),
            kind::INIT_FILTER => take!(r, InitFilter { group, filter, now }),
            kind::DELETE => take!(r, Delete { group, force, now }),
            kind::TOPICS_CHANGED => take!(r, TopicsChanged { metadata, now }),
            kind::EXPIRE_OFFSETS => take!(r, ExpireOffsets { retention_ms, now }),
            kind::COMMIT_KAFKA_PENDING => Self::CommitKafkaPending {
                group: Field::take(r)?,
                commit: Box::new(Field::take(r)?),
                now: Field::take(r)?,
            },
            kind::EXPIRE_TOPICS => take!(r, ExpireTopics { retention_ms, now }),
            kind::DELETE_OFFSETS => take!(r, DeleteOffsets { group, topic, partitions, now }),
            kind::CLASSIC => Self::Classic {
                group: Field::take(r)?,
                request: Box::new(Field::take(r)?),
                now: Field::take(r)?,
            },
            _ => return Ok(None),
        }))
    }
}
