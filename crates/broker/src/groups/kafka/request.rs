//! Requests and responses of KIP-848.

use super::Partitions;
use crate::groups::Leave;
use flotilla_types::{GroupEpoch, GroupId, InstanceId, MemberId, PartitionId, TopicId, TopicName};
use std::time::Duration;

/// A member's heartbeat. The fields from `rack` on are `None` if they have not changed.
#[derive(Clone, Debug, PartialEq)]
pub struct Heartbeat {
    /// Created by the first join.
    pub group: GroupId,
    /// If `None`, the coordinator generates an id.
    pub member: Option<MemberId>,
    /// The purpose of the request.
    pub intent: Intent,
    /// Set when a static member joins, and optional afterwards.
    pub instance: Option<InstanceId>,
    /// For display.
    pub client_id: String,
    /// The client's rack.
    pub rack: Option<String>,
    /// How long a revocation may take.
    pub rebalance_timeout: Option<Duration>,
    /// The subscribed topics, which need not exist.
    pub topics: Option<Vec<TopicName>>,
    /// An empty pattern removes the previous one.
    pub pattern: Option<String>,
    /// The preferred assignor.
    pub assignor: Option<String>,
    /// The partitions that the client owns.
    pub owned: Option<Partitions>,
}

/// The purpose of a [`Heartbeat`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intent {
    /// Joins or rejoins, without owning partitions.
    Join,
    /// Continues the membership, with the last epoch that the client received.
    Renew(GroupEpoch),
    /// Ends the membership.
    Leave(Leave),
}

/// The response to a [`Heartbeat`].
#[derive(Clone, Debug, PartialEq)]
pub struct HeartbeatResponse {
    pub member: MemberId,
    /// `None` if the member has left.
    pub epoch: Option<GroupEpoch>,
    /// The time until the next heartbeat.
    pub interval: Duration,
    /// `None` if the client has acknowledged its current assignment.
    pub assignment: Option<Partitions>,
}

/// A group with server-side assignment.
#[derive(Clone, Debug, PartialEq)]
pub struct Description {
    /// Kafka's name of the state.
    pub state: &'static str,
    /// Also the epoch of the target assignment.
    pub epoch: GroupEpoch,
    /// The assignor that most members prefer.
    pub assignor: &'static str,
    /// Kafka and gRPC members, ordered by id.
    pub members: Vec<DescribedMember>,
}

/// A member in a [`Description`].
#[derive(Clone, Debug, PartialEq)]
pub struct DescribedMember {
    pub id: MemberId,
    /// Set for a static member.
    pub instance: Option<InstanceId>,
    /// Whether it uses the classic protocol.
    pub is_classic: bool,
    /// The client's rack.
    pub rack: Option<String>,
    /// `None` for a static member that has left temporarily.
    pub epoch: Option<GroupEpoch>,
    pub client_id: String,
    /// A slash and the IP address, as Kafka reports it.
    pub client_host: String,
    /// The topics that it subscribes to by name.
    pub topics: Vec<TopicName>,
    /// The pattern that it subscribes to.
    pub pattern: Option<String>,
    /// Excludes the partitions that it is revoking.
    pub assigned: Vec<TopicPartitions>,
    /// Its partitions after the rebalance.
    pub target: Vec<TopicPartitions>,
}

/// Partitions of one topic.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicPartitions {
    pub id: TopicId,
    pub name: TopicName,
    /// In ascending order.
    pub partitions: Vec<PartitionId>,
}
