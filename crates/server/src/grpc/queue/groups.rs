//! Conversions for queue groups in `flotilla.v1.Groups`.

use super::wire::{filter_from_wire, group_id, policy_from_wire, policy_to_wire};
use crate::grpc::count;
use crate::grpc::groups::wire::state_to_wire;
use flotilla_broker::queue::{ListedQueue, PartitionStats, QueueGroup, Setting, UpdateQueue};
use flotilla_proto::convert::log::filter_to_wire;
use flotilla_proto::convert::queue::{
    rate_from_wire, rate_to_wire, selector_from_wire, selector_to_wire, share_from_wire,
};
use flotilla_proto::convert::{self, Invalid, duration_to_wire, timestamp_to_wire};
use flotilla_proto::v1;
use flotilla_types::{GroupId, Share};
use std::collections::BTreeSet;

const POLICY: &str = "queue_policy";
const FILTER: &str = "filter";
const MAX_RATE: &str = "max_rate";
const CANARY: &str = "canary_percent";
const PRIORITY: &str = "priority_by";
const FAIRNESS: &str = "fair_by";
const TENANT_LIMIT: &str = "max_in_flight_per_tenant";
const PAUSE: &str = "paused_until";
/// Precedes the name of any setting in an update mask.
const SETTING_PREFIX: &str = "queue_settings.";

/// Whether an update sets a queue group's policy: its mask names the policy, or it is for a queue group and its mask does
/// not name the pause.
pub(in crate::grpc) fn sets_policy(wire: &v1::UpdateGroupRequest) -> bool {
    let is_queue = |group: &v1::Group| group.group_type == v1::GroupType::Queue as i32;
    names(wire, POLICY) || (!names(wire, PAUSE) && wire.group.as_ref().is_some_and(is_queue))
}

pub(in crate::grpc) fn update(wire: v1::UpdateGroupRequest) -> Result<UpdateQueue, Invalid> {
    let group = wire.group.ok_or_else(|| Invalid::missing("group"))?;
    let changes = changes(&group, &convert::admin::mask_from_wire(wire.update_mask)?)?;
    let policy = group.queue_policy.ok_or_else(|| Invalid::missing("group.queue_policy"))?;
    let topics = group.topics.iter().map(|topic| convert::topic_name(topic));
    Ok(UpdateQueue {
        group: group_id(&group.group_id)?,
        topics: topics.collect::<Result<_, _>>()?,
        policy: policy_from_wire(policy)?,
        changes,
    })
}

/// Whether an update changes a setting that only queue groups have, but not the policy.
pub(in crate::grpc) fn sets_only_settings(wire: &v1::UpdateGroupRequest) -> bool {
    let is_setting = |path: &str| {
        path.starts_with(SETTING_PREFIX)
            || [MAX_RATE, CANARY, PRIORITY, FAIRNESS, TENANT_LIMIT].contains(&path)
    };
    wire.update_mask.iter().flat_map(|mask| &mask.paths).any(|path| is_setting(path)) && !names(wire, POLICY)
}

pub(in crate::grpc) fn settings_update(
    wire: v1::UpdateGroupRequest,
) -> Result<(GroupId, Vec<Setting>), Invalid> {
    let group = wire.group.ok_or_else(|| Invalid::missing("group"))?;
    Ok((group_id(&group.group_id)?, changes(&group, &convert::admin::mask_from_wire(wire.update_mask)?)?))
}

fn names(wire: &v1::UpdateGroupRequest, field: &str) -> bool {
    wire.update_mask.as_ref().is_some_and(|mask| mask.paths.iter().any(|path| path == field))
}

fn changes(group: &v1::Group, fields: &[String]) -> Result<Vec<Setting>, Invalid> {
    let fields: BTreeSet<&str> = fields.iter().map(String::as_str).filter(|field| *field != POLICY).collect();
    let change = |field: &str| match field {
        FILTER => {
            let filter = filter_from_wire("group.filter", group.filter.clone())?;
            Ok(Setting::Filter(filter.map(|filter| filter.as_str().to_owned())))
        }
        MAX_RATE => group.max_rate.map(rate_from_wire).transpose().map(Setting::MaxRate),
        CANARY => group.canary_percent.map(share_from_wire).transpose().map(Setting::Canary),
        PRIORITY => selector_from_wire("group.priority_by", &group.priority_by).map(Setting::PriorityBy),
        FAIRNESS => selector_from_wire("group.fair_by", &group.fair_by).map(Setting::FairBy),
        TENANT_LIMIT => count("group.max_in_flight_per_tenant", group.max_in_flight_per_tenant)
            .map(|limit: u32| Setting::MaxInFlightPerTenant((limit > 0).then_some(limit))),
        path if path.starts_with(SETTING_PREFIX) => {
            let name = &path[SETTING_PREFIX.len()..];
            named_setting("group.queue_settings", name, group.queue_settings.get(name).map(String::as_str))
        }
        other => {
            let other: String = other.chars().take(64).collect();
            let why = format!(
                "contains {other:?}, expected only {POLICY}, {FILTER}, {MAX_RATE}, {CANARY}, {PRIORITY}, {FAIRNESS}, {TENANT_LIMIT} and {SETTING_PREFIX}NAME"
            );
            Err(Invalid::new("update_mask", why))
        }
    };
    fields.into_iter().map(change).collect()
}

pub(in crate::grpc) fn named_setting(
    field: &'static str,
    name: &str,
    text: Option<&str>,
) -> Result<Setting, Invalid> {
    match Setting::parse(name, text) {
        Ok(Setting::Filter(text)) => {
            let filter = filter_from_wire(field, text.as_ref().map(filter_to_wire))?;
            Ok(Setting::Filter(filter.map(|filter| filter.as_str().to_owned())))
        }
        result => result.map_err(|error| Invalid::new(field, format!("is invalid: {error}"))),
    }
}

pub(in crate::grpc) fn listed_to_wire(group: ListedQueue) -> v1::Group {
    v1::Group {
        group_id: group.group.to_string(),
        group_type: v1::GroupType::Queue as i32,
        state: state_to_wire(group.state()).into(),
        lag: group.lag.map(|lag| lag as i64),
        member_count: group.workers as i32,
        paused_until: group.paused_until.map(timestamp_to_wire),
        topics: group.topics.iter().map(ToString::to_string).collect(),
        queue_policy: group.policy().as_ref().map(policy_to_wire),
        warnings: group
            .warnings
            .iter()
            .map(|of| v1::group::Warning { topic: of.topic.to_string(), message: of.message.clone() })
            .collect(),
        ..v1::Group::default()
    }
}

pub(in crate::grpc) fn group_to_wire(group: QueueGroup) -> v1::Group {
    v1::Group {
        positions: group.partitions.iter().map(position_to_wire).collect(),
        filter: group.settings.filter.as_ref().map(filter_to_wire),
        max_rate: group.settings.max_rate.map(rate_to_wire),
        canary_percent: group.settings.canary.map(Share::percent),
        priority_by: selector_to_wire(group.settings.priority_by.as_ref()),
        fair_by: selector_to_wire(group.settings.fair_by.as_ref()),
        max_in_flight_per_tenant: group.settings.max_in_flight_per_tenant.unwrap_or(0) as i32,
        queue_settings: group.settings.texts().collect(),
        implicit: group.settings.implicit.is_some(),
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
