//! The requests of the classic protocol, and their encoding in the log.

use super::state::Profile;
use crate::encoding::{Bad, Field, Reader, fields};
use crate::groups::{OffsetCommit, TopicPartition};
use bytes::Bytes;
use flotilla_types::{InstanceId, MemberId, ProducerEpoch, ProducerId, TopicId, TransactionalId};
use std::collections::{BTreeMap, BTreeSet};

/// Identifies a join or a sync, so that a later command can respond to it.
pub type Ticket = u128;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    Join(Join),
    Sync(SyncGroup),
    /// Removes members. With an empty member id, the instance id alone selects the member.
    Leave(Vec<(String, Option<InstanceId>)>),
    /// Has no effect if the timeout no longer applies.
    Expire(Timeout),
    Commit(Commit),
    /// Like [`crate::groups::Command::ExpireTopics`], with the subscriptions that the coordinator's leader decoded.
    /// Has no effect unless the group is stable in this generation.
    ExpireTopics {
        generation: i32,
        subscribed: BTreeSet<TopicId>,
        retention_ms: u64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join {
    pub ticket: Ticket,
    pub member: MemberId,
    pub join_as: JoinAs,
    pub protocol_type: String,
    pub profile: Profile,
    /// Whether a static leader can return without computing an assignment (KIP-814).
    pub can_skip_assignment: bool,
    pub members_max: u32,
}

/// The origin of the member id in a join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum JoinAs {
    /// The client sent it.
    Known = 1,
    /// It was generated for this request.
    New = 2,
    /// It was generated for this request, and a dynamic member must join again with it (KIP-394).
    Unconfirmed = 3,
}

/// The sender of a request, as the client specified it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Empty if the client is not a member.
    pub member: String,
    pub instance: Option<InstanceId>,
    /// Negative if the client is not a member.
    pub generation: i32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncGroup {
    pub ticket: Ticket,
    pub identity: Identity,
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    /// Ignored unless the sender is the leader. A member without an entry gets an empty assignment.
    pub assignments: BTreeMap<MemberId, Bytes>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Commit {
    pub identity: Identity,
    pub offsets: Vec<OffsetCommit>,
    /// Partitions for which the client committed a negative offset, which means "no offset".
    pub cleared: Vec<TopicPartition>,
}

/// Offsets of a transaction whose coordinator has confirmed that it includes the group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingCommit {
    pub transaction: TransactionalId,
    pub producer: ProducerId,
    /// The stored epoch of the transaction.
    pub epoch: ProducerEpoch,
    pub identity: Identity,
    pub offsets: Vec<OffsetCommit>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timeout {
    /// The session of a member, or of a reserved member id.
    Session(MemberId),
    /// The wait for the members of this generation to join again.
    Join(i32),
    /// The wait for the members of this generation to sync.
    Sync(i32),
}

fields!(Join { ticket, member, join_as, protocol_type, profile, can_skip_assignment, members_max });
fields!(Identity { member, instance, generation });
fields!(SyncGroup { ticket, identity, protocol_type, protocol, assignments });
fields!(Commit { identity, offsets, cleared });
fields!(PendingCommit { transaction, producer, epoch, identity, offsets });

fn put_tagged(tag: u8, value: &impl Field, out: &mut Vec<u8>) {
    out.push(tag);
    value.put(out);
}

impl Field for Request {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Join(join) => put_tagged(1, join, out),
            Self::Sync(sync) => put_tagged(2, sync, out),
            Self::Leave(members) => put_tagged(3, members, out),
            Self::Expire(Timeout::Session(member)) => put_tagged(4, member, out),
            Self::Expire(Timeout::Join(generation)) => put_tagged(5, generation, out),
            Self::Expire(Timeout::Sync(generation)) => put_tagged(6, generation, out),
            Self::Commit(commit) => put_tagged(7, commit, out),
            Self::ExpireTopics { generation, subscribed, retention_ms } => {
                put_tagged(8, generation, out);
                subscribed.put(out);
                retention_ms.put(out);
            }
        }
    }

    /// The feature level belongs to the command's kind, so a later request needs a new kind and not a new tag.
    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        Ok(match u8::take(reader)? {
            1 => Self::Join(Field::take(reader)?),
            2 => Self::Sync(Field::take(reader)?),
            3 => Self::Leave(Field::take(reader)?),
            4 => Self::Expire(Timeout::Session(Field::take(reader)?)),
            5 => Self::Expire(Timeout::Join(Field::take(reader)?)),
            6 => Self::Expire(Timeout::Sync(Field::take(reader)?)),
            7 => Self::Commit(Field::take(reader)?),
            8 => Self::ExpireTopics {
                generation: Field::take(reader)?,
                subscribed: Field::take(reader)?,
                retention_ms: Field::take(reader)?,
            },
            _ => return Err(Bad("a classic group request unknown to this build")),
        })
    }
}

impl Field for JoinAs {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(*self as u8);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        match u8::take(reader)? {
            1 => Ok(Self::Known),
            2 => Ok(Self::New),
            3 => Ok(Self::Unconfirmed),
            _ => Err(Bad("a kind of join unknown to this build")),
        }
    }
}
