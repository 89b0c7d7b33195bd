//! AlterShareGroupOffsets: moves a share group without workers, like `flotilla group seek`.

use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error, Scope};
use crate::guard::Kind::{Fixed, Structs, Text};
use crate::guard::{Field, field};
use crate::{admin, groups, ids, share};
use flotilla_broker::groups::OffsetCommit;
use flotilla_types::{Permission, Resource, TopicId};
use kafka_protocol::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestPartition as RequestedPartition;
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as PartitionResult,
    AlterShareGroupOffsetsResponseTopic as TopicResult,
};
use kafka_protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};
use std::collections::BTreeMap;

pub(super) const LAYOUT: &[Field] = &[field("group_id", Text), field("topics", Structs(TOPIC))];
const TOPIC: &[Field] = &[field("topic_name", Text), field("partitions", Structs(PARTITION))];
const PARTITION: &[Field] = &[field("partition_index", Fixed(4)), field("start_offset", Fixed(8))];

impl Handler for AlterShareGroupOffsetsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response =
            AlterShareGroupOffsetsResponse::default().with_throttle_time_ms(call.throttle_ms());
        match alter(&call, &self).await {
            Ok(failures) => {
                for topic in &self.topics {
                    let mut altered = TopicResult::default().with_topic_name(topic.topic_name.clone());
                    for partition in &topic.partitions {
                        let index = partition.partition_index;
                        let checked = check(&call, &topic.topic_name, partition).and_then(|id| {
                            altered.topic_id = ids::topic_uuid(call.service.broker.cluster(), id);
                            failures.get(&(topic.topic_name.to_string(), index)).cloned().map_or(Ok(()), Err)
                        });
                        let mut result = PartitionResult::default().with_partition_index(index);
                        (result.error_code, result.error_message) = admin::status(&mut call, checked);
                        altered.partitions.push(result);
                    }
                    response.responses.push(altered);
                }
            }
            Err(error) => {
                (response.error_code, response.error_message) = admin::status(&mut call, Err(error));
            }
        }
        call.respond(&response)
    }
}

/// Moves the partitions that pass the check. Returns the errors of those that could not be moved.
async fn alter(
    call: &Call<'_>,
    request: &AlterShareGroupOffsetsRequest,
) -> Result<BTreeMap<(String, i32), Error>, Error> {
    let (id, mut offsets) = (groups::group_id(&request.group_id)?, Vec::new());
    let mut checks = admin::TopicChecks::new("seek_group");
    for topic in &request.topics {
        let Ok(name) = ids::topic(&topic.topic_name) else { continue };
        if checks.authorize(call, Permission::Read, &name).is_err() {
            continue;
        }
        let valid =
            topic.partitions.iter().filter(|partition| check(call, &topic.topic_name, partition).is_ok());
        offsets.extend(valid.map(|partition| OffsetCommit {
            topic: topic.topic_name.to_string(),
            partition: partition.partition_index,
            offset: partition.start_offset,
            leader_epoch: None,
            metadata: String::new(),
            topic_id: None,
        }));
    }
    let seeked = call.service.broker.alter_share_offsets(&call.context, &id, offsets).await;
    let errors = seeked.map_err(|error| share::group_error(&error))?.errors.into_iter();
    Ok(errors.map(|failed| ((failed.topic, failed.partition), Scope::Read.failure(failed.failure))).collect())
}

fn check(call: &Call<'_>, topic: &str, partition: &RequestedPartition) -> Result<TopicId, Error> {
    let (broker, name) = (&call.service.broker, ids::topic(topic)?);
    broker
        .authorize(&call.context, Permission::Read, Resource::topic(topic))
        .map_err(|denied| Scope::Read.error(&denied))?;
    let routes = broker.routes();
    let (route, _) = routes
        .find(&name, ids::partition(partition.partition_index)?, None)
        .map_err(|error| Scope::Read.error(&error))?;
    if partition.start_offset < 0 {
        return Err(Error::new(
            Code::InvalidRequest,
            format!("the start offset is {}, expected at least 0", partition.start_offset),
        ));
    }
    Ok(route.id)
}
