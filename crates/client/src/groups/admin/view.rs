//! Groups as the cluster describes them, in the types of `flotilla-types`. Field names are the contract's.

use super::super::event::TopicPartition;
use super::{offset_from_wire, partition_from_wire};
use crate::error::{Error, Result};
use flotilla_proto::convert::queue::rate_from_wire;
use flotilla_proto::v1;
pub use flotilla_types::api::GroupType;
use flotilla_types::{NodeId, Offset, PartitionId, Rate, Share, TimestampMs};
use std::time::Duration;

/// A group's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupState {
    /// Not reported, or unknown to this library.
    Unknown,
    /// The group has no members. Its offsets are retained for a limited time.
    Empty,
    /// The target assignment is being computed.
    Assigning,
    /// Members are converging on the target assignment.
    Reconciling,
    /// Every member owns its target assignment.
    Stable,
    /// The group is being deleted.
    Dead,
}

/// A member's state, as reported by the coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    /// Not reported, or unknown to this library.
    Unknown,
    /// The member owns its target assignment.
    Stable,
    /// The member has partitions that it must revoke.
    UnrevokedPartitions,
    /// The member is waiting for partitions that other members still own.
    UnreleasedPartitions,
}

/// A group. A queue group has no members, no epochs and no committed offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// The group ID.
    pub group_id: String,
    /// The group type.
    pub group_type: GroupType,
    /// The group state.
    pub state: GroupState,
    /// Incremented whenever the members, subscriptions or partitions change.
    pub group_epoch: i64,
    /// The group epoch for which the current target assignment was computed.
    pub assignment_epoch: i64,
    /// The name of the assignor.
    pub assignor: String,
    /// The coordinator node.
    pub coordinator: Option<NodeId>,
    /// The topic patterns that members subscribe to, if any.
    pub topic_regex: String,
    /// The topics that at least one member subscribes to.
    pub topics: Vec<String>,
    /// The number of members.
    pub member_count: u32,
    /// The total lag in records across all partitions, if the call returns it.
    pub lag: Option<u64>,
    /// The members, if the call returns them.
    pub members: Vec<Member>,
    /// The position in each partition, if the call returns them.
    pub positions: Vec<Position>,
    /// The time until which the group is paused, in milliseconds since the Unix epoch.
    pub paused_until: Option<TimestampMs>,
}

/// A group and its settings.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupDescription {
    /// The group, with its members and positions.
    pub group: Group,
    /// The group's filter expression. With a filter, lag is an upper bound.
    pub filter: Option<String>,
    /// A queue group's rate limit.
    pub max_rate: Option<Rate>,
    /// A queue group's canary share.
    pub canary: Option<Share>,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The member ID, a UUID.
    pub member_id: String,
    /// The instance ID of a static member. Empty for other members.
    pub instance_id: String,
    /// The client ID.
    pub client_id: String,
    /// The client's network address.
    pub peer_address: String,
    /// The rack ID. Empty if not configured.
    pub rack_id: String,
    /// The current member epoch.
    pub member_epoch: i64,
    /// The member state.
    pub state: MemberState,
    /// The partitions that the member currently owns.
    pub assigned: Vec<TopicPartition>,
    /// The member's target assignment.
    pub target: Vec<TopicPartition>,
    /// The subscribed topics, with patterns resolved.
    pub topics: Vec<String>,
    /// The time of the last heartbeat, in milliseconds since the Unix epoch.
    pub last_heartbeat: Option<TimestampMs>,
}

/// A group's position in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: PartitionId,
    /// The offset of the next record to consume, or `None` if no offset is committed.
    pub committed_offset: Option<Offset>,
    /// The end offset visible to consumers, or `None` if the leader is unavailable.
    pub end_offset: Option<Offset>,
    /// The lag in records, or `None` if the leader is unavailable.
    pub lag: Option<u64>,
    /// The time since the first unconsumed record was appended. `None` if there is no lag or the leader is
    /// unavailable.
    pub time_lag: Option<Duration>,
    /// The member that owns the partition. Empty if it is unassigned.
    pub member_id: String,
}

