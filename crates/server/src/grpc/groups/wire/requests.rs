//! What is asked about groups.

use crate::grpc::{count, filter};
use flotilla_broker::GroupType;
use flotilla_broker::groups::{
    CommitOffsets, DeleteOffsets, FetchOffsets, FilterRequest, Heartbeat, Leave, ListGroups, OffsetCommit,
    Seek, SeekTo, Subscription, UpdateGroup,
};
use flotilla_proto::convert::{self, Invalid, duration_from_wire, timestamp_from_wire};
use flotilla_proto::v1;
use flotilla_proto::v1::heartbeat_request as wire;
use flotilla_proto::v1::seek_group_request::To;
use flotilla_types::name::InvalidName;
use flotilla_types::{GroupId, InstanceId, MemberId, PartitionId, TopicName};
use std::time::Duration;

pub fn group_id(group: &str) -> Result<GroupId, Invalid> {
    named("group_id", GroupId::new(group))
}

pub fn named<T>(field: &'static str, name: Result<T, InvalidName>) -> Result<T, Invalid> {
    name.map_err(|error| Invalid::new(field, error.to_string()))
}

/// Members are what consumer groups have.
fn group_type(number: i32) -> Result<(), Invalid> {
    match v1::GroupType::try_from(number) {
        Ok(v1::GroupType::Unspecified | v1::GroupType::Consumer) => Ok(()),
        Ok(v1::GroupType::Queue) => Err(Invalid::new(
            "group_type",
            "is GROUP_TYPE_QUEUE, which is reserved; queue workers call Queue.Receive or Queue.Pull",
        )),
        Err(_) => Err(Invalid::unknown("group_type", number)),
    }
}

/// The filter that a heartbeat requests, or `None` if the client does not support filters.
pub fn filter_request(wire: &v1::HeartbeatRequest) -> Result<Option<FilterRequest>, flotilla_filter::Error> {
    Ok(match filter::from_wire(wire.filter.clone())?.map(|filter| filter.as_str().to_owned()) {
        None => wire.supports_filter.then_some(FilterRequest::Any),
        Some(text) if wire.restore_filter => Some(FilterRequest::Restore(text)),
        Some(text) => Some(FilterRequest::Require(text)),
    })
}

pub fn heartbeat(
    wire: v1::HeartbeatRequest,
    filter: Option<FilterRequest>,
    peer: &str,
) -> Result<Heartbeat, Invalid> {
    if filter.as_ref().is_some_and(|filter| *filter != FilterRequest::Any) {
        if !wire.supports_filter {
            return Err(Invalid::new("filter", "requires supports_filter"));
        }
        if wire.member_epoch != 0 {
            return Err(Invalid::new("filter", "is only allowed when joining; change it with UpdateGroup"));
        }
    }
    group_type(wire.group_type)?;
    let leave = match wire.leave {
        None => None,
        Some(number) => match wire::Leave::try_from(number) {
            Ok(wire::Leave::Unspecified) => None,
            Ok(wire::Leave::Forever) => Some(Leave::Forever),
            Ok(wire::Leave::Temporarily) => Some(Leave::Temporarily),
            Err(_) => return Err(Invalid::unknown("leave", number)),
        },
    };
    let max_wait = count("max_wait_ms", wire.max_wait_ms)?;
    let instance = wire.instance_id.filter(|id| !id.is_empty());
    Ok(Heartbeat {
        group: group_id(&wire.group_id)?,
        member: named("member_id", MemberId::new(&wire.member_id))?,
        member_epoch: count("member_epoch", wire.member_epoch)?,
        instance: instance.map(|id| named("instance_id", InstanceId::new(&id))).transpose()?,
        subscription: wire.subscription.map(subscription).transpose()?,
        owned: wire.owned.map(owned).transpose()?,
        leave,
        max_wait: Duration::from_millis(max_wait),
        peer: peer.to_owned(),
        call: None,
        unacknowledged: None,
        number: count("heartbeat_number", wire.heartbeat_number)?,
        start_at_end: wire.start_at_end,
        filter,
    })
}

fn subscription(wire: wire::Subscription) -> Result<Subscription, Invalid> {
    let topics = wire.topics.iter().map(|topic| topic_name("subscription.topics", topic));
    Ok(Subscription {
        topics: topics.collect::<Result<_, _>>()?,
        pattern: wire.topic_regex,
        assignor: wire.assignor,
        rack: wire.rack_id,
        rebalance_timeout: wire
            .rebalance_timeout
            .map(|time| duration_from_wire("subscription.rebalance_timeout", time))
            .transpose()?
            .filter(|time| !time.is_zero()),
        client_id: wire.client_id,
    })
}

fn topic_name(field: &'static str, text: &str) -> Result<TopicName, Invalid> {
    named(field, TopicName::new(text))
}

fn owned(wire: v1::TopicPartitions) -> Result<Vec<(TopicName, PartitionId)>, Invalid> {
    let one =
        |p: &v1::TopicPartition| Ok((topic_name("owned", &p.topic)?, convert::partition_id(p.partition)?));
    wire.partitions.iter().map(one).collect()
}

