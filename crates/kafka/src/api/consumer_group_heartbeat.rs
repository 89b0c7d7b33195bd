//! ConsumerGroupHeartbeat: joins, renews or leaves a group with server-side assignment (KIP-848).

use crate::call::{Call, Handler, Reply};
use crate::errors::{self, Code, Error};
use crate::groups::{self, text};
use crate::guard::Kind::{Array, Fixed, Structs, Text};
use crate::guard::{Field, field};
use crate::ids;
use flotilla_broker::groups::kafka::{Heartbeat, Intent, Partitions};
use flotilla_broker::groups::{Leave, classic};
use flotilla_types::{ClusterId, GroupEpoch, MemberId, Reason, TopicName};
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions as OwnedTopic;
use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

pub(super) const LAYOUT: &[Field] = &[
    field("group_id", Text),
    field("member_id", Text),
    field("member_epoch", Fixed(4)),
    field("instance_id", Text),
    field("rack_id", Text),
    field("rebalance_timeout_ms", Fixed(4)),
    field("subscribed_topic_names", Array(&Text)),
    field("subscribed_topic_regex", Text).since(1),
    field("server_assignor", Text),
    field("topic_partitions", Structs(TOPIC)),
];
const TOPIC: &[Field] = &[field("topic_id", Fixed(16)), field("partitions", Array(&Fixed(4)))];

/// The member epoch of a static member that leaves temporarily.
pub(super) const AWAY_EPOCH: i32 = -2;

impl Handler for ConsumerGroupHeartbeatRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let response = match heartbeat(&call, &self).await {
            Ok(response) => response,
            Err(error) => ConsumerGroupHeartbeatResponse::default()
                .with_error_message(Some(errors::message(&error.failure)))
                .with_error_code(call.report(error)),
        };
        let response = response.with_throttle_time_ms(call.throttle_ms());
        call.respond(&response)
    }
}

async fn heartbeat(
    call: &Call<'_>,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<ConsumerGroupHeartbeatResponse, Error> {
    let (broker, converted) = (&call.service.broker, convert(call, request)?);
    let response = broker.kafka_heartbeat(&call.context, converted).await.map_err(heartbeat_error)?;
    Ok(ConsumerGroupHeartbeatResponse::default()
        .with_member_id(Some(text(response.member)))
        .with_member_epoch(response.epoch.map_or(Ok(request.member_epoch), ids::group_epoch)?)
        .with_heartbeat_interval_ms(response.interval.as_millis() as i32)
        .with_assignment(response.assignment.map(|topics| assignment(broker.cluster(), topics))))
}

fn convert(call: &Call<'_>, request: &ConsumerGroupHeartbeatRequest) -> Result<Heartbeat, Error> {
    let group = groups::group_id(&request.group_id)
        .map_err(|error| error.replace(Code::InvalidGroupId, Code::InvalidRequest))?;
    // librdkafka can omit unchanged fields when it joins again. Kafka's INVALID_REQUEST is fatal for it,
    // whereas this code causes a full request. Accepting the join would lose the instance id.
    if request.member_epoch == 0 && request.rebalance_timeout_ms < 0 && request.topic_partitions.is_none() {
        return Err(Error::new(
            Code::UnknownMemberId,
            "joining a group requires a heartbeat with all fields",
        ));
    }
    let intent = intent(request).map_err(|message| Error::new(Code::InvalidRequest, message))?;
    // From version 1, the client generates its id (KIP-1082).
    let has_id = call.version >= 1 || intent != Intent::Join || !request.member_id.is_empty();
    let member = has_id.then(|| MemberId::new(&request.member_id)).transpose();
    // A topic with an invalid name cannot exist. Metadata reports the name to the client.
    let topics = request
        .subscribed_topic_names
        .as_ref()
        .map(|names| names.iter().filter_map(|name| TopicName::new(name.as_str()).ok()).collect());
    Ok(Heartbeat {
        group,
        member: member.map_err(|error| Error::new(Code::InvalidRequest, format!("member id: {error}")))?,
        intent,
        instance: groups::instance_id(request.instance_id.as_deref())?,
        client_id: str::to_owned(call.client_id),
        rack: request.rack_id.as_deref().map(str::to_owned),
        rebalance_timeout: (request.rebalance_timeout_ms >= 0)
            .then(|| ids::millis(request.rebalance_timeout_ms)),
        topics,
        pattern: request.subscribed_topic_regex.as_deref().map(str::to_owned),
        assignor: request.server_assignor.as_deref().map(str::to_owned),
        owned: request.topic_partitions.as_deref().map(|topics| owned(call.service.broker.cluster(), topics)),
    })
}

fn intent(request: &ConsumerGroupHeartbeatRequest) -> Result<Intent, String> {
    let missing = match request.member_epoch {
        epoch @ 1.. => return Ok(Intent::Renew(GroupEpoch(epoch as u64))),
        -1 => return Ok(Intent::Leave(Leave::Forever)),
        // Kafka requires the instance id here, but older versions of franz-go omit it.
        AWAY_EPOCH => return Ok(Intent::Leave(Leave::Temporarily)),
        0 if request.rebalance_timeout_ms < 0 => "a rebalance timeout",
        0 if request.topic_partitions.as_ref().is_none_or(|topics| !topics.is_empty()) => {
            "an empty list of owned partitions"
        }
        0 if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() => {
            "a list of topics or a regular expression"
        }
        0 => return Ok(Intent::Join),
        epoch => return Err(format!("member epoch is {epoch}, expected at least {AWAY_EPOCH}")),
    };
    Err(format!("joining a group requires {missing}"))
}

/// Ignores partitions that cannot exist.
fn owned(cluster: ClusterId, topics: &[OwnedTopic]) -> Partitions {
    let mut owned = Partitions::new();
    for topic in topics {
        if let Some(id) = ids::topic_id(cluster, topic.topic_id) {
            owned
                .entry(id)
                .or_default()
                .extend(topic.partitions.iter().filter_map(|index| ids::partition(*index).ok()));
        }
    }
    owned
}

fn assignment(cluster: ClusterId, topics: Partitions) -> Assignment {
    let topics = topics.into_iter().map(|(id, partitions)| {
        TopicPartitions::default()
            .with_topic_id(ids::topic_uuid(cluster, id))
            .with_partitions(partitions.into_iter().map(|partition| partition.get() as i32).collect())
    });
    Assignment::default().with_topic_partitions(topics.collect())
}

/// Adds the codes of the errors that Kafka members share with gRPC members.
fn heartbeat_error(error: classic::Error) -> Error {
    let classic::Error::Other(failure) = &error else { return error.into() };
    let is_about_regex =
        failure.metadata.iter().any(|(key, value)| *key == "field" && value == "subscription.topic_regex");
    let code = match failure.reason {
        Reason::UnknownMemberId => Code::UnknownMemberId,
        Reason::FencedMemberEpoch => Code::FencedMemberEpoch,
        Reason::UnreleasedInstanceId => Code::UnreleasedInstanceId,
        Reason::UnsupportedAssignor => Code::UnsupportedAssignor,
        Reason::GroupMaxSizeReached => Code::GroupMaxSizeReached,
        Reason::GroupTypeMismatch => Code::GroupIdNotFound,
        Reason::InvalidArgument if is_about_regex => Code::InvalidRegularExpression,
        _ => return error.into(),
    };
    Error { code, ..Error::from(error) }
}