/// The applied or planned changes of an offset reset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The partitions that are reset.
    pub moves: Vec<Move>,
    /// The partitions that are not reset, with their errors.
    pub errors: Vec<(String, PartitionId, Error)>,
}

/// The offset change for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: PartitionId,
    /// The previous committed offset, or `None` if there was none.
    pub from_offset: Option<Offset>,
    /// The new committed offset.
    pub to_offset: Offset,
    /// The requested offset, if it was out of range. In that case `to_offset` is the nearest valid offset.
    pub clamped_from: Option<i64>,
}

/// A reason why a group is not making progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The topic. Empty if the finding applies to the whole group.
    pub topic: String,
    /// The partition.
    pub partition: Option<PartitionId>,
    /// The API name of the cause, such as `NO_MEMBERS`.
    pub cause: String,
    /// A human-readable description that identifies the member, offset or other cause.
    pub detail: String,
    /// When the condition started, in milliseconds since the Unix epoch.
    pub since: Option<TimestampMs>,
}

/// A group's committed offset for a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupOffset {
    /// The topic and partition.
    pub partition: TopicPartition,
    /// The offset of the next record to consume.
    pub committed_offset: Offset,
    /// The metadata that was committed with the offset.
    pub metadata: String,
}

impl GroupState {
    /// Returns the API name, such as `STABLE`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unknown => "UNKNOWN",
            Self::Empty => "EMPTY",
            Self::Assigning => "ASSIGNING",
            Self::Reconciling => "RECONCILING",
            Self::Stable => "STABLE",
            Self::Dead => "DEAD",
        }
    }

    fn from_number(number: i32) -> Self {
        use v1::group::State;
        match State::try_from(number) {
            Ok(State::Empty) => Self::Empty,
            Ok(State::Assigning) => Self::Assigning,
            Ok(State::Reconciling) => Self::Reconciling,
            Ok(State::Stable) => Self::Stable,
            Ok(State::Dead) => Self::Dead,
            Ok(State::Unspecified) | Err(_) => Self::Unknown,
        }
    }
}

fn group_type(number: i32) -> GroupType {
    if number == v1::GroupType::Queue as i32 { GroupType::Queue } else { GroupType::Consumer }
}

impl MemberState {
    /// Returns the API name, such as `UNREVOKED_PARTITIONS`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unknown => "UNKNOWN",
            Self::Stable => "STABLE",
            Self::UnrevokedPartitions => "UNREVOKED_PARTITIONS",
            Self::UnreleasedPartitions => "UNRELEASED_PARTITIONS",
        }
    }

    fn from_number(number: i32) -> Self {
        use v1::group::member::State;
        match State::try_from(number) {
            Ok(State::Stable) => Self::Stable,
            Ok(State::UnrevokedPartitions) => Self::UnrevokedPartitions,
            Ok(State::UnreleasedPartitions) => Self::UnreleasedPartitions,
            Ok(State::Unspecified) | Err(_) => Self::Unknown,
        }
    }
}

fn time(wire: Option<prost_types::Timestamp>) -> Option<TimestampMs> {
    wire.map(|time| time.seconds.saturating_mul(1_000).saturating_add(i64::from(time.nanos) / 1_000_000))
}

fn partition(number: i32) -> PartitionId {
    PartitionId(u32::try_from(number).unwrap_or(0))
}

fn partitions(wire: Vec<v1::TopicPartition>) -> Vec<TopicPartition> {
    wire.iter().filter_map(|tp| partition_from_wire(&tp.topic, tp.partition).ok()).collect()
}

