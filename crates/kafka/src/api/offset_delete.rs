//! OffsetDelete: deletes a group's offsets of topics that it does not subscribe to.

use crate::call::{Call, Handler, Reply};
use crate::errors::Error;
use crate::groups::{self, ItemResults};
use crate::guard::Kind::{Fixed, Structs, Text};
use crate::guard::{Field, field};
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};

pub(super) const LAYOUT: &[Field] = &[field("group_id", Text), field("topics", Structs(TOPIC))];
const TOPIC: &[Field] = &[field("name", Text), field("partitions", Structs(PARTITION))];
const PARTITION: &[Field] = &[field("partition_index", Fixed(4))];

impl Handler for OffsetDeleteRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = OffsetDeleteResponse::default().with_throttle_time_ms(call.throttle_ms());
        match delete(&call, &self).await {
            Ok(results) => {
                let mut results = results.into_iter();
                for topic in self.topics {
                    let partitions = topic.partitions.iter().zip(&mut results).map(|(partition, result)| {
                        OffsetDeleteResponsePartition::default()
                            .with_partition_index(partition.partition_index)
                            .with_error_code(groups::code(&mut call, result))
                    });
                    response.topics.push(
                        OffsetDeleteResponseTopic::default()
                            .with_name(topic.name)
                            .with_partitions(partitions.collect()),
                    );
                }
            }
            Err(error) => response.error_code = call.report(error),
        }
        call.respond(&response)
    }
}

async fn delete(call: &Call<'_>, request: &OffsetDeleteRequest) -> Result<ItemResults, Error> {
    let group = groups::group_id(&request.group_id)?;
    let mut partitions = Vec::new();
    for topic in &request.topics {
        let name = groups::topic_name(&topic.name);
        partitions.extend(topic.partitions.iter().map(|partition| (name.clone(), partition.partition_index)));
    }
    Ok(call.service.broker.delete_kafka_offsets(&call.context, &group, partitions).await?)
}
