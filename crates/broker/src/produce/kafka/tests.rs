//! Kafka batches on in-process nodes: order, retries, limits, authorization and failover.

use super::*;
use crate::Broker;
use crate::admin::{CreateTopic, Rule};
use crate::produce::Answer;
use crate::testing::{Cluster, Node, administrator, append_unchecked, batch, config, context, create};
use flotilla_store::Store;
use flotilla_types::error::Describe;
use flotilla_types::record::kafka::{Codec, testing};
use flotilla_types::topic::TopicSettings;
use flotilla_types::{IndexRow, NodeId, Offset, Principal, Quota};

/// Later than the test clock.
const FUTURE: i64 = 4_000_000_000_000;

fn orders() -> TopicName {
    TopicName::new("orders").unwrap()
}

async fn start() -> Node {
    let node = Node::start(config()).await;
    node.enable_kafka().await;
    node.topic("orders", 1, TopicSettings::default()).await;
    node
}

fn sequenced(sequence: i32) -> Bytes {
    testing::batch(&["v"], FUTURE, Some((7, 3, sequence)))
}

async fn begin(broker: &Broker, caller: &Context, session: &KafkaSession, records: Bytes) -> Pending {
    let permit = broker.admit_frame(records.len() + 100).await.split(records.len());
    let request = KafkaRequest {
        waits_for_all: true,
        transactional_id: None,
        topic: orders(),
        partition: PartitionId(0),
        records,
        timeout: Duration::ZERO,
        client_id: None,
    };
    broker.produce_kafka(caller, session, request, permit).await
}

fn offset(result: Result<Answer, Error>) -> Result<u64, Reason> {
    result.map(|answer| answer.base_offset.get()).map_err(|error| error.describe().reason)
}

/// Sends a batch on a new connection.
async fn send(broker: &Broker, records: Bytes) -> Result<u64, Reason> {
    offset(begin(broker, &context(), &KafkaSession::default(), records).await.await)
}

fn index(broker: &Broker, store: &impl Store) -> Vec<IndexRow> {
    let shard = broker.core.routes().topics[&orders()].partitions[0].shard;
    store.index_range(shard, Offset(0), 100).unwrap()
}

async fn leader(cluster: &Cluster) -> NodeId {
    let leads = |broker: &Broker| {
        let routes = broker.core.routes();
        routes.topics.get(&orders()).is_some_and(|topic| broker.core.led(topic.partitions[0].shard).is_some())
    };
    cluster.until("a leader", |cluster| cluster.brokers().any(|broker| leads(broker))).await;
    cluster.brokers().find(|broker| leads(broker)).unwrap().node()
}

#[tokio::test(start_paused = true)]
async fn the_grpc_api_cannot_append_a_kafka_batch() {
    let node = start().await;
    let request = Request::new(orders(), PartitionId(0), kafka::parse(&sequenced(0)).unwrap());
    let result = node.produce(Request { has_checksum: false, ..request }).await;
    assert_eq!(result.unwrap_err(), Error::Header("base_timestamp is negative"));
}

