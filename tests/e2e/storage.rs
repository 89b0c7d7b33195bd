//! A node whose data directory disappears, one whose files cannot be read, and one with few file descriptors.

use crate::connections::PREFACE;
use flotilla_proto::v1::TopicConfig;
use flotilla_testkit::PROGRESS;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::wire::{Wire, batch, request};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

const TOPIC: &str = "orders";

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_data_directory_is_renamed_acknowledges_nothing_and_exits() {
    let mut cluster = Cluster::start(1, "").await;
    let node = cluster.node(1);
    let mut wire = Wire::to(&node.client());
    wire.create_topic(TOPIC, 1, 1, TopicConfig::default()).await;
    assert_eq!(wire.produce_in_time(request(TOPIC, 0, batch(&[b"kept"]))).await.error, None);
    std::fs::rename(&node.data, node.data.with_extension("moved")).unwrap();
    let response = wire.produce(request(TOPIC, 0, batch(&[b"lost"]))).await;
    assert!(!response.is_ok_and(|response| response.error.is_none()), "it was acknowledged");
    assert_eq!(node.wait_exit(PROGRESS).await.and_then(|status| status.code()), Some(70));
    assert!(node.log_end().contains("deleted, renamed, replaced or unmounted"), "{}", node.log_end());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_cannot_be_read_fails_the_start_and_is_named() {
    let mut cluster = Cluster::start(1, "").await;
    let node = cluster.node(1);
    node.kill();
    std::fs::write(node.data.join("peers"), "").unwrap();
    for name in ["peers", "identity", "marker", "db/CURRENT"] {
        let (path, aside) = (node.data.join(name), node.directory.join("aside"));
        std::fs::rename(&path, &aside).unwrap();
        // A link to itself cannot be opened, even by root.
        std::os::unix::fs::symlink(&path, &path).unwrap();
        node.start();
        let status = node.wait_exit(PROGRESS).await.expect("the node exits");
        let log = node.log_end();
        assert_eq!(status.code(), Some(1), "{name}: {log}");
        assert!(log.lines().last().is_some_and(|line| line.contains(name)), "{name}: {log}");
        std::fs::rename(&aside, &path).unwrap();
    }
    node.start();
    node.wait_ready(PROGRESS).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_on_all_ports_leave_the_store_its_descriptors() {
    let mut cluster = Cluster::new(1, "[store]\nmemory = \"16MiB\"\nblob_file_bytes = \"1MiB\"");
    let node = cluster.node(1);
    node.run_within(["prlimit", "--nofile=128:300"].map(str::to_owned).into());
    node.start();
    node.wait_ready(PROGRESS).await;
    assert_eq!(node.metric("process_max_fds", "") as u64, 300, "the soft limit is raised");
    let mut wire = Wire::to(&node.client());
    wire.create_topic(TOPIC, 1, 1, TopicConfig::default()).await;
    let mut idle = Vec::new();
    for (address, sent) in [(node.client(), PREFACE), (node.peer(), PREFACE), (node.http(), &b""[..])] {
        for _ in 0..300 {
            let mut connection = TcpStream::connect(&address).await.unwrap();
            // The node may have closed it already.
            connection.write_all(sent).await.ok();
            idle.push(connection);
        }
    }
    // Small commits fill memtables and large ones segments; both need new files.
    for len in [100_000, 500_000].repeat(40) {
        assert_eq!(wire.produce_in_time(request(TOPIC, 0, batch(&[&vec![7; len]]))).await.error, None);
    }
    assert_eq!(wire.read(TOPIC, 0, 0, 80).await.unwrap().len(), 80);
    node.wait_ready(PROGRESS).await;
    let log = std::fs::read_to_string(node.log()).unwrap();
    assert!(log.contains("the limit on open files is 300") && !log.contains("Too many open files"), "{log}");
    cluster.assert_healthy();
}
