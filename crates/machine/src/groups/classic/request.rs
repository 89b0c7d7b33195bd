//! The requests of the classic protocol, and their encoding in the log.

use super::state::Profile;
use crate::encoding::{Variants, fields};
use crate::groups::{OffsetCommit, TopicPartition};
use bytes::Bytes;
use flotilla_types::{InstanceId, MemberId, ProducerEpoch, ProducerId, TopicId, TransactionalId};
use std::collections::{BTreeMap, BTreeSet};

/// Identifies a join or a sync, so that a later command can respond to it.
pub type Ticket = u128;

/// The feature level belongs to the command, so a later request needs a new command and not a new variant.
#[derive(Clone, Debug, PartialEq, Eq, Variants)]
pub enum Request {
    #[kind(1)]
    Join(Join),
    #[kind(2)]
    Sync(SyncGroup),
    /// Removes members. With an empty member id, the instance id alone selects the member.
    #[kind(3)]
    Leave(Vec<(String, Option<InstanceId>)>),
    /// Has no effect if the timeout no longer applies.
    #[flatten]
    Expire(Timeout),
    #[kind(7)]
    Commit(Commit),
    /// Like [`crate::groups::Command::ExpireTopics`], with the subscriptions that the coordinator's leader decoded.
    /// Has no effect unless the group is stable in this generation.
    #[kind(8)]
    ExpireTopics { generation: i32, subscribed: BTreeSet<TopicId>, retention_ms: u64 },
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, Variants)]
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

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Variants)]
pub enum Timeout {
    /// The session of a member, or of a reserved member id.
    #[kind(4)]
    Session(MemberId),
    /// The wait for the members of this generation to join again.
    #[kind(5)]
    Join(i32),
    /// The wait for the members of this generation to sync.
    #[kind(6)]
    Sync(i32),
}

fields!(Join { ticket, member, join_as, protocol_type, profile, can_skip_assignment, members_max });
fields!(Identity { member, instance, generation });
fields!(SyncGroup { ticket, identity, protocol_type, protocol, assignments });
fields!(Commit { identity, offsets, cleared });
fields!(PendingCommit { transaction, producer, epoch, identity, offsets });
