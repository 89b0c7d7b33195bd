//! A node with a long log is back soon.

use flotilla_client::{Options, ProducerOptions, Record, types};
use flotilla_proto::v1::TopicConfig;
use flotilla_testkit::PROGRESS;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::wire::Wire;
use flotilla_tests::workload::encode;
use flotilla_types::time::{Clock, SystemClock};
use std::time::Duration;

const TOPIC: &str = "archive";
const VALUE_BYTES: usize = 64 << 10;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: scripts/soak"]
async fn a_node_with_a_long_log_serves_again() {
    // The promise is for 1 GiB; FLOTILLA_LOG_MIB tries another size.
    let mebibytes: u64 =
        std::env::var("FLOTILLA_LOG_MIB").ok().and_then(|text| text.parse().ok()).unwrap_or(1024);
    let mut cluster = Cluster::start(1, "").await;
    let address = cluster.nodes[0].client();
    Wire::to(&address).create_topic(TOPIC, 1, 1, TopicConfig::default()).await;
    let client =
        flotilla_client::Client::connect([address.clone()], Options::default()).await.expect("connects");
    let options = ProducerOptions { compression: types::Compression::None, ..ProducerOptions::default() };
    let producer = client.producer(options);
    let records = mebibytes * (1 << 20) / VALUE_BYTES as u64;
    let mut last = None;
    for value in 0..records {
        let record = Record::new(encode(value, VALUE_BYTES));
        last = Some(producer.send_to(TOPIC, types::PartitionId(0), record).await.expect("taken"));
    }
    let end = last.expect("at least one").await.expect("stored").offset.get() + 1;
    assert_eq!(end, records);

    let clock = SystemClock::new();
    for (how, stop) in [("SIGKILL", true), ("SIGTERM", false)] {
        if stop {
            cluster.node(1).kill();
        } else {
            cluster.node(1).terminate();
            cluster.node(1).wait_exit(Duration::from_secs(30)).await.expect("stops when asked");
        }
        let began = clock.monotonic();
        cluster.node(1).start();
        cluster.node(1).wait_ready(PROGRESS).await;
        let ready = clock.monotonic().since(began);
        let mut wire = Wire::to(&address);
        wire.leader(TOPIC, 0).await;
        let (start, bound) = wire.bounds(TOPIC, 0).await.expect("the leader answers");
        assert_eq!((start, bound), (0, records), "after {how}");
        wire.read(TOPIC, 0, records - 1, records).await.expect("the last record is there");
        wire.read(TOPIC, 0, 0, 1).await.expect("the first record is there");
        let served = clock.monotonic().since(began);
        println!(
            "figure: after {how} with {mebibytes} MiB of log: ready in {ready:?}, first reads in {served:?}"
        );
    }
    cluster.assert_healthy();
}
