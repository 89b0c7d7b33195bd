//! ShareGroupDescribe: returns the members of share groups.

use crate::authorized;
use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::groups::{self, text};
use crate::guard::Kind::{Array, Fixed, Text};
use crate::guard::{Field, field};
use crate::{admin, ids, share};
use flotilla_broker::queue::share::ShareMember;
use flotilla_types::ClusterId;
use kafka_protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};

pub(super) const LAYOUT: &[Field] =
    &[field("group_ids", Array(&Text)), field("include_authorized_operations", Fixed(1))];

/// Kafka's only assignor for share groups.
const ASSIGNOR: &str = "simple";

impl Handler for ShareGroupDescribeRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = ShareGroupDescribeResponse::default().with_throttle_time_ms(call.throttle_ms());
        for (id, _) in admin::unique(&self.group_ids, |id| id.to_string()) {
            let mut group = DescribedGroup::default();
            let result = describe(&call, id).await.map(|described| group = described);
            (group.error_code, group.error_message) = admin::status(&mut call, result);
            if self.include_authorized_operations && group.error_code == 0 {
                group.authorized_operations = authorized::group(&call, id);
            }
            response.groups.push(group.with_group_id(id.clone()));
        }
        call.respond(&response)
    }
}

async fn describe(call: &Call<'_>, id: &str) -> Result<DescribedGroup, Error> {
    let (broker, id) = (&call.service.broker, groups::group_id(id)?);
    let group = broker.describe_share_group(&call.context, &id).await.map_err(|error| {
        let mut error = share::group_error(&error);
        // The broker's message would reveal the name.
        if error.code == Code::TopicAuthorizationFailed {
            error.failure.message = format!("group {id} has a topic that the caller may not describe");
        }
        error
    })?;
    Ok(DescribedGroup::default()
        .with_group_state(text(group.state))
        .with_group_epoch(group.epoch)
        .with_assignment_epoch(group.epoch)
        .with_assignor_name(text(ASSIGNOR))
        .with_members(
            group.members.into_iter().map(|member| describe_member(broker.cluster(), member)).collect(),
        ))
}

fn describe_member(cluster: ClusterId, member: ShareMember) -> Member {
    let assigned = member.assigned.iter().map(|topic| {
        TopicPartitions::default()
            .with_topic_id(ids::topic_uuid(cluster, topic.id))
            .with_topic_name(ids::topic_name(&topic.name))
            .with_partitions((0..topic.partitions as i32).collect())
    });
    Member::default()
        .with_assignment(Assignment::default().with_topic_partitions(assigned.collect()))
        .with_subscribed_topic_names(member.topics.iter().map(ids::topic_name).collect())
        .with_member_id(text(member.id))
        .with_member_epoch(member.epoch)
        .with_client_id(text(member.client_id))
        .with_client_host(text(member.client_host))
}