pub fn commit(wire: v1::CommitOffsetsRequest) -> Result<CommitOffsets, Invalid> {
    let member = match wire.member_id.is_empty() {
        true if wire.member_epoch > 0 => return Err(Invalid::missing("member_id")),
        true => None,
        false => Some((
            named("member_id", MemberId::new(&wire.member_id))?,
            count("member_epoch", wire.member_epoch)?,
        )),
    };
    let number = count("commit_number", wire.commit_number)?;
    Ok(CommitOffsets {
        group: group_id(&wire.group_id)?,
        member,
        number,
        transaction: None,
        offsets: wire.offsets.into_iter().map(offset).collect::<Result<_, _>>()?,
    })
}

fn offset(wire: v1::OffsetCommit) -> Result<OffsetCommit, Invalid> {
    Ok(OffsetCommit {
        topic_id: convert::topic_id(wire.topic_id.as_deref())?,
        topic: wire.topic,
        partition: wire.partition,
        offset: wire.committed_offset,
        leader_epoch: wire.committed_leader_epoch,
        metadata: wire.metadata,
    })
}

pub fn fetch(wire: v1::FetchOffsetsRequest) -> Result<FetchOffsets, Invalid> {
    Ok(FetchOffsets {
        group: group_id(&wire.group_id)?,
        partitions: partitions(wire.partitions),
        member_epoch: wire.member_epoch.map(|number| count("member_epoch", number)).transpose()?,
        require_stable: wire.require_stable,
    })
}

fn partitions(wire: Vec<v1::TopicPartition>) -> Vec<(String, i32)> {
    wire.into_iter().map(|p| (p.topic, p.partition)).collect()
}

/// The groups to list, and their types. Clients from before queue groups name no type.
pub fn list(wire: v1::ListGroupsRequest) -> Result<(ListGroups, Vec<GroupType>), Invalid> {
    let known = |number: &i32| match v1::GroupType::try_from(*number) {
        Ok(v1::GroupType::Unspecified | v1::GroupType::Consumer) => Ok(GroupType::Consumer),
        Ok(v1::GroupType::Queue) => Ok(GroupType::Queue),
        Err(_) => Err(Invalid::unknown("group_types", *number)),
    };
    let mut types: Vec<_> = wire.group_types.iter().map(known).collect::<Result<_, _>>()?;
    if types.is_empty() {
        types.push(GroupType::Consumer);
    }
    let page_size = count("page_size", wire.page_size)?;
    Ok((ListGroups { filter: wire.filter, page_size, page_token: wire.page_token }, types))
}

pub fn delete_offsets(wire: &v1::DeleteOffsetsRequest) -> Result<DeleteOffsets, Invalid> {
    let partitions = wire.partitions.iter().map(|partition| convert::partition_id(*partition));
    Ok(DeleteOffsets {
        group: group_id(&wire.group_id)?,
        topic: topic_name("topic", &wire.topic)?,
        partitions: partitions.collect::<Result<_, _>>()?,
    })
}

pub fn seek(wire: v1::SeekGroupRequest) -> Result<Seek, Invalid> {
    let to = match wire.to {
        None => return Err(Invalid::missing("to")),
        Some(To::Earliest(true)) => SeekTo::Earliest,
        Some(To::Latest(true)) => SeekTo::Latest,
        Some(To::Earliest(false) | To::Latest(false)) => {
            return Err(Invalid::new("to", "is false, expected true or another position"));
        }
        Some(To::Time(time)) => SeekTo::Time(timestamp_from_wire("time", time)?),
        Some(To::ShiftBy(records)) => SeekTo::ShiftBy(records),
        Some(To::LikeGroup(group)) => SeekTo::LikeGroup(named("like_group", GroupId::new(&group))?),
        Some(To::Offsets(list)) => {
            SeekTo::Offsets(list.offsets.into_iter().map(offset).collect::<Result<_, _>>()?)
        }
    };
    Ok(Seek {
        group: group_id(&wire.group_id)?,
        partitions: partitions(wire.partitions),
        to,
        validate_only: wire.validate_only,
    })
}

/// Whether an update's mask contains only the filter.
pub fn sets_filter(wire: &v1::UpdateGroupRequest) -> bool {
    wire.update_mask.as_ref().is_some_and(|mask| mask.paths == ["filter"])
}

/// The group, its new filter, and whether to create a missing consumer group.
pub fn filter_update(wire: v1::UpdateGroupRequest) -> Result<(GroupId, Option<v1::Filter>, bool), Invalid> {
    let group = wire.group.ok_or_else(|| Invalid::missing("group"))?;
    let group_type = v1::GroupType::try_from(group.group_type)
        .map_err(|_| Invalid::unknown("group.group_type", group.group_type))?;
    let id = named("group.group_id", GroupId::new(&group.group_id))?;
    Ok((id, group.filter, group_type == v1::GroupType::Consumer))
}

pub fn update(wire: v1::UpdateGroupRequest) -> Result<UpdateGroup, Invalid> {
    let group = wire.group.ok_or_else(|| Invalid::missing("group"))?;
    if group.group_type != v1::GroupType::Queue as i32 {
        group_type(group.group_type)?;
    }
    Ok(UpdateGroup {
        group: named("group.group_id", GroupId::new(&group.group_id))?,
        fields: convert::admin::mask_from_wire(wire.update_mask)?,
        paused_until: group
            .paused_until
            .map(|time| timestamp_from_wire("group.paused_until", time))
            .transpose()?,
    })
}
