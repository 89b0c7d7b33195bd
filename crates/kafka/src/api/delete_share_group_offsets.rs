//! DeleteShareGroupOffsets: detaches a share group without workers from topics.

use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::guard::Kind::{Structs, Text};
use crate::guard::{Field, field};
use crate::{admin, groups, ids, share};
use flotilla_broker::groups::DeleteOffsets;
use flotilla_types::{Failure, GroupId, Permission, Reason, Resource};
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as TopicResult;
use kafka_protocol::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};
use uuid::Uuid;

pub(super) const LAYOUT: &[Field] = &[field("group_id", Text), field("topics", Structs(TOPIC))];
const TOPIC: &[Field] = &[field("topic_name", Text)];

impl Handler for DeleteShareGroupOffsetsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response =
            DeleteShareGroupOffsetsResponse::default().with_throttle_time_ms(call.throttle_ms());
        match check_group(&call, &self.group_id).await {
            Ok(group) => {
                let mut checks = admin::TopicChecks::new("delete_offsets");
                for (topic, _) in admin::unique(&self.topics, |topic| topic.topic_name.to_string()) {
                    let mut deleted = TopicResult::default().with_topic_name(topic.topic_name.clone());
                    let result = delete(&call, &mut checks, &group, &topic.topic_name)
                        .await
                        .map(|id| deleted.topic_id = id);
                    (deleted.error_code, deleted.error_message) = admin::status(&mut call, result);
                    response.responses.push(deleted);
                }
            }
            Err(error) => {
                (response.error_code, response.error_message) = admin::status(&mut call, Err(error));
            }
        }
        call.respond(&response)
    }
}

async fn check_group(call: &Call<'_>, id: &str) -> Result<GroupId, Error> {
    let (broker, context, group) = (&call.service.broker, &call.context, groups::group_id(id)?);
    broker
        .authorize_change(context, "delete_offsets", Permission::Delete, Resource::group(id))
        .map_err(|denied| share::group_error(&denied))?;
    // The offsets of a consumer group must not be deleted.
    if !broker.check_share_group_empty(context, &group).await.map_err(|error| share::group_error(&error))? {
        let failure = Failure::new(Reason::NotFound, format!("share group {group} does not exist"));
        return Err(Error { code: Code::GroupIdNotFound, failure: Box::new(failure) });
    }
    Ok(group)
}

/// Returns the topic's id.
async fn delete(
    call: &Call<'_>,
    checks: &mut admin::TopicChecks,
    group: &GroupId,
    topic: &str,
) -> Result<Uuid, Error> {
    let broker = &call.service.broker;
    let delete = DeleteOffsets { group: group.clone(), topic: ids::topic(topic)?, partitions: Vec::new() };
    let resource = Resource::topic(topic);
    let permission = broker.native_or_kafka(&call.context, Permission::Describe, Permission::Read, resource);
    checks.authorize(call, permission, &delete.topic).map_err(|denied| share::group_error(&denied))?;
    broker.delete_offsets(&call.context, delete).await.map_err(|error| share::group_error(&error))?;
    Ok(broker
        .routes()
        .topics
        .get(topic)
        .map_or(Uuid::nil(), |route| ids::topic_uuid(broker.cluster(), route.id)))
}
