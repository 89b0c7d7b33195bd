//! Paging is compared with the records that were produced, on three nodes.

use super::*;
use crate::admin::{CreateTopic, Trim};
use crate::testing::{Cluster, Node, Script, batch, batch_of, body, config, context, create};
use crate::transactions::{Holder, InitProducer};
use crate::{Broker, produce, testing};
use flotilla_types::position::Point;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{
    Clock, Compression, NodeId, Offset, PartitionId, ProducerStamp, Reason, Sequence, TopicName,
    TransactionalId,
};
use std::time::Duration;
use tokio::time::sleep;

const VIEWER: NodeId = NodeId(1);
const OTHER: NodeId = NodeId(3);

fn topic() -> TopicName {
    TopicName::new("orders").unwrap()
}

fn query(partitions: u32, limit: usize) -> Query {
    let whole = |number| Selection { partition: PartitionId(number), from: Point::Start, to: Point::End };
    Query::new(topic(), (0..partitions).map(whole).collect(), limit)
}

async fn start(partition_count: u32, replication_factor: u32) -> Cluster {
    let cluster = Cluster::start(3, |_| {}).await;
    let create = CreateTopic { partition_count, replication_factor, ..create("orders") };
    cluster.broker(VIEWER).create_topic(&context(), create).await.unwrap();
    sleep(Duration::from_secs(5)).await;
    cluster
}

fn leader(cluster: &Cluster, partition: u32) -> NodeId {
    cluster.broker(VIEWER).routes().topics[&topic()].partitions[partition as usize].leader.unwrap().0
}

async fn send(cluster: &Cluster, partition: u32, request: produce::Request) {
    let broker = cluster.broker(leader(cluster, partition));
    let request = produce::Request { partition: PartitionId(partition), has_checksum: false, ..request };
    let permit = broker.admit(request.body.len(), request.timeout).await.unwrap();
    broker.produce(&context(), request, permit).await.await.unwrap();
}

/// Returns the number of records. Sizes vary, append times repeat, and producer timestamps decrease.
async fn fill(cluster: &Cluster, partitions: u32, batches: u32) -> usize {
    let mut total = 0;
    for index in 0..batches {
        let value = if index % 9 == 0 { "Needle".repeat(500) } else { "hay".to_owned() };
        let values = vec![value.as_str(); index as usize % 4 + 1];
        let mut request = batch(&topic(), &values, None);
        request.header.base_timestamp = i64::from(batches - index);
        send(cluster, index % partitions, request).await;
        total += values.len();
        if index % 11 == 0 {
            sleep(Duration::from_millis(1)).await;
        }
    }
    total
}

/// The records of all pages, oldest first, and the number of pages.
async fn read_all(broker: &Broker, mut query: Query) -> (Vec<Record>, usize) {
    let mut records = Vec::new();
    for count in 1..1000 {
        let page = broker.browse(&context(), &query).await.unwrap();
        assert!(page.unavailable.is_empty() && page.records.len() <= query.limit, "{:?}", page.unavailable);
        if query.direction == Direction::Older {
            records = page.records.into_iter().rev().chain(records).collect();
            query.before = page.next;
        } else {
            records.extend(page.records);
            query.after = page.next;
        }
        if page.next.is_none() {
            return (records, count);
        }
    }
    panic!("the cursor does not advance");
}

fn positions(records: &[Record]) -> Vec<Cursor> {
    records.iter().map(Record::before).collect()
}

fn offsets(records: &[Record]) -> Vec<u64> {
    records.iter().map(|record| record.offset.get()).collect()
}

