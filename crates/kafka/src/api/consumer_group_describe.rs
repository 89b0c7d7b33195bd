//! ConsumerGroupDescribe: returns the members and assignments of groups with server-side assignment (KIP-848).

use super::consumer_group_heartbeat::AWAY_EPOCH;
use crate::authorized;
use crate::call::{Call, Handler, Reply};
use crate::errors::{self, Error};
use crate::groups::{self, text};
use crate::guard::Kind::{Array, Fixed, Text};
use crate::guard::{Field, field};
use crate::ids;
use flotilla_broker::groups::kafka;
use flotilla_types::ClusterId;
use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, TopicName};
use std::collections::HashSet;

pub(super) const LAYOUT: &[Field] =
    &[field("group_ids", Array(&Text)), field("include_authorized_operations", Fixed(1))];

/// The types of members, by their protocol.
const CLASSIC_MEMBER: i8 = 0;
const CONSUMER_MEMBER: i8 = 1;

impl Handler for ConsumerGroupDescribeRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = ConsumerGroupDescribeResponse::default().with_throttle_time_ms(call.throttle_ms());
        let mut seen = HashSet::new();
        let mut distinct = self.group_ids.clone();
        // Repetitions would multiply the size of the response.
        distinct.retain(|id| seen.insert(id.to_string()));
        for id in distinct {
            let mut group = match describe(&call, &id).await {
                Ok(group) => group,
                Err(error) => DescribedGroup::default()
                    .with_error_message(Some(errors::message(&error.failure)))
                    .with_error_code(call.report(error)),
            };
            if self.include_authorized_operations && group.error_code == 0 {
                group.authorized_operations = authorized::group(&call, &id);
            }
            response.groups.push(group.with_group_id(id));
        }
        call.respond(&response)
    }
}

async fn describe(call: &Call<'_>, id: &str) -> Result<DescribedGroup, Error> {
    let (broker, id) = (&call.service.broker, groups::group_id(id)?);
    let group = broker.describe_kafka_consumers(&call.context, &id).await?;
    let epoch = ids::group_epoch(group.epoch)?;
    let members = group.members.into_iter().map(|member| describe_member(broker.cluster(), member));
    Ok(DescribedGroup::default()
        .with_group_state(text(group.state))
        .with_group_epoch(epoch)
        .with_assignment_epoch(epoch)
        .with_assignor_name(text(group.assignor))
        .with_members(members.collect::<Result<_, Error>>()?))
}

fn describe_member(cluster: ClusterId, member: kafka::DescribedMember) -> Result<Member, Error> {
    Ok(Member::default()
        .with_member_id(text(member.id))
        .with_instance_id(member.instance.map(text))
        .with_rack_id(member.rack.map(text))
        .with_member_epoch(member.epoch.map_or(Ok(AWAY_EPOCH), ids::group_epoch)?)
        .with_client_id(text(member.client_id))
        .with_client_host(text(member.client_host))
        .with_subscribed_topic_names(
            member.topics.iter().map(|name| TopicName(text(name.as_str()))).collect(),
        )
        .with_subscribed_topic_regex(member.pattern.map(text))
        .with_assignment(assignment(cluster, &member.assigned))
        .with_target_assignment(assignment(cluster, &member.target))
        .with_member_type(if member.is_classic { CLASSIC_MEMBER } else { CONSUMER_MEMBER }))
}

fn assignment(cluster: ClusterId, topics: &[kafka::TopicPartitions]) -> Assignment {
    let topics = topics.iter().map(|topic| {
        TopicPartitions::default()
            .with_topic_id(ids::topic_uuid(cluster, topic.id))
            .with_topic_name(TopicName(text(topic.name.as_str())))
            .with_partitions(topic.partitions.iter().map(|partition| partition.get() as i32).collect())
    });
    Assignment::default().with_topic_partitions(topics.collect())
}
