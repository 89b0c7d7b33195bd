//! Every reader of stored batches handles Kafka batches, in every encoding, from memory and from the store.

use super::dead_letters::{finish, reject_all, selection};
use super::spans::{CONTEXT, traced_node};
use super::*;
use crate::fetch::kafka::tests::{flush, produce_kafka, produce_kafka_to};
use crate::testing::fetch_request;
use crate::{browse, fetch};
use flotilla_filter::Filter;
use flotilla_testkit::RecordedSpans;
use flotilla_types::position::Point;
use flotilla_types::record::kafka::{Builder, Codec, testing};
use flotilla_types::trace::{CONVERSATION_ID, CORRELATION_ID, TRACEPARENT, Value};
use flotilla_types::{BatchFormat, limits};

const FILTER: &str = r#"key == "b""#;

#[derive(Clone, Copy, Debug)]
enum Reader {
    /// `Fetch` and `Consume`.
    Fetch {
        sparse: bool,
        filter: Option<&'static str>,
    },
    Browse {
        filter: Option<&'static str>,
    },
    SingleRecord,
    Queue {
        filter: Option<&'static str>,
    },
    DeadLetters,
    Replay(ReplayTo),
    DeliverySpans,
}

/// Each reader, with the values that it returns.
const READERS: [(Reader, &str); 13] = [
    (Reader::Fetch { sparse: true, filter: None }, "abc"),
    (Reader::Fetch { sparse: false, filter: None }, "abc"),
    (Reader::Fetch { sparse: true, filter: Some(FILTER) }, "b"),
    (Reader::Fetch { sparse: false, filter: Some(FILTER) }, "b"),
    (Reader::Browse { filter: None }, "abc"),
    (Reader::Browse { filter: Some(FILTER) }, "b"),
    (Reader::SingleRecord, "b"),
    (Reader::Queue { filter: None }, "abc"),
    (Reader::Queue { filter: Some(FILTER) }, "b"),
    (Reader::DeadLetters, "abc"),
    (Reader::Replay(ReplayTo::Group), "abc"),
    (Reader::Replay(ReplayTo::Topic), "abc"),
    (Reader::DeliverySpans, "abc"),
];

#[tokio::test(start_paused = true)]
async fn every_reader_returns_the_records_of_a_kafka_batch() {
    let mut builder = Builder::new(1000);
    for (index, text) in (0..).zip(["a", "b", "c"]) {
        let text = Some(text.as_bytes());
        builder.push(
            index,
            0,
            text,
            text,
            &[(TRACEPARENT.as_bytes(), Some(CONTEXT)), (CORRELATION_ID.as_bytes(), text)],
        );
    }
    let plain = builder.finish();
    let mut bodies = Codec::ALL.map(|codec| testing::compressed(&plain, codec)).to_vec();
    bodies.push(testing::xerial(&plain));
    for (reader, expected) in READERS {
        for (encoding, body) in bodies.iter().enumerate() {
            let (node, spans) = traced_node(Node::new_store()).await;
            node.topic("orders", 1, TopicSettings::default()).await;
            produce_kafka(&node, body).await;
            if encoding % 2 == 1 {
                flush(&node).await;
            }
            assert_eq!(
                read_values(reader, &node, &spans).await,
                expected.as_bytes(),
                "{reader:?}, encoding {encoding}"
            );
        }
    }
}

/// A batch of one record whose value has `bytes` bytes. It compresses to less than the default batch size limit.
fn large(bytes: usize) -> Vec<u8> {
    let mut builder = Builder::new(1000);
    builder.push(0, 0, None, Some(&vec![b'x'; bytes]), &[]);
    testing::compressed(&builder.finish(), Codec::Snappy)
}

