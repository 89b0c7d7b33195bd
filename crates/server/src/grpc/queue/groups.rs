//! Conversions for queue groups in `flotilla.v1.Groups`.

use super::wire::{filter_from_wire, filter_to_wire, group_id, policy_from_wire, policy_to_wire};
use crate::grpc::groups::wire::state_to_wire;
use flotilla_broker::queue::{ListedQueue, PartitionStats, QueueGroup, Setting, UpdateQueue};
use flotilla_proto::convert::{self, Invalid, duration_to_wire, timestamp_to_wire};
use flotilla_proto::v1;

const POLICY: &str = "queue_policy";
const FILTER: &str = "filter";
const PAUSE: &str = "paused_until";

/// Whether an update sets a queue group's policy: its mask names the policy, or it is for a queue group and its mask does
/// not name the pause.
pub(in crate::grpc) fn sets_policy(wire: &v1::UpdateGroupRequest) -> bool {
    let names = |field: &str| {
        wire.update_mask.as_ref().is_some_and(|mask| mask.paths.iter().any(|path| path == field))
    };
    let is_queue = |group: &v1::Group| group.group_type == v1::GroupType::Queue as i32;
    names(POLICY) || (!names(PAUSE) && wire.group.as_ref().is_some_and(is_queue))
}

pub(in crate::grpc) fn update(wire: v1::UpdateGroupRequest) -> Result<UpdateQueue, Invalid> {
    let group = wire.group.ok_or_else(|| Invalid::missing("group"))?;
    let fields = convert::admin::mask_from_wire(wire.update_mask)?;
    if let Some(other) = fields.iter().find(|field| ![POLICY, FILTER].contains(&field.as_str())) {
        let other: String = other.chars().take(64).collect();
        return Err(Invalid::new(
            "update_mask",
            format!("contains {other:?}, expected only queue_policy and filter"),
        ));
    }
    let policy = group.queue_policy.ok_or_else(|| Invalid::missing("group.queue_policy"))?;
    let mut changes = Vec::new();
    if fields.iter().any(|field| field == FILTER) {
        changes.push(Setting::Filter(
            filter_from_wire("group.filter", group.filter)?.map(|filter| filter.as_str().to_owned()),
        ));
    }
    let topics = group.topics.iter().map(|topic| convert::topic_name(topic));
    Ok(UpdateQueue {
        group: group_id(&group.group_id)?,
        topics: topics.collect::<Result<_, _>>()?,
        policy: policy_from_wire(policy)?,
        changes,
    })
}

pub(in crate::grpc) fn listed_to_wire(group: ListedQueue) -> v1::Group {
    v1::Group {
        group_id: group.group.to_string(),
        group_type: v1::GroupType::Queue as i32,
        state: state_to_wire(group.state()).into(),
        lag: group.lag.map(|lag| lag as i64),
        paused_until: group.paused_until.map(timestamp_to_wire),
        topics: group.topics.iter().map(ToString::to_string).collect(),
        ..v1::Group::default()
    }
}

pub(in crate::grpc) fn group_to_wire(group: QueueGroup) -> v1::Group {
    v1::Group {
        positions: group.partitions.iter().map(position_to_wire).collect(),
        queue_policy: Some(policy_to_wire(&group.policy)),
        filter: filter_to_wire(&group.settings),
        warnings: group
            .warnings
            .iter()
            .map(|of| v1::group::Warning { topic: of.topic.to_string(), message: of.message.clone() })
            .collect(),
        ..listed_to_wire(ListedQueue::from(&group))
    }
}

/// -1 where something is not known.
fn position_to_wire(partition: &PartitionStats) -> v1::group::Position {
    let position = v1::group::Position {
        topic: partition.topic.to_string(),
        partition: partition.partition.get() as i32,
        committed_offset: -1,
        end_offset: -1,
        lag: -1,
        ..v1::group::Position::default()
    };
    let Ok(summary) = &partition.summary else { return position };
    v1::group::Position {
        committed_offset: summary.start.get() as i64,
        end_offset: summary.end.get() as i64,
        lag: summary.depth.total() as i64,
        time_lag: summary.depth.oldest_age.map(duration_to_wire),
        start_offset: summary.start.get() as i64,
        acquired: summary.depth.acquired as i64,
        delayed: summary.depth.delayed as i64,
        blocked_keys: summary.depth.blocked as i64,
        dead_lettered: summary.dead_letters as i64,
        ..position
    }
}
