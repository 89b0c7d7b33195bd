//! Nodes with the threads and peer connections of a large machine.

use flotilla_testkit::PROGRESS;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::wire::Wire;
use flotilla_tests::workload::{Load, Running, judge, scan};

const TOPIC: &str = "orders";
const PARTITIONS: u32 = 12;

/// Eight idempotent producers write to all partitions while a leader is killed and restarted. The history shows that no
/// acknowledged record is lost, duplicated or reordered.
#[tokio::test(flavor = "multi_thread")]
async fn records_survive_a_killed_leader_with_eight_raft_and_client_threads() {
    let mut cluster = Cluster::new(3, "[peer]\nthreads = 8\n");
    for node in &mut cluster.nodes {
        node.set_variable("TOKIO_WORKER_THREADS", "8");
    }
    cluster.start_all().await;
    Wire::to(&cluster.nodes[0].client())
        .create_topic(TOPIC, PARTITIONS.cast_signed(), 3, flotilla_proto::v1::TopicConfig::default())
        .await;
    let load = Load { producers: 8, in_flight: 32, ..Load::to(TOPIC, PARTITIONS) };
    let running = Running::start(&cluster, load).await;
    running.acknowledges(2000, PROGRESS).await;

    let leader = cluster.leader(TOPIC, 0).await;
    running.history.fault(format!("killed: node {leader}"));
    cluster.node(leader).kill();
    running.acknowledges(2000, PROGRESS).await;
    cluster.node(leader).start();
    cluster.node(leader).wait_ready(PROGRESS).await;
    running.acknowledges(2000, PROGRESS).await;

    let history = running.stop().await;
    scan(&cluster, TOPIC, PARTITIONS, &history).await;
    judge(&cluster, &history);
    cluster.assert_healthy();
}
