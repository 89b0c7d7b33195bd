//! The requests of the client libraries, with the forwarding option.

use super::*;
use crate::Context;
use crate::fetch::offsets::{self, Position, Query};
use crate::queue::{Event, Open, Room, StreamOptions};
use crate::testing::{batch, fetch_request};
use flotilla_types::trace::Carried;
use flotilla_types::{ProducerEpoch, ProducerId, ProducerStamp, Sequence};

fn forwarding() -> Context {
    Context { forwarding: true, ..context() }
}

async fn open(broker: &Broker) -> WorkerStream {
    let (partitions, options) = (vec![(orders(), PartitionId(0))], StreamOptions::default());
    let open = Open { group: group(), member: None, partitions, held: Vec::new(), filter: None, options };
    broker.open_worker_stream(&forwarding(), open).await.unwrap()
}

async fn next(broker: &Broker, stream: &WorkerStream, records: usize) -> Result<Vec<u64>, Failure> {
    match broker.next_worker_event(&forwarding(), stream, Room { records, bytes: 1 << 20 }).await {
        Ok(Event::Records(deliveries)) => {
            Ok(deliveries.iter().map(|delivery| delivery.offset.get()).collect())
        }
        Ok(event) => panic!("{event:?}"),
        Err(error) => Err(error.describe()),
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_retried_after_a_lost_response_only_if_it_has_a_producer() {
    let cluster = start(1).await;
    let (_, broker) = leader_and_other(&cluster);
    let stamp = ProducerStamp { id: ProducerId(5), epoch: ProducerEpoch(0), base_sequence: Sequence(0) };
    for (stamp, expected) in [(Some(stamp), Ok((0, false))), (None, Err(true))] {
        let (_, forwarded) =
            broker.forward_produce(&forwarding(), batch(&orders(), &["1"], stamp), Carried::Absent).await;
        cluster.lose_next_answer();
        let result = forwarded.unwrap().await.map(|answer| (answer.base_offset.get(), answer.duplicate));
        assert_eq!(result.map_err(|rejected| rejected.failure.outcome_unknown), expected);
    }
    assert_eq!(read_all(&broker).await.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn every_node_fetches_and_lists_offsets_only_on_request() {
    let cluster = start_with(CreateTopic { partition_count: 3, ..create("orders") }).await;
    let topic = orders();
    send_numbers(cluster.broker(NodeId(1)), 0..6, 3).await;
    for broker in cluster.brokers() {
        for (caller, served) in [(forwarding(), 3), (context(), 1)] {
            let request = fetch_request(&[(&topic, 0, 0), (&topic, 1, 0), (&topic, 2, 0)]);
            let fetched = broker.fetch(&caller, request.clone()).await.unwrap().partitions;
            assert_eq!(fetched.iter().filter(|result| result.next_offset == Offset(2)).count(), served);
            let query = |number| Query {
                topic: orders(),
                partition: PartitionId(number),
                position: Position::Latest,
            };
            let request =
                offsets::Request { queries: (0..3).map(query).collect(), isolation: request.isolation };
            let found = broker.list_offsets(&caller, request).await.unwrap();
            assert_eq!(found.iter().filter(|found| found.offset == Some(Offset(2))).count(), served);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_stream_follows_its_credit_and_loses_no_delivery() {
    let cluster = start(1).await;
    let (leader, broker) = leader_and_other(&cluster);
    let stream = open(&broker).await;
    let idle = Duration::from_secs(60);
    assert!(tokio::time::timeout(idle, next(&broker, &stream, 2)).await.is_err());
    // The abandoned poll receives these.
    send_numbers(&broker, 0..3, 1).await;
    assert_eq!(next(&broker, &stream, 2).await.unwrap(), [0, 1]);
    assert!(tokio::time::timeout(Duration::from_secs(1), next(&broker, &stream, 0)).await.is_err());
    let started = broker.core.clock.monotonic();
    assert_eq!(next(&broker, &stream, 2).await.unwrap(), [2]);
    assert_eq!(broker.core.clock.monotonic().since(started).as_secs(), 0, "new credit interrupts the poll");
    drop(stream);
    cluster
        .until("the stream is closed", |cluster| cluster.broker(leader).gateway.streams.lock().is_empty())
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_worker_stream_ends_on_both_nodes_when_they_lose_each_other() {
    let cluster = start(1).await;
    let (leader, broker) = leader_and_other(&cluster);
    let stream = open(&broker).await;
    cluster.silence(leader);
    assert_eq!(next(&broker, &stream, 1).await.unwrap_err().action, Action::Retry);
    cluster
        .until("the stream expires", |cluster| cluster.broker(leader).gateway.streams.lock().is_empty())
        .await;
}