#[tokio::test(start_paused = true)]
async fn pipelined_batches_and_their_retries_get_the_same_offsets() {
    let node = start().await;
    for _connection in 0..2 {
        let (session, mut in_flight) = (KafkaSession::default(), Vec::new());
        for sequence in [i32::MAX - 1, i32::MAX, 0, 1, 2] {
            in_flight.push(begin(&node.broker, &context(), &session, sequenced(sequence)).await);
        }
        for (expected, pending) in (0..).zip(in_flight) {
            assert_eq!(offset(pending.await), Ok(expected));
        }
    }
    assert_eq!(node.broker.core.admission.in_flight(), 0);
    assert_eq!(node.broker.core.metrics.produce_in_flight_bytes.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_batch_cannot_overtake_one_that_was_rejected_before_the_topic_existed() {
    for first in [0, 40] {
        let (node, session) = (Node::start(config()).await, KafkaSession::default());
        node.enable_kafka().await;
        let produce = async |sequence: i32| {
            offset(begin(&node.broker, &context(), &session, sequenced(sequence)).await.await)
        };
        assert_eq!(produce(first).await, Err(Reason::UnknownTopicOrPartition));
        node.topic("orders", 1, TopicSettings::default()).await;
        assert_eq!(produce(first + 1).await, Err(Reason::UnknownTopicOrPartition));
        assert_eq!(produce(first).await, Ok(0));
        assert_eq!(produce(first + 1).await, Ok(1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_behind_one_that_arrived_before_the_election_is_retriable() {
    let cluster = Cluster::start(3, |config| config.balance_moves = 0).await;
    let topic = CreateTopic { replication_factor: 3, ..create("orders") };
    cluster.broker(NodeId(1)).create_topic(&context(), topic).await.unwrap();
    let first = leader(&cluster).await;
    assert_eq!(send(cluster.broker(first), sequenced(0)).await, Ok(0));
    let (next, session) = (cluster.broker(NodeId(first.get() % 3 + 1)), KafkaSession::default());
    let produce =
        async |sequence: i32| offset(begin(next, &context(), &session, sequenced(sequence)).await.await);
    assert_eq!(produce(1).await, Err(Reason::NotLeader));
    next.transfer_leadership(&context(), &orders(), PartitionId(0), Some(next.node())).await.unwrap();
    assert_eq!(leader(&cluster).await, next.node());
    assert_eq!(produce(2).await, Err(Reason::NotLeader));
    assert_eq!((produce(1).await, produce(2).await), (Ok(1), Ok(2)));
    assert_eq!(produce(9).await, Err(Reason::OutOfOrderSequence), "a real gap is reported");
}

#[tokio::test(start_paused = true)]
async fn a_batch_waits_for_a_busy_partition_until_its_timeout() {
    let node = start().await;
    let (core, records) = (&node.broker.core, testing::batch(&["v"], 1, None));
    let shard = core.routes().topics[&orders()].partitions[0].shard;
    let table = [("bytes", 1, 16 << 20, 0), ("batches", 1024, 1, 0), ("age", 128, 1, 1)];
    for (expected, (limit, batches, bytes, age)) in (0..).zip(table) {
        let mut held = Vec::new();
        for _ in 0..batches {
            held.push(
                core.admission.enter(shard, bytes, Duration::MAX, || core.clock.monotonic()).await.unwrap(),
            );
        }
        tokio::time::sleep(Duration::from_secs(age)).await;
        let release = async move {
            tokio::time::sleep(Duration::from_secs(5)).await;
            drop(held);
        };
        let (sent, ()) = tokio::join!(send(&node.broker, records.clone()), release);
        assert_eq!(sent, Ok(expected), "{limit}");
    }
    let _held =
        core.admission.enter(shard, 16 << 20, Duration::MAX, || core.clock.monotonic()).await.unwrap();
    assert_eq!(send(&node.broker, records).await, Err(Reason::RequestTimedOut));
    assert_eq!(core.admission.in_flight(), 0);
}

#[tokio::test(start_paused = true)]
async fn batches_are_validated_before_they_are_appended() {
    let (node, valid) = (start().await, testing::batch(&["v"], 1, None));
    let with_bits = |at: usize, bits: u8| {
        let mut body = valid[16..].to_vec();
        body[at] ^= bits;
        body
    };
    let (many, large) = (vec!["v"; 10_001], "v".repeat(2 << 20));
    for (name, records, expected) in [
        ("empty", Bytes::new(), Err(Reason::CorruptBatch)),
        ("CRC", testing::framed(&with_bits(1, 1)), Err(Reason::CorruptBatch)),
        ("control", testing::framed(&with_bits(6, 0x20)), Err(Reason::InvalidArgument)),
        ("two batches", valid.repeat(2).into(), Err(Reason::InvalidArgument)),
        ("topic limit", testing::batch(&[&large], 1, None), Err(Reason::BatchTooLarge)),
        ("gzip", testing::framed(&testing::compressed(&valid[16..], Codec::Gzip)), Ok(0)),
        ("no timestamp", testing::batch(&["v"], -1, None), Ok(1)),
        ("more records than gRPC allows", testing::batch(&many, 1, None), Ok(2)),
    ] {
        assert_eq!(send(&node.broker, records).await, expected, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn acls_and_quotas_apply() {
    let (node, session) = (start().await, KafkaSession::default());
    node.broker.core.freshen().await.unwrap();
    let caller = Context { principal: Principal::Named("billing".into()), ..context() };
    for records in [Bytes::new(), sequenced(0)] {
        assert_eq!(
            offset(begin(&node.broker, &caller, &session, records).await.await),
            Err(Reason::PermissionDenied)
        );
    }
    let (resource, operations) = ("topic:orders".parse().unwrap(), "write".parse().unwrap());
    node.broker
        .grant(&administrator(), Rule { principal: "billing".to_owned(), resource, operations })
        .await
        .unwrap();
    let quota = Quota { produce_bytes: 1, ..Quota::default() };
    node.broker.set_quota(&administrator(), "billing".to_owned(), quota).await.unwrap();
    let pending = begin(&node.broker, &caller, &session, sequenced(0)).await;
    assert!(!pending.throttle_time().is_zero());
    assert_eq!(offset(pending.await), Ok(0));
}

#[tokio::test(start_paused = true)]
async fn batches_are_deduplicated_and_indexed_after_a_failover() {
    let mut cluster = Cluster::start(3, |config| config.groups.coordinators = 1).await;
    let create = CreateTopic { replication_factor: 3, ..create("orders") };
    cluster.broker(NodeId(1)).create_topic(&context(), create).await.unwrap();
    let native = async |broker: &Broker| {
        let permit = broker.admit(100, Duration::ZERO).await.unwrap();
        broker.produce(&context(), batch(&orders(), &["v"], None), permit).await.await.unwrap()
    };
    let first = leader(&cluster).await;
    // The first releases did not index timestamps.
    append_unchecked(cluster.broker(first), &orders(), crate::testing::record(b"v", None)).await;
    // The record has a timestamp delta of 5.
    let timestamp = native(cluster.broker(first)).await.append_time + 5;
    assert_eq!(send(cluster.broker(first), sequenced(0)).await, Ok(2));

    cluster.kill(first);
    let second = leader(&cluster).await;
    assert_eq!(send(cluster.broker(second), sequenced(0)).await, Ok(2));
    let rows = || index(cluster.broker(second), cluster.store(second));
    cluster.until("the index rows", |_| rows().len() == 3).await;
    let timestamps: Vec<_> = rows().iter().map(|row| row.max_timestamp).collect();
    assert_eq!(timestamps, [None, Some(timestamp), Some(FUTURE)]);
    assert_eq!(rows()[2].producer.unwrap().1.get(), 3 << 32);
}
