//! A client adds little load to a cluster that is overloaded, and still learns of new leaders.

use crate::mock::{Fault, Mock, PROGRESS, TOPIC};
use flotilla_client::types::{Failure, PartitionId, Reason};
use flotilla_client::{Client, ConsumerOptions, Options, Position, ProducerOptions, Record};
use std::time::{Duration, Instant};

const PARTITIONS: usize = 20;
/// The rejected requests in each case.
const REJECTIONS: usize = 4 * PARTITIONS;
/// The watch and the data connection each start with a metadata request, and so does the first use of a topic.
const HANDSHAKES: usize = 3;
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(500);

fn overloaded() -> Failure {
    Failure::new(Reason::Overloaded, "by script")
}

fn partitions() -> impl Iterator<Item = PartitionId> {
    (0..PARTITIONS as u32).map(PartitionId)
}

async fn produce(mock: &Mock, client: &Client) {
    mock.script(std::iter::repeat_n(Fault::Refuse(overloaded()), REJECTIONS));
    let producer = client.producer(ProducerOptions::default());
    let mut deliveries = Vec::new();
    for partition in partitions() {
        deliveries.push(producer.send_to(TOPIC, partition, Record::new("one")).await.unwrap());
    }
    futures::future::try_join_all(deliveries).await.unwrap();
}

async fn fetch(mock: &Mock, client: &Client) {
    let mut consumer = client.consumer(ConsumerOptions::default());
    for partition in partitions() {
        mock.with_partition(partition.get() as usize, |state| state.fetches_always = Some(overloaded()));
        consumer.assign(TOPIC, partition, Position::Start).unwrap();
    }
    let started = Instant::now();
    while mock.heard("fetch").len() < REJECTIONS {
        assert!(started.elapsed() < PROGRESS, "the consumer stopped retrying");
        drop(consumer.poll(Duration::from_millis(10)).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejections_for_overload_cause_only_periodic_metadata_requests() {
    for is_producer in [true, false] {
        let (mock, started) = (Mock::start(1, PARTITIONS), Instant::now());
        let client = Client::connect(mock.endpoints(), Options::default()).await.unwrap();
        mock.cluster.metadata_requests.lock().clear();
        if is_producer {
            produce(&mock, &client).await;
        } else {
            fetch(&mock, &client).await;
        }
        let requests = mock.cluster.metadata_requests.lock().len();
        let intervals = started.elapsed().div_duration_f64(LEADER_CHECK_INTERVAL) as usize;
        assert!(
            requests <= HANDSHAKES + intervals,
            "producer: {is_producer}; {requests} requests in {intervals} intervals"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_producer_requests_the_settings_of_a_topic_once() {
    for case in ["concurrent records", "atomic batches", "prepared"] {
        let mock = Mock::start(1, PARTITIONS);
        let client = Client::connect(mock.endpoints(), Options::default()).await.unwrap();
        let producer = &client.producer(ProducerOptions::default());
        if case == "prepared" {
            producer.prepare(TOPIC).await.unwrap();
            assert_eq!(mock.heard("get_topic").len(), 1);
        }
        let sends = partitions().map(|partition| async move {
            if case == "atomic batches" {
                producer.send_batch(TOPIC, partition, vec![Record::new("one")], None).await?.remove(0).await
            } else {
                producer.send_to(TOPIC, partition, Record::new("one")).await?.await
            }
        });
        futures::future::try_join_all(sends).await.unwrap();
        assert_eq!(mock.heard("get_topic").len(), 1, "{case}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn preparing_fails_for_a_missing_topic_but_not_for_a_dead_leader() {
    let mut mock = Mock::start(2, 1);
    mock.lead(0, Some(1));
    let client = Client::connect(mock.endpoints(), Options::default()).await.unwrap();
    let producer = client.producer(ProducerOptions::default());
    let error = producer.prepare("missing").await.unwrap_err();
    assert_eq!(error.reason(), Some(Reason::UnknownTopicOrPartition), "{error}");
    mock.kill(1);
    producer.prepare(TOPIC).await.unwrap();
    mock.lead(0, Some(0));
    producer.send(TOPIC, Record::new("one")).await.unwrap().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_watch_continues_after_two_nodes_have_stalled() {
    let mock = Mock::start(3, 1);
    let client = Client::connect(mock.endpoints(), Options::default()).await.unwrap();
    let first = mock.wait_for_watch(1).await;
    let _first_hangs = mock.pause(first);
    let second = mock.wait_for_watch(2).await;
    let _second_hangs = mock.pause(second);
    let third = mock.wait_for_watch(3).await;
    assert!(third != first && third != second, "watched {first}, {second} and {third}");
    mock.lead(0, Some(third));
    let producer = client.producer(ProducerOptions::default());
    producer.send_to(TOPIC, PartitionId(0), Record::new("one")).await.unwrap().await.unwrap();
    assert_eq!(mock.values(0), ["one"]);
}
