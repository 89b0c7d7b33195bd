//! DescribeProducers: returns the producer state of this node's replicas.

use crate::call::{Call, Handler, Reply};
use crate::errors::{self, Code, Error, Scope};
use crate::guard::Kind::{Array, Fixed, Structs, Text};
use crate::guard::{Field, field};
use crate::{groups, ids};
use flotilla_broker::transactions::kafka::ActiveProducer;
use kafka_protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use kafka_protocol::messages::{DescribeProducersRequest, DescribeProducersResponse, ProducerId};
use std::collections::HashSet;

pub(super) const LAYOUT: &[Field] = &[field("topics", Structs(TOPIC))];
const TOPIC: &[Field] = &[field("name", Text), field("partition_indexes", Array(&Fixed(4)))];

impl Handler for DescribeProducersRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = DescribeProducersResponse::default().with_throttle_time_ms(call.throttle_ms());
        // Repetitions would multiply the size of the response.
        let mut seen = HashSet::new();
        for topic in self.topics {
            let name = groups::topic_name(&topic.name);
            let mut described = TopicResponse::default().with_name(topic.name);
            for index in topic.partition_indexes {
                if !seen.insert((name.clone(), index)) {
                    continue;
                }
                let partition = PartitionResponse::default().with_partition_index(index);
                described.partitions.push(match producers(&call, &name, index).await {
                    Ok(producers) => {
                        partition.with_active_producers(producers.iter().map(describe).collect())
                    }
                    Err(error) => partition
                        .with_error_message(Some(errors::message(&error.failure)))
                        .with_error_code(call.report(error)),
                });
            }
            response.topics.push(described);
        }
        call.respond(&response)
    }
}

async fn producers(call: &Call<'_>, topic: &str, index: i32) -> Result<Vec<ActiveProducer>, Error> {
    let topic = ids::topic(topic).map_err(|error| Error { code: Code::InvalidTopicException, ..error })?;
    let found =
        call.service.broker.describe_kafka_producers(&call.context, &topic, ids::partition(index)?).await;
    found.map_err(|failure| Scope::Read.failure(failure))
}

fn describe(producer: &ActiveProducer) -> ProducerState {
    ProducerState::default()
        .with_producer_id(ProducerId(producer.id.get() as i64))
        .with_producer_epoch(i32::from(producer.epoch))
        .with_last_sequence(producer.last_sequence.unwrap_or(-1))
        .with_last_timestamp(producer.last_timestamp)
        .with_coordinator_epoch(-1)
        .with_current_txn_start_offset(producer.transaction_start.map_or(-1, |offset| offset.get() as i64))
}