#[tokio::test(start_paused = true)]
async fn the_largest_record_is_dead_lettered_and_replayed() {
    const BYTES: usize = limits::KAFKA_RECORD_MAX_BYTES - 32;
    for to in [ReplayTo::Group, ReplayTo::Topic] {
        let node = Node::start(config()).await;
        node.topic("orders", 1, TopicSettings::default()).await;
        produce_kafka(&node, &large(BYTES)).await;
        reject_all(&node).await;
        assert_eq!(value(&until_letters(&node.broker, 1).await[0].record).len(), BYTES);
        let run = node.broker.replay_dead_letters(&context(), selection("", &[]), to, None, false).await;
        assert_eq!(finish(run).await, (1, 1, 0), "{to:?}");
        assert_eq!(value(&take(&node.broker, 10).await[0].record).len(), BYTES, "{to:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_record_that_fills_a_response_is_returned_alone() {
    let node = Node::start(config()).await;
    node.topic("orders", 2, TopicSettings::default()).await;
    // Pulls start at a random partition.
    for _ in 0..8 {
        produce_kafka_to(&node, PartitionId(0), &large(1)).await;
        produce_kafka_to(&node, PartitionId(1), &large(limits::RESPONSE_MAX_BYTES)).await;
        for _ in 0..2 {
            let deliveries = take(&node.broker, 10).await;
            assert_eq!((deliveries.len(), deliveries[0].delivery_count), (1, 1));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_that_fills_a_response_starts_a_new_page() {
    let node = node_with(&["small"]).await;
    reject_all(&node).await;
    produce_kafka(&node, &large(limits::RESPONSE_MAX_BYTES)).await;
    reject_all(&node).await;
    let stored = async || letters(&node.broker, "").await.ok().filter(|page| page.total == 2);
    let page = until("two dead letters", stored).await;
    assert_eq!((page.letters.len(), page.next), (1, Some(Offset(1))));
}

async fn read_values(reader: Reader, node: &Node, spans: &RecordedSpans) -> Vec<u8> {
    let broker = &node.broker;
    let request = fetch_request(&[(&topic(), 0, 0)]);
    match reader {
        Reader::Fetch { sparse, filter } => {
            let filter = filter.map(|text| Filter::parse(text).unwrap());
            let fetched =
                broker.fetch(&context(), fetch::Request { sparse, filter, ..request }).await.unwrap();
            let mut values = Vec::new();
            for fetch::FetchedBatch { header, body, .. } in &fetched.partitions[0].batches {
                assert!(header.format() == BatchFormat::Native && header.verify(body));
                values.extend(record::places(body).unwrap().into_iter().flat_map(|at| value(&body[at])));
            }
            values
        }
        Reader::Browse { filter } => {
            let all = browse::Selection { partition: PartitionId(0), from: Point::Start, to: Point::End };
            let mut query = browse::Query::new(topic(), vec![all], 10);
            (query.filter, query.direction) = (filter.map(str::to_owned), browse::Direction::Newer);
            let page = broker.browse(&context(), &query).await.unwrap();
            page.records.into_iter().flat_map(|found| found.value.unwrap()).collect()
        }
        Reader::SingleRecord => {
            let found = broker.read_record(&context(), &topic(), PartitionId(0), Offset(1)).await.unwrap().0;
            assert_eq!(found.timestamp, 1000);
            found.value.unwrap().to_vec()
        }
        Reader::Queue { filter } => {
            if let Some(filter) = filter {
                configure(broker, Policy::default()).await;
                filters::set(broker, Setting::Filter(Some(filter.to_owned()))).await;
            }
            take(broker, 10).await.iter().flat_map(|delivery| value(&delivery.record)).collect()
        }
        Reader::DeadLetters => {
            reject_all(node).await;
            until_letters(broker, 3).await.iter().flat_map(|letter| value(&letter.record)).collect()
        }
        Reader::Replay(to) => {
            reject_all(node).await;
            until_letters(broker, 3).await;
            let run = broker.replay_dead_letters(&context(), selection("", &[]), to, None, false).await;
            assert_eq!(finish(run).await, (3, 3, 0));
            take(broker, 10).await.iter().flat_map(|delivery| value(&delivery.record)).collect()
        }
        Reader::DeliverySpans => {
            broker.fetch_kafka(&context(), request).await;
            let attributes = spans.named("deliver orders").into_iter().flat_map(|span| span.attributes);
            let ids = attributes.flat_map(|attribute| match attribute {
                (CONVERSATION_ID, Value::Text(id)) => id.as_bytes().to_vec(),
                _ => Vec::new(),
            });
            ids.collect()
        }
    }
}

fn value(bytes: &[u8]) -> Vec<u8> {
    record::find_value(bytes).unwrap().unwrap().to_vec()
}
