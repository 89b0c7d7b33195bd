//! Measures how long a node takes to heal, and the produce latency meanwhile. Only completeness is asserted.

use crate::groups_join::percentile;
use flotilla_client::{ProducerOptions, Record, types};
use flotilla_proto::v1::TopicConfig;
use flotilla_testkit::PROGRESS;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::digest::Digest;
use flotilla_tests::history::{Event, History, Operation, Stage};
use flotilla_tests::wire::Wire;
use flotilla_tests::workload::{Load, Running, client, encode, judge, scan, scan_replicas};
use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;

/// Holds the data to rebuild.
const ARCHIVE: &str = "archive";
/// Receives the load whose latency is measured.
const LIVE: &str = "orders";
const LIVE_PARTITIONS: u32 = 3;
const NODE: u32 = 2;

/// Writes the values `0..records` to the partitions in turn, uncompressed.
async fn fill(cluster: &Cluster, partitions: u32, records: u64, value_bytes: usize) {
    let options = ProducerOptions { compression: types::Compression::None, ..ProducerOptions::default() };
    let client = client(cluster).await;
    let producer = client.producer(options);
    let mut deliveries = Vec::new();
    for value in 0..records {
        let partition = types::PartitionId((value % u64::from(partitions)) as u32);
        let record = Record::new(encode(value, value_bytes));
        deliveries.push(producer.send_to(ARCHIVE, partition, record).await.expect("the record is valid"));
    }
    for delivery in deliveries {
        delivery.await.expect("all nodes are running");
    }
}

/// Describes the rate and the p99 latency of the sends that started within `window`.
fn describe_sends(events: &[Event], window: Range<u64>) -> String {
    let (mut started, mut latencies) = (HashMap::new(), Vec::new());
    for event in events {
        let Operation::Send { value, .. } = event.operation else { continue };
        if event.stage == Stage::Invoke {
            started.insert(value, event.at);
        } else if let Some(start) = started.remove(&value).filter(|start| window.contains(start)) {
            assert_eq!(event.stage, Stage::Ok, "{event:?}");
            latencies.push(Duration::from_nanos(event.at - start));
        }
    }
    latencies.sort_unstable();
    let rate = latencies.len() as f64 / Duration::from_nanos(window.end - window.start).as_secs_f64();
    format!("{:.1?} at {rate:.0} records/s", percentile(&latencies, 99))
}

async fn measure(partitions: u32, records: u64, value_bytes: usize) {
    let mut cluster = Cluster::start(3, "").await;
    let mut wire = Wire::to(&cluster.nodes[0].client());
    for (topic, count) in [(ARCHIVE, partitions), (LIVE, LIVE_PARTITIONS)] {
        wire.create_topic(topic, count as i32, 3, TopicConfig::default()).await;
    }
    fill(&cluster, partitions, records, value_bytes).await;
    // The window of records in flight is large, so that slow responses do not lower the rate.
    let pause = Duration::from_millis(3);
    let load =
        Load { readers: 0, value_bytes: 1024, in_flight: 10_000, pause, ..Load::to(LIVE, LIVE_PARTITIONS) };
    let running = Running::start(&cluster, load).await;
    // Neither window includes the flushes after the fill or the failover after the kill.
    running.acknowledges(5000, PROGRESS).await;
    let start = running.history.now();
    running.acknowledges(5000, PROGRESS).await;
    let before = start..running.history.now();
    running.acknowledges(500, PROGRESS).await;
    let node = cluster.node(NODE);
    node.kill();
    std::fs::remove_dir_all(&node.data).expect("within the test's directory");
    running.acknowledges(1000, PROGRESS).await;
    let start = running.history.now();
    node.start();
    node.wait_ready(PROGRESS * 3).await;
    let during = start..running.history.now();
    let history = running.stop().await;
    let events = history.events();
    let healing = Duration::from_nanos(during.end - during.start);
    println!(
        "figure: a node with {} MiB in {partitions} partitions healed in {healing:.1?}; produce p99 before {}, during {}",
        (records * value_bytes as u64) >> 20,
        describe_sends(&events, before),
        describe_sends(&events, during),
    );

    scan(&cluster, LIVE, LIVE_PARTITIONS, &history).await;
    scan_replicas(&cluster, LIVE, LIVE_PARTITIONS, &[NODE], &history).await;
    judge(&cluster, &history);
    let rebuilt = History::default();
    scan_replicas(&cluster, ARCHIVE, partitions, &[NODE], &rebuilt).await;
    let scans = Digest::of(&rebuilt.events()).scans;
    let mut values: Vec<u64> = scans.iter().flat_map(|scan| &scan.records).map(|(_, value)| *value).collect();
    values.sort_unstable();
    assert!(values.iter().copied().eq(0..records), "node {NODE} has {} of {records} records", values.len());
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: scripts/soak"]
async fn a_node_with_two_gibibytes_heals() {
    measure(16, 32 << 10, 64 << 10).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: scripts/soak"]
async fn a_node_with_a_thousand_partitions_heals() {
    measure(1000, 10_000, 1024).await;
}
