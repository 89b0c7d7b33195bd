//! OffsetForLeaderEpoch: lets a consumer validate its position after a leader change (KIP-320).

use crate::call::{Call, Handler, Reply};
use crate::errors::{Error, Scope};
use crate::guard::Kind::{Fixed, Structs, Text};
use crate::guard::{Field, field};
use crate::ids;
use flotilla_broker::fetch::Isolation;
use flotilla_broker::fetch::kafka_offsets::{Position, Query};
use flotilla_broker::offsets::Found;
use flotilla_types::Term;
use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

pub(super) const LAYOUT: &[Field] =
    &[field("replica_id", Fixed(4)).since(3), field("topics", Structs(TOPIC))];
const TOPIC: &[Field] = &[field("topic", Text), field("partitions", Structs(PARTITION))];
const PARTITION: &[Field] =
    &[field("partition", Fixed(4)), field("current_leader_epoch", Fixed(4)), field("leader_epoch", Fixed(4))];

impl Handler for OffsetForLeaderEpochRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let (mut queries, mut checks) = (Vec::new(), Vec::new());
        for topic in &self.topics {
            for partition in &topic.partitions {
                checks.push(query(&topic.topic, partition).map(|query| queries.push(query)));
            }
        }
        let found =
            call.service.broker.list_kafka_offsets(&call.context, queries, Isolation::ReadUncommitted).await;
        let mut results = Scope::Read.merge(checks, found, |found| found.error.take()).into_iter();
        let mut response = OffsetForLeaderEpochResponse::default().with_throttle_time_ms(call.throttle_ms());
        for topic in &self.topics {
            let partitions = topic.partitions.iter().zip(&mut results).map(|(partition, result)| {
                let end = EpochEndOffset::default().with_partition(partition.partition);
                match result {
                    Ok(Found { offset: Some(offset), leader_epoch, .. }) => {
                        end.with_end_offset(offset.get() as i64).with_leader_epoch(ids::epoch(leader_epoch))
                    }
                    Ok(_) => end,
                    Err(error) => end.with_error_code(call.report(error)),
                }
            });
            response.topics.push(
                OffsetForLeaderTopicResult::default()
                    .with_topic(topic.topic.clone())
                    .with_partitions(partitions.collect()),
            );
        }
        call.respond(&response)
    }
}

fn query(topic: &str, partition: &OffsetForLeaderPartition) -> Result<Query, Error> {
    Ok(Query {
        topic: ids::topic(topic)?,
        partition: ids::partition(partition.partition)?,
        leader_epoch: ids::term(partition.current_leader_epoch),
        // An absent epoch has no end, like a future one.
        position: Position::EndOfEpoch(ids::term(partition.leader_epoch).unwrap_or(Term(u64::MAX))),
    })
}
