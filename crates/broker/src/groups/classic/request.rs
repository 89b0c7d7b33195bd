//! Requests and responses of the Kafka group APIs.

use super::{Error, Identity, State};
use crate::groups::OffsetCommit;
use bytes::Bytes;
use flotilla_types::{GroupId, InstanceId, MemberId};

/// A request to join the next generation of a group.
#[derive(Clone, Debug, PartialEq)]
pub struct Join {
    /// Created if it does not exist.
    pub group: GroupId,
    /// Empty for a new member.
    pub member: String,
    /// Set for a static member.
    pub instance: Option<InstanceId>,
    /// For display, and the prefix of a dynamic member's id.
    pub client_id: String,
    /// From 6 seconds to 30 minutes.
    pub session_timeout_ms: i32,
    /// If 0 or negative, the session timeout is used.
    pub rebalance_timeout_ms: i32,
    /// For example, `consumer` or `connect`.
    pub protocol_type: String,
    /// Names and metadata, in order of preference.
    pub protocols: Vec<(String, Bytes)>,
    /// Whether the client handles [`Error::MemberIdRequired`].
    pub require_member_id: bool,
    /// Whether the client handles [`super::Joined::skip_assignment`].
    pub can_skip_assignment: bool,
    /// Why the client joins, for the log.
    pub reason: Option<String>,
}

/// A request for the member's assignment.
#[derive(Clone, Debug, PartialEq)]
pub struct SyncGroup {
    pub group: GroupId,
    /// The member.
    pub identity: Identity,
    /// If set, it must match the group.
    pub protocol_type: Option<String>,
    /// If set, it must match the generation.
    pub protocol: Option<String>,
    /// The assignments by member id, if the member is the leader.
    pub assignments: Vec<(String, Bytes)>,
}

/// The committed offset of a partition.
#[derive(Clone, Debug, PartialEq)]
pub struct FetchedOffset {
    pub topic: String,
    pub partition: i32,
    /// `None` if there is no offset, group or partition.
    pub result: Result<Option<OffsetCommit>, Error>,
}

/// A consumer group in the terms of the classic protocol.
#[derive(Clone, Debug, PartialEq)]
pub struct Description {
    /// The phase of its rebalance.
    pub state: State,
    /// Empty if the group only stores offsets.
    pub protocol_type: String,
    /// Empty unless the group is stable.
    pub protocol: String,
    /// Ordered by id.
    pub members: Vec<DescribedMember>,
}

/// A member in a [`Description`].
#[derive(Clone, Debug, PartialEq)]
pub struct DescribedMember {
    pub id: MemberId,
    /// Set for a static member.
    pub instance: Option<InstanceId>,
    pub client_id: String,
    /// A slash and the IP address, as Kafka reports it.
    pub client_host: String,
    /// Empty unless the group is stable.
    pub metadata: Bytes,
    /// Empty unless the group is stable.
    pub assignment: Bytes,
}

/// A consumer group in a list.
#[derive(Clone, Debug, PartialEq)]
pub struct Listed {
    pub id: GroupId,
    /// `classic`, `consumer` for server-side assignment, or `share`.
    pub group_type: &'static str,
    /// Kafka's name of the state, which depends on the type.
    pub state: &'static str,
    /// Empty if the group only stores offsets.
    pub protocol_type: String,
}