#[tokio::test(start_paused = true)]
async fn pages_neither_skip_nor_repeat_records() {
    let cluster = start(7, 1).await;
    let (total, broker) = (fill(&cluster, 7, 70).await, cluster.broker(VIEWER));
    let (all, _) = read_all(broker, query(7, 1000)).await;
    assert_eq!(all.len(), total);
    assert!(positions(&all).is_sorted_by(|a, b| a < b));
    let needles: Vec<_> =
        all.iter().filter(|record| record.value.as_ref().unwrap().len() > 3).cloned().collect();
    let early: Vec<_> = all.iter().filter(|record| record.timestamp < 20).cloned().collect();
    for source in ["memory", "disk"] {
        for direction in [Direction::Older, Direction::Newer] {
            for (query, expected) in [
                (query(7, 3), &all[..]),
                (query(7, 100), &all[..]),
                (Query { scan_bytes: 1, ..query(7, 100) }, &all[..]),
                (Query { search: Some("nEEDLE".into()), scan_bytes: 20_000, ..query(7, 5) }, &needles[..]),
                (Query { filter: Some("timestamp < 20".into()), ..query(7, 5) }, &early[..]),
                (
                    Query { after: Some(all[9].after()), before: Some(all[90].before()), ..query(7, 7) },
                    &all[10..90],
                ),
            ] {
                let query = Query { direction, ..query };
                let (records, _) = read_all(broker, query.clone()).await;
                assert_eq!(positions(&records), positions(expected), "{source} {query:?}");
            }
        }
        sleep(Duration::from_secs(5)).await;
        for broker in cluster.brokers() {
            broker.routes().partitions().for_each(|(_, _, route)| broker.reader.tail.forget(route.shard));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn positions_are_resolved_and_survive_a_trim() {
    let node = Node::start(config()).await;
    node.topic("orders", 1, TopicSettings::default()).await;
    node.produce(batch(&topic(), &["v"; 5], None)).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    let time = node.clock.wall();
    node.produce(batch(&topic(), &["v"; 5], None)).await.unwrap();
    let first =
        node.broker.browse(&context(), &Query { direction: Direction::Newer, ..query(1, 1) }).await.unwrap();
    let trim = Trim { topic: topic(), partition: PartitionId(0), before: Some(Offset(2)) };
    assert!(node.broker.trim(&context(), vec![trim]).await.unwrap().is_empty());
    let next = Query { direction: Direction::Newer, after: first.next, ..query(1, 2) };
    let page = node.broker.browse(&context(), &next).await.unwrap();
    assert_eq!((offsets(&page.records), page.extents[&PartitionId(0)].is_trimmed), (vec![2, 3], true));
    for (from, to, expected) in [
        (Point::At(0), Point::At(u64::MAX), 2..10),
        (Point::At(3), Point::At(7), 3..7),
        (Point::At(7), Point::At(3), 0..0),
        (Point::AfterStart(1), Point::BeforeEnd(1), 3..9),
        (Point::Time(time), Point::Time(i64::MAX), 5..10),
        (Point::Time(i64::MIN), Point::Time(time), 2..5),
    ] {
        let query = Query::new(topic(), vec![Selection { partition: PartitionId(0), from, to }], 3);
        assert_eq!(
            offsets(&read_all(&node.broker, query).await.0),
            expected.collect::<Vec<u64>>(),
            "{from:?} {to:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn aborted_and_open_transactions_are_hidden_by_default() {
    let cluster = start(1, 3).await;
    let broker = cluster.broker(VIEWER);
    for (name, commit) in [("a", Some(false)), ("b", Some(true)), ("c", Some(false)), ("d", None)] {
        let id = TransactionalId::new(name).unwrap();
        let init = InitProducer { id: id.clone(), timeout: None, claim: None, request: 0 };
        let (producer, epoch) = broker.init_transactional(&context(), init).await.unwrap();
        let stamp = ProducerStamp { id: producer, epoch, base_sequence: Sequence(0) };
        let mut request = batch(&topic(), &[name; 2], Some(stamp));
        (request.transactional_id, request.header.transactional) = (Some(id.clone()), true);
        send(&cluster, 0, request).await;
        send(&cluster, 0, batch(&topic(), &["plain"], None)).await;
        if let Some(commit) = commit {
            broker.end_transaction(&context(), Holder { id, producer, epoch }, commit).await.unwrap();
            sleep(Duration::from_secs(1)).await;
        }
    }
    for direction in [Direction::Older, Direction::Newer] {
        for scan_bytes in [1, SCAN_MAX_BYTES] {
            let query = Query { direction, scan_bytes, ..query(1, 2) };
            assert_eq!(offsets(&read_all(broker, query.clone()).await.0), [2, 3, 4, 5, 8]);
            assert_eq!(read_all(broker, Query { read_uncommitted: true, ..query }).await.0.len(), 12);
        }
    }
    for (offset, state) in
        [(0, RecordState::Aborted), (3, RecordState::Committed), (11, RecordState::Pending)]
    {
        assert_eq!(
            broker.read_record(&context(), &topic(), PartitionId(0), Offset(offset)).await.unwrap().1,
            state
        );
    }
}

#[tokio::test(start_paused = true)]
async fn pages_are_bounded_by_decompressed_bytes_and_charged_to_the_quota() {
    let node = Node::start(config()).await;
    node.topic("orders", 1, TopicSettings::default()).await;
    let large = body(&[testing::record(&vec![b'x'; 1 << 20], None)]);
    for compression in
        [Compression::None, Compression::None, Compression::Lz4, Compression::Zstd, Compression::Zstd]
    {
        node.produce(batch_of(&topic(), &large, 1, compression, None)).await.unwrap();
    }
    let (records, pages) = read_all(&node.broker, query(1, 100)).await;
    assert_eq!((offsets(&records), pages), (vec![0, 1, 2, 3, 4], 2));

    let reader = node.reader_ahead_by(Duration::ZERO).await;
    let search = Query { search: Some("é".into()), scan_bytes: 3 << 20, ..query(1, 100) };
    let page = node.broker.browse(&reader, &search).await.unwrap();
    assert_eq!((page.records.len(), page.scanned_bytes, page.remaining), (0, 2 * large.len(), 3));
    assert_eq!(
        node.broker.browse(&reader, &search).await.unwrap_err().describe().reason,
        Reason::QuotaExceeded
    );
}

#[tokio::test(start_paused = true)]
async fn a_cursor_survives_the_loss_of_a_leader() {
    let mut cluster = start(3, 3).await;
    fill(&cluster, 3, 12).await;
    let (all, _) = read_all(cluster.broker(VIEWER), query(3, 100)).await;
    let first = cluster.broker(VIEWER).browse(&context(), &query(3, 10)).await.unwrap();
    let victim = (0..3).map(|partition| leader(&cluster, partition)).find(|node| *node != VIEWER).unwrap();
    cluster.kill(victim);
    let (rest, _) = read_all(cluster.broker(VIEWER), Query { before: first.next, ..query(3, 10) }).await;
    assert_eq!(positions(&rest), positions(&all[..all.len() - 10]));
}

#[tokio::test(start_paused = true)]
async fn unavailable_partitions_are_named_and_the_others_returned() {
    let mut cluster = start(3, 1).await;
    fill(&cluster, 3, 12).await;
    let script = Script { from: VIEWER, name: "Browse".to_owned(), replies: vec![None], attempts: 0 };
    cluster.replace_script(Some(script));
    let page = cluster.broker(VIEWER).browse(&context(), &query(3, 100)).await.unwrap();
    assert_eq!((page.records.len(), page.unavailable.len()), (10, 2));
    assert!(
        page.unavailable.iter().all(|missing| missing.failure.message.ends_with("did not respond within 3s")),
        "{:?}",
        page.unavailable
    );
    assert_eq!(cluster.replace_script(None).unwrap().attempts, 2);
    let lost = (0..3).find(|partition| leader(&cluster, *partition) == OTHER).unwrap();
    cluster.kill(OTHER);
    let page = cluster.broker(VIEWER).browse(&context(), &query(3, 100)).await.unwrap();
    assert_eq!((page.records.len(), page.unavailable[0].partition), (20, PartitionId(lost)));
}

#[tokio::test(start_paused = true)]
async fn a_search_counts_the_records_after_its_page() {
    let cluster = start(7, 1).await;
    fill(&cluster, 7, 70).await;
    let broker = cluster.broker(VIEWER);
    let (all, _) = read_all(broker, query(7, 1000)).await;
    for direction in [Direction::Older, Direction::Newer] {
        for (text, limit, scan_bytes) in [
            ("hay", 100, SCAN_MAX_BYTES),
            ("hay", 10, SCAN_MAX_BYTES),
            ("needle", 3, SCAN_MAX_BYTES),
            ("absent", 100, 20_000),
        ] {
            let query = Query { direction, search: Some(text.into()), scan_bytes, ..query(7, limit) };
            let page = broker.browse(&context(), &query).await.unwrap();
            let older = all.partition_point(|record| record.before() < page.next.unwrap());
            let expected = if direction == Direction::Older { older } else { all.len() - older };
            assert_eq!(page.remaining, expected as u64, "{query:?}");
        }
    }
}

#[test]
fn a_search_is_literal_and_ignores_case_in_every_script() {
    let longest = "k".repeat(SEARCH_MAX_BYTES);
    for (text, value, is_match) in [
        ("MÜNCHEN", "München", true),
        ("москва", "МОСКВА", true),
        ("ΟΔΟΣ", "οδος", true),
        ("(a #\\", "(A #\\", true),
        (longest.as_str(), longest.as_str(), true),
        ("e", "é", false),
        ("a.c", "abc", false),
    ] {
        let (_, pattern) = scan::compile(&Query { search: Some(text.into()), ..query(1, 1) }).unwrap();
        let binary = [&[0xff_u8][..], value.as_bytes()].concat();
        assert_eq!(pattern.unwrap().is_match(&binary), is_match, "{text}");
    }
}
