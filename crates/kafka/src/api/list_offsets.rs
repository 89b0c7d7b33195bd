//! ListOffsets: the start or end of partitions, or their offsets at a timestamp.

use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error, Scope};
use crate::guard::Kind::{Fixed, Structs, Text};
use crate::guard::{Field, field};
use crate::ids;
use flotilla_broker::fetch::kafka_offsets::{Position, Query};
use flotilla_broker::offsets::Found;
use flotilla_types::TopicName;
use kafka_protocol::messages::list_offsets_request::ListOffsetsPartition;
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use std::collections::HashSet;

pub(super) const LAYOUT: &[Field] = &[
    field("replica_id", Fixed(4)),
    field("isolation_level", Fixed(1)).since(2),
    field("topics", Structs(TOPIC)),
];
const TOPIC: &[Field] = &[field("name", Text), field("partitions", Structs(PARTITION))];
const PARTITION: &[Field] = &[
    field("partition_index", Fixed(4)),
    field("current_leader_epoch", Fixed(4)).since(4),
    field("timestamp", Fixed(8)),
];

impl Handler for ListOffsetsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut results = look_up(&call, &self).await.into_iter();
        let mut response = ListOffsetsResponse::default().with_throttle_time_ms(call.throttle_ms());
        for topic in &self.topics {
            let partitions = topic.partitions.iter().zip(&mut results).map(|(partition, result)| {
                let listed =
                    ListOffsetsPartitionResponse::default().with_partition_index(partition.partition_index);
                match result {
                    Ok(Found { offset: Some(offset), timestamp, leader_epoch, .. }) => listed
                        .with_offset(offset.get() as i64)
                        .with_timestamp(timestamp.unwrap_or(-1))
                        .with_leader_epoch(if call.version >= 4 { ids::epoch(leader_epoch) } else { -1 }),
                    Ok(_) => listed,
                    Err(error) => listed.with_error_code(call.report(error)),
                }
            });
            response.topics.push(
                ListOffsetsTopicResponse::default()
                    .with_name(topic.name.clone())
                    .with_partitions(partitions.collect()),
            );
        }
        call.respond(&response)
    }
}

/// Returns one result per partition, in request order.
async fn look_up(call: &Call<'_>, request: &ListOffsetsRequest) -> Vec<Result<Found, Error>> {
    let isolation = ids::isolation(request.isolation_level);
    let (mut queries, mut checks, mut seen) = (Vec::new(), Vec::new(), HashSet::new());
    for topic in &request.topics {
        let name = isolation.clone().and(ids::topic(&topic.name));
        for partition in &topic.partitions {
            checks.push(name.clone().and_then(|name| {
                if !seen.insert((name.clone(), partition.partition_index)) {
                    let message = format!("partition {name}/{} is listed twice", partition.partition_index);
                    return Err(Error::new(Code::InvalidRequest, message));
                }
                query(name, partition, call.version).map(|query| queries.push(query))
            }));
        }
    }
    let isolation = isolation.unwrap_or_default();
    let found = call.service.broker.list_kafka_offsets(&call.context, queries, isolation).await;
    Scope::Read.merge(checks, found, |found| found.error.take())
}

fn query(topic: TopicName, partition: &ListOffsetsPartition, version: i16) -> Result<Query, Error> {
    let position = match partition.timestamp {
        timestamp @ 0.. => Position::Timestamp(timestamp),
        -1 => Position::Latest,
        -2 => Position::Earliest,
        -3 if version >= 7 => Position::MaxTimestamp,
        other => {
            let message = format!("timestamp {other} is not supported in version {version} of ListOffsets");
            return Err(Error::new(Code::UnsupportedVersion, message));
        }
    };
    let leader_epoch = ids::term(partition.current_leader_epoch);
    Ok(Query { topic, partition: ids::partition(partition.partition_index)?, leader_epoch, position })
}
