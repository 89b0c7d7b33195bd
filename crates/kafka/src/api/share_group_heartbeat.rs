//! ShareGroupHeartbeat: joins, renews or leaves a share group (KIP-932).

use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::guard::Kind::{Array, Fixed, Text};
use crate::guard::{Field, field};
use crate::{admin, groups, ids, share};
use flotilla_broker::queue::share::{HeartbeatError, ShareHeartbeat};
use flotilla_types::TopicName;
use kafka_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

pub(super) const LAYOUT: &[Field] = &[
    field("group_id", Text),
    field("member_id", Text),
    field("member_epoch", Fixed(4)),
    field("rack_id", Text),
    field("subscribed_topic_names", Array(&Text)),
];

impl Handler for ShareGroupHeartbeatRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let response = heartbeat(&call, &self).await.unwrap_or_else(|error| {
            let mut response = ShareGroupHeartbeatResponse::default();
            (response.error_code, response.error_message) = admin::status(&mut call, Err(error));
            response
        });
        let response = response.with_throttle_time_ms(call.throttle_ms());
        call.respond(&response)
    }
}

async fn heartbeat(
    call: &Call<'_>,
    request: &ShareGroupHeartbeatRequest,
) -> Result<ShareGroupHeartbeatResponse, Error> {
    // A topic with an invalid name cannot exist. Metadata reports the name to the client.
    let names = request.subscribed_topic_names.as_ref();
    let heartbeat = ShareHeartbeat {
        group: groups::group_id(&request.group_id)
            .map_err(|error| error.replace(Code::InvalidGroupId, Code::InvalidRequest))?,
        member: share::member_id(&request.member_id)?,
        epoch: request.member_epoch,
        client_id: str::to_owned(call.client_id),
        topics: names
            .map(|names| names.iter().filter_map(|name| TopicName::new(name.as_str()).ok()).collect()),
    };
    let broker = &call.service.broker;
    let response = broker.share_heartbeat(&call.context, heartbeat).await.map_err(heartbeat_error)?;
    let assignment = response.assignment.map(|topics| {
        let topics = topics.into_iter().map(|topic| {
            TopicPartitions::default()
                .with_topic_id(ids::topic_uuid(broker.cluster(), topic.id))
                .with_partitions((0..topic.partitions as i32).collect())
        });
        Assignment::default().with_topic_partitions(topics.collect())
    });
    Ok(ShareGroupHeartbeatResponse::default()
        .with_member_id(Some(request.member_id.clone()))
        .with_member_epoch(response.epoch)
        .with_heartbeat_interval_ms(response.interval.as_millis() as i32)
        .with_assignment(assignment))
}

fn heartbeat_error(error: HeartbeatError) -> Error {
    let code = match &error {
        HeartbeatError::UnknownMember => Code::UnknownMemberId,
        HeartbeatError::FencedEpoch => Code::FencedMemberEpoch,
        HeartbeatError::Full | HeartbeatError::Reserved(_) => Code::GroupMaxSizeReached,
        // The topic was deleted during the request. Clients do not expect its code here.
        HeartbeatError::Queue(error) => {
            return share::group_error(error)
                .replace(Code::UnknownTopicOrPartition, Code::CoordinatorNotAvailable);
        }
    };
    Error::new(code, error.to_string())
}
