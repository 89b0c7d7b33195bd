//! Kafka fetches and offset lookups on a whole node.

use crate::admin::Trim;
use crate::context::Context;
use crate::fetch::kafka_offsets::{Position, Query};
use crate::fetch::tests::gaps::{self, SHAPES, shard, thinned};
use crate::fetch::{FetchedPartition, Isolation, Request};
use crate::produce;
use crate::testing::{Node, batch, config, context, fetch_request};
use crate::transactions::{Holder, InitProducer};
use flotilla_types::record::kafka::{self, Builder, Codec, testing};
use flotilla_types::topic::TopicSettings;
use flotilla_types::{
    BatchFormat, Failure, FeatureLevel, Offset, PartitionId, Principal, ProducerStamp, Reason, Sequence,
    Term, TopicName, TransactionalId, record,
};
use std::time::Duration;
use tokio::time::sleep;

fn topic() -> TopicName {
    TopicName::new("orders").unwrap()
}

pub(crate) async fn start() -> Node {
    let node = Node::start(config()).await;
    node.topic("orders", 1, TopicSettings::default()).await;
    node
}

/// Appends a Kafka batch to `orders`.
pub(crate) async fn produce_kafka(node: &Node, body: &[u8]) {
    produce_kafka_to(node, PartitionId(0), body).await;
}

pub(crate) async fn produce_kafka_to(node: &Node, partition: PartitionId, body: &[u8]) {
    node.await_level(FeatureLevel::LATEST).await;
    let records = testing::framed(body);
    let permit = node.broker.admit_frame(records.len()).await.split(records.len());
    let request = produce::KafkaRequest {
        waits_for_all: true,
        transactional_id: None,
        topic: topic(),
        partition,
        records,
        timeout: Duration::ZERO,
        client_id: None,
    };
    node.broker
        .produce_kafka(&context(), &produce::KafkaSession::default(), request, permit)
        .await
        .await
        .unwrap();
}

/// Makes later reads use the store.
pub(crate) async fn flush(node: &Node) {
    let shard = shard(node);
    while shard.stored_to() < shard.progress().high_watermark {
        sleep(Duration::from_millis(1)).await;
    }
    node.forget_tail();
}

fn timed(timestamps: &[i64]) -> Vec<u8> {
    let mut builder = Builder::new(timestamps[0]);
    for (index, timestamp) in (0..).zip(timestamps) {
        builder.push(index, timestamp - timestamps[0], None, Some(b"value"), &[]);
    }
    testing::compressed(&builder.finish(), Codec::Gzip)
}

fn from(offset: u64) -> Request {
    fetch_request(&[(&topic(), 0, offset)])
}

async fn fetch(node: &Node, request: Request) -> FetchedPartition {
    node.broker.fetch_kafka(&context(), request).await.remove(0)
}

/// The offsets that a Kafka consumer delivers, and its position afterwards.
pub(crate) fn consume(response: &FetchedPartition) -> (Vec<u64>, u64) {
    assert_eq!(response.error, None);
    let (mut offsets, mut position) = (Vec::new(), 0);
    for batch in &response.batches {
        assert_eq!(batch.header.format(), BatchFormat::Kafka);
        if batch.body != kafka::commit_marker(batch.append_time) {
            let plain = kafka::to_records(&batch.body).unwrap();
            let records = record::locate(&plain, batch.base_offset, batch.last_offset_delta).unwrap();
            offsets.extend(records.iter().map(|record| record.offset.get()));
        }
        position = batch.end_offset().get();
    }
    (offsets, position)
}

