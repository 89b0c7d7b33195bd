//! A record whose message id is known is not appended again: by the next leader, by a replica that was brought up to
//! date by a snapshot, and after all nodes were killed. That includes the records that retention has deleted.

use flotilla_client::{Client, Delivery, ProducerOptions, Record, types};
use flotilla_proto::v1::TopicConfig;
use flotilla_testkit::PROGRESS;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::wire::Wire;
use flotilla_tests::workload::{client, encode};
use std::collections::VecDeque;
use std::time::Duration;

const TOPIC: &str = "payments";
const HERE: types::PartitionId = types::PartitionId(0);
const VALUE_BYTES: usize = 256 << 10;

/// Sends the next records, each with an id, and notes the offset of each.
async fn fill(client: &Client, offsets: &mut Vec<u64>, count: usize) {
    let options = ProducerOptions { compression: types::Compression::None, ..ProducerOptions::default() };
    let producer = client.producer(options);
    let mut waiting = VecDeque::new();
    let first = offsets.len();
    for number in first..first + count {
        let record = Record::new(encode(number as u64, VALUE_BYTES)).message_id(format!("payment-{number}"));
        waiting.push_back(producer.send_to(TOPIC, HERE, record).await.expect("taken"));
        if waiting.len() > 20 {
            note(waiting.pop_front(), offsets).await;
        }
    }
    while !waiting.is_empty() {
        note(waiting.pop_front(), offsets).await;
    }
}

async fn note(oldest: Option<Delivery>, offsets: &mut Vec<u64>) {
    let Some(delivery) = oldest else { return };
    let stored = delivery.await.expect("two of three nodes are there");
    assert!(!stored.duplicate, "{stored:?} is new");
    offsets.push(stored.offset.get());
}

/// Sends every record again, as another producer that retries records of unknown outcome.
async fn all_are_known(cluster: &Cluster, offsets: &[u64]) {
    let client = client(cluster).await;
    let producer = client.producer(ProducerOptions::default());
    let mut again = Vec::new();
    for number in 0..offsets.len() {
        let record = Record::new("again").message_id(format!("payment-{number}"));
        again.push(producer.send_to(TOPIC, HERE, record).await.expect("taken"));
    }
    for ((number, first), delivery) in offsets.iter().enumerate().zip(again) {
        let stored = delivery.await.unwrap_or_else(|error| panic!("payment {number}: {error}"));
        assert_eq!((stored.duplicate, stored.offset.get()), (true, *first), "payment {number}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: scripts/soak"]
async fn message_ids_outlive_leaders_snapshots_and_restarts() {
    let mut cluster = Cluster::start(3, "[broker]\nretention_interval = \"500ms\"\n").await;
    let mut wire = Wire::to(&cluster.nodes[0].client());
    let window = prost_types::Duration { seconds: 3600, nanos: 0 };
    let config =
        TopicConfig { retention_bytes: 16 << 20, dedup_window: Some(window), ..TopicConfig::default() };
    wire.create_topic(TOPIC, 1, 3, config).await;
    let client = client(&cluster).await;
    let mut offsets = Vec::new();
    fill(&client, &mut offsets, 8).await;
    all_are_known(&cluster, &offsets).await;

    let leader = wire.leader(TOPIC, 0).await;
    let away = (1..=3).find(|id| *id != leader).expect("three nodes");
    cluster.node(away).kill();
    let mut leader_wire = Wire::to(&cluster.node(leader).client());
    // Checkpoints are made every 64 MiB, and the log is purged up to one of them.
    let mut start = 0;
    for _ in 0..20 {
        fill(&client, &mut offsets, 80).await;
        tokio::time::sleep(Duration::from_millis(700)).await;
        (start, _) = leader_wire.bounds(TOPIC, 0).await.expect("the leader is there");
        if start > 400 {
            break;
        }
    }
    assert!(start > 400, "retention moved the log's start to {start} only");
    cluster.node(away).start();
    cluster.node(away).wait_ready(PROGRESS).await;
    Wire::to(&cluster.node(leader).client()).transfer(TOPIC, 0, away).await;
    let installed = cluster.node(away).metric("flotilla_raft_snapshots_installed_total", "");
    assert!(installed >= 1.0, "it came up to date by a snapshot: {installed}");
    all_are_known(&cluster, &offsets).await;
    fill(&client, &mut offsets, 1).await;

    for node in &mut cluster.nodes {
        node.kill();
    }
    cluster.start_all().await;
    all_are_known(&cluster, &offsets).await;
    cluster.assert_healthy();
}
