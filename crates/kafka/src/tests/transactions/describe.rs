//! The APIs that describe transactions and producers.

use super::{ID, Producer, TIMEOUT_MS, add_codes, start};
use crate::groups::text;
use crate::tests::{TOPIC, name};
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::{DescribeProducersRequest, ListTransactionsRequest};
use std::time::Duration;

pub(super) fn producers(topic: &'static str, partitions: &[i32]) -> DescribeProducersRequest {
    let topic = TopicRequest::default().with_name(name(topic)).with_partition_indexes(partitions.to_vec());
    DescribeProducersRequest::default().with_topics(vec![topic])
}

#[tokio::test(start_paused = true)]
async fn a_transaction_is_described_with_the_epoch_that_its_producer_knows() {
    let (_node, mut client, first) = start().await;
    assert_eq!(first.await_state(&mut client, "Empty").await.transaction_start_time_ms, -1);
    let producer = first.init(&mut client, TIMEOUT_MS).await;
    for sequence in 0..2_i32 {
        producer.write(&mut client, sequence, "a").await;
        assert_eq!(add_codes(&mut client, 3, &producer.partitions(&[2])).await, [0]);
        let open = producer.await_state(&mut client, "Ongoing").await;
        assert_eq!(
            (open.producer_id, open.producer_epoch, open.transaction_timeout_ms),
            (producer.id, 1, TIMEOUT_MS)
        );
        assert_eq!((open.topics[0].topic.as_str(), &open.topics[0].partitions), (TOPIC, &vec![0, 2]));
        for start_offset in [i64::from(sequence), -1] {
            let response = client.call(0, &producers(TOPIC, &[0])).await;
            let state = &response.topics[0].partitions[0].active_producers[0];
            assert_eq!(
                (
                    state.producer_id,
                    state.producer_epoch,
                    state.last_sequence,
                    state.current_txn_start_offset
                ),
                (producer.id, 1, sequence, start_offset)
            );
            producer.complete(&mut client, true).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn unknown_names_are_reported_once() {
    let (_node, mut client, _) = start().await;
    let states = client.call(0, &Producer::new("missing").describe()).await.transaction_states;
    assert_eq!((states.len(), states[0].error_code), (1, 105));
    for (topic, expected) in [(TOPIC, [0, 3]), ("missing", [3, 3]), ("a/b", [17, 17])] {
        let partitions = client.call(0, &producers(topic, &[0, 9, 0])).await.topics.remove(0).partitions;
        assert_eq!(partitions.iter().map(|partition| partition.error_code).collect::<Vec<_>>(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_listing_applies_all_filters() {
    let (_node, mut client, open) = start().await;
    let idle = Producer::new("idle").init(&mut client, TIMEOUT_MS).await;
    open.write(&mut client, 0, "a").await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    let all = ListTransactionsRequest::default;
    let in_state = |state: &str| all().with_state_filters(vec![text(state)]);
    for (request, expected, unknown_states) in [
        (all(), vec![ID, "idle"], 0),
        (in_state("Ongoing"), vec![ID], 0),
        (in_state("Dead"), vec![], 0),
        (in_state("Open"), vec![], 1),
        (all().with_producer_id_filters(vec![idle.id]), vec!["idle"], 0),
        (in_state("Ongoing").with_producer_id_filters(vec![idle.id]), vec![], 0),
        (all().with_duration_filter(1000), vec![ID], 0),
        (all().with_duration_filter(30_000), vec![], 0),
    ] {
        let response = client.call(1, &request).await;
        let mut ids: Vec<_> =
            response.transaction_states.iter().map(|state| state.transactional_id.as_str()).collect();
        ids.sort_unstable();
        assert_eq!((ids, response.unknown_state_filters.len()), (expected, unknown_states), "{request:?}");
    }
}