#[tokio::test(start_paused = true)]
async fn kafka_batches_are_returned_as_sent_and_native_ones_are_converted() {
    let (node, body) = (start().await, timed(&[1, 2]));
    produce_kafka(&node, &body).await;
    node.produce(batch(&topic(), &["a"], None)).await.unwrap();
    let (first, second) = (fetch(&node, from(0)).await, fetch(&node, from(1)).await);
    assert_eq!(consume(&second), (vec![0, 1, 2], 3));
    assert_eq!(first.batches[0].body, body);
    assert!(first.batches.iter().zip(&second.batches).all(|(a, b)| a.body.as_ptr() == b.body.as_ptr()));
    flush(&node).await;
    assert_eq!(fetch(&node, from(0)).await.batches, first.batches);
    for (offset, expected) in [(0, (vec![0, 1], 2)), (2, (vec![2], 3))] {
        assert_eq!(consume(&fetch(&node, Request { max_bytes: 1, ..from(offset) }).await), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_fetch_waits_for_min_bytes() {
    let (node, body) = (start().await, timed(&[1]));
    produce_kafka(&node, &body).await;
    let min_bytes = fetch(&node, from(0)).await.batches[0].weight() + 1;
    let request = Request { min_bytes, max_wait: Duration::from_secs(10), ..from(0) };
    assert_eq!(consume(&fetch(&node, request.clone()).await), (vec![0], 1));
    let later = async {
        sleep(Duration::from_secs(1)).await;
        produce_kafka(&node, &body).await;
    };
    assert_eq!(consume(&tokio::join!(fetch(&node, request), later).0), (vec![0, 1], 2));
}

#[tokio::test(start_paused = true)]
async fn errors_affect_only_their_partition() {
    let node = gaps::node().await;
    let (orders, secret) = (topic(), TopicName::new("secret").unwrap());
    let request = fetch_request(&[(&secret, 0, 0), (&orders, 0, 99), (&orders, 0, 8)]);
    let denial = |name: &TopicName| {
        (*name == secret).then(|| Failure::new(Reason::PermissionDenied, name.to_string()))
    };
    let responses = node.broker.reader.fetch_kafka(&context(), request, denial).await;
    let reasons: Vec<_> = responses.iter().map(|one| one.error.as_ref().map(|error| error.reason)).collect();
    assert_eq!(reasons, [Some(Reason::PermissionDenied), Some(Reason::OffsetOutOfRange), None]);
    assert_eq!(consume(&responses[2]), (vec![8, 9, 10, 11], 12));

    let stranger = Context { principal: Principal::Named("stranger".into()), ..context() };
    let denied = node.broker.fetch_kafka(&stranger, from(0)).await.remove(0);
    assert!(denied.error.is_some() && denied.batches.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_consumer_advances_past_every_gap() {
    let node = gaps::node().await;
    for (name, offsets) in SHAPES {
        let reader = gaps::reader(&node, thinned(offsets, 10), 12);
        let (mut delivered, mut position) = (Vec::new(), 0);
        while position < 12 {
            let (more, next) = consume(&reader.fetch_kafka(&context(), from(position), |_| None).await[0]);
            assert!(next > position, "{name}: stalled at {position}");
            delivered.extend(more);
            position = next;
        }
        assert_eq!((delivered, position), (offsets.to_vec(), 12), "{name}");
    }
}

/// Appends two records in a transaction that stays open.
pub(crate) async fn open_transaction(node: &Node) -> Holder {
    let id = TransactionalId::new("writer").unwrap();
    let init = || InitProducer { id: id.clone(), timeout: None, claim: None, request: 0 };
    let (producer, epoch) = loop {
        match node.broker.init_transactional(&context(), init()).await {
            Ok(identity) => break identity,
            Err(_) => sleep(Duration::from_millis(10)).await,
        }
    };
    let stamp = ProducerStamp { id: producer, epoch, base_sequence: Sequence(0) };
    let mut request = produce::Request { has_checksum: false, ..batch(&topic(), &["a", "b"], Some(stamp)) };
    (request.transactional_id, request.header.transactional) = (Some(id.clone()), true);
    node.produce(request).await.unwrap();
    Holder { id, producer, epoch }
}

/// Aborts a transaction, and waits until the partition has applied its marker.
pub(crate) async fn abort(node: &Node, holder: Holder) {
    node.broker.end_transaction(&context(), holder, false).await.unwrap();
    let mut progress = shard(node).watch_progress();
    progress.wait_for(|now| now.last_stable == now.high_watermark).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn aborted_records_are_hidden_only_from_read_committed() {
    let node = start().await;
    let holder = open_transaction(&node).await;
    assert_eq!(consume(&fetch(&node, from(0)).await), (vec![], 0));
    abort(&node, holder).await;
    for (isolation, expected) in
        [(Isolation::ReadCommitted, vec![]), (Isolation::ReadUncommitted, vec![0, 1])]
    {
        let request = Request { isolation, max_wait: Duration::from_secs(10), ..from(0) };
        assert_eq!(consume(&fetch(&node, request).await), (expected, 2));
    }
}

#[tokio::test(start_paused = true)]
async fn grpc_clients_receive_a_large_batch_in_pieces() {
    let node = start().await;
    produce_kafka(&node, &timed(&vec![1; 25_000])).await;
    for (offset, base, end) in [(0, 0, 10_000), (10_000, 10_000, 20_000), (24_999, 20_000, 25_000)] {
        let request = Request { max_bytes: 1, sparse: false, ..from(offset) };
        let response = node.broker.fetch(&context(), request).await.unwrap().partitions.remove(0);
        let [piece] = &response.batches[..] else { panic!("{:?}", response.error) };
        assert_eq!(
            [piece.base_offset, piece.end_offset(), response.next_offset],
            [base, end, end].map(Offset)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn offsets_are_found_by_record_timestamp_and_by_epoch() {
    const TIMESTAMPS: [i64; 9] = [20, -1, 30, 90, 15, 40, 60, 70, 70];
    let node = start().await;
    let lookup = async |position: Position, leader_epoch: Option<Term>| {
        let query = Query { topic: topic(), partition: PartitionId(0), leader_epoch, position };
        node.broker.list_kafka_offsets(&context(), vec![query], Isolation::ReadCommitted).await.remove(0)
    };
    let find = async |position: Position| {
        let found = lookup(position, None).await;
        assert_eq!(found.error, None);
        found.offset.map(|offset| (offset.get(), found.timestamp))
    };
    assert_eq!(find(Position::MaxTimestamp).await, None);
    for timestamps in TIMESTAMPS.chunks(3) {
        produce_kafka(&node, &timed(timestamps)).await;
    }
    // From memory, from the store, and after the record with the highest timestamp was trimmed.
    for (log_start, highest) in [(0, (3, Some(90))), (0, (3, Some(90))), (4, (7, Some(70)))] {
        if log_start > 0 {
            let trim = Trim { topic: topic(), partition: PartitionId(0), before: Some(Offset(log_start)) };
            assert!(node.broker.trim(&context(), vec![trim]).await.unwrap().is_empty());
        }
        for time in (0..100).step_by(5) {
            let expected =
                (0..).zip(TIMESTAMPS.map(Some)).find(|&(at, of)| at >= log_start && of >= Some(time));
            assert_eq!(find(Position::Timestamp(time)).await, expected, "{time} from {log_start}");
        }
        assert_eq!(find(Position::MaxTimestamp).await, Some(highest));
        assert_eq!(find(Position::Earliest).await, Some((log_start, None)));
        flush(&node).await;
    }
    let term = lookup(Position::Latest, None).await.leader_epoch;
    for position in [Position::Latest, Position::EndOfEpoch(Term(0)), Position::EndOfEpoch(term)] {
        assert_eq!(find(position).await, Some((9, None)));
    }
    assert_eq!(find(Position::EndOfEpoch(term.next())).await, None);
    assert!(lookup(Position::Latest, Some(term.next())).await.error.is_some());
}
