//! A member and its coordinator.

use flotilla_types::{GroupId, InstanceId, MemberId, NodeId, PartitionId, TopicId, TopicName};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A member joins, heartbeats, acknowledges its assignment, or leaves.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Heartbeat {
    pub group: GroupId,
    /// Chosen by the client, once.
    pub member: MemberId,
    /// 0 joins.
    pub member_epoch: u64,
    /// Static membership.
    pub instance: Option<InstanceId>,
    /// When joining, and when changed.
    pub subscription: Option<Subscription>,
    /// When joining, when changed, and to acknowledge a revocation.
    pub owned: Option<Vec<(TopicName, PartitionId)>>,
    /// The member goes.
    pub leave: Option<Leave>,
    /// How long the answer may be held while there is nothing to say.
    pub max_wait: Duration,
    /// Where the member's calls come from; for people.
    pub peer: String,
    /// Which call this is: the node that took it from the client, and its number there. Filled in by that node.
    #[serde(default)]
    pub call: Option<(NodeId, u64)>,
    /// Rises with each call of the member; 0 = not numbered.
    #[serde(default)]
    pub number: u64,
    /// The coordinator stores the group's start offsets: the end of topics that the group starts to read, and the first
    /// record of partitions that are added later.
    #[serde(default)]
    pub start_at_end: bool,
    /// `None` if the client cannot apply filters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<FilterRequest>,
    /// The record that keeps a subscription from committing, if it has done so for a while.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unacknowledged: Option<Box<Unacknowledged>>,
}

/// The oldest record that a member has not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unacknowledged {
    /// Its topic and partition.
    pub partition: (TopicName, PartitionId),
    pub offset: flotilla_types::Offset,
    /// Since when it has been the oldest.
    pub since: flotilla_types::TimestampMs,
}

/// The filter that a member expects when it joins, as canonical text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FilterRequest {
    /// The member accepts the group's filter.
    Any,
    /// The group must have this filter, or be unused.
    Require(String),
    /// The member accepts the group's filter. A group that does not exist is created with this one.
    Restore(String),
}

/// What a member wants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscription {
    /// By name.
    pub topics: Vec<TopicName>,
    /// By pattern; empty = none.
    pub pattern: String,
    /// Empty = the group's or the default.
    pub assignor: String,
    /// Where the member stands; empty = unknown.
    pub rack: String,
    /// How long its revocations may take; `None` = the default.
    pub rebalance_timeout: Option<Duration>,
    /// For people.
    pub client_id: String,
}

/// How a member goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Leave {
    /// Its partitions go to others.
    Forever,
    /// A static member that will be back within its session.
    Temporarily,
}

/// The answer to a heartbeat.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HeartbeatAnswer {
    /// What the member has reached.
    pub member_epoch: u64,
    /// How often to send heartbeats that are not held.
    pub heartbeat_interval: Duration,
    /// How long a member may be silent.
    pub session_timeout: Duration,
    /// How long this member's revocations may take; `None` = it has left.
    #[serde(default)]
    pub rebalance_timeout: Option<Duration>,
    /// `None` = as it was told before.
    pub assignment: Option<Assignment>,
}

/// What a member may own now.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Assignment {
    pub group_epoch: u64,
    /// By topic and partition.
    pub entries: Vec<Assigned>,
    /// The canonical text of the group's filter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<String>,
}

/// One partition of an assignment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Assigned {
    pub topic: TopicName,
    pub topic_id: TopicId,
    pub partition: PartitionId,
    /// Commits sent with an older epoch are refused.
    pub assignment_epoch: u64,
    /// Where to go on; `None` = nothing was committed.
    pub committed: Option<u64>,
    /// The leader epoch that was committed with the offset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_epoch: Option<u64>,
}