impl Group {
    pub(super) fn from_wire(wire: v1::Group) -> Self {
        let members: Vec<Member> = wire.members.into_iter().map(Member::from_wire).collect();
        Self {
            group_id: wire.group_id,
            group_type: group_type(wire.group_type),
            state: GroupState::from_number(wire.state),
            group_epoch: wire.group_epoch,
            assignment_epoch: wire.assignment_epoch,
            assignor: wire.assignor,
            coordinator: u32::try_from(wire.coordinator_node_id).ok().filter(|n| *n > 0).map(NodeId),
            topic_regex: wire.topic_regex,
            topics: wire.topics,
            member_count: u32::try_from(wire.member_count).unwrap_or(0).max(members.len() as u32),
            lag: wire.lag.and_then(|lag| u64::try_from(lag).ok()),
            members,
            positions: wire.positions.into_iter().map(Position::from_wire).collect(),
            paused_until: time(wire.paused_until),
        }
    }
}

impl GroupDescription {
    pub(super) fn from_wire(mut wire: v1::Group) -> Self {
        Self {
            filter: wire.filter.take().map(|filter| filter.expression),
            max_rate: wire.max_rate.and_then(|rate| rate_from_wire(rate).ok()),
            canary: wire.canary_percent.and_then(|percent| Share::from_percent(percent).ok()),
            group: Group::from_wire(wire),
        }
    }
}

impl Member {
    fn from_wire(wire: v1::group::Member) -> Self {
        Self {
            member_id: wire.member_id,
            instance_id: wire.instance_id,
            client_id: wire.client_id,
            peer_address: wire.peer_address,
            rack_id: wire.rack_id,
            member_epoch: wire.member_epoch,
            state: MemberState::from_number(wire.state),
            assigned: partitions(wire.assigned),
            target: partitions(wire.target),
            topics: wire.topics,
            last_heartbeat: time(wire.last_heartbeat),
        }
    }
}

impl Position {
    fn from_wire(wire: v1::group::Position) -> Self {
        Self {
            topic: wire.topic,
            partition: partition(wire.partition),
            committed_offset: offset_from_wire(wire.committed_offset),
            end_offset: offset_from_wire(wire.end_offset),
            lag: u64::try_from(wire.lag).ok(),
            time_lag: wire.time_lag.and_then(|lag| Duration::try_from(lag).ok()),
            member_id: wire.member_id,
        }
    }
}

impl Plan {
    pub(crate) fn from_wire(wire: v1::SeekGroupResponse) -> Self {
        let moved = |wire: v1::seek_group_response::Move| Move {
            topic: wire.topic,
            partition: partition(wire.partition),
            from_offset: offset_from_wire(wire.from_offset),
            to_offset: offset_from_wire(wire.to_offset).unwrap_or_default(),
            clamped_from: wire.clamped_from,
        };
        let failed = |wire: v1::PartitionError| {
            (wire.topic, partition(wire.partition), Error::from_wire(wire.error.unwrap_or_default()))
        };
        Self {
            moves: wire.moves.into_iter().map(moved).collect(),
            errors: wire.errors.into_iter().map(failed).collect(),
        }
    }
}

impl Finding {
    pub(super) fn from_wire(wire: v1::explain_group_response::Finding) -> Self {
        Self {
            partition: (!wire.topic.is_empty()).then(|| partition(wire.partition)),
            topic: wire.topic,
            cause: wire.cause,
            detail: wire.detail,
            since: time(wire.since),
        }
    }
}

impl GroupOffset {
    pub(super) fn from_wire(wire: v1::OffsetCommit) -> Result<Self> {
        let partition = partition_from_wire(&wire.topic, wire.partition)?;
        let committed_offset = offset_from_wire(wire.committed_offset).ok_or_else(|| {
            Error::outcome_unknown(format!(
                "invalid response: offset {} of {partition}",
                wire.committed_offset
            ))
        })?;
        Ok(Self { partition, committed_offset, metadata: wire.metadata })
    }
}
