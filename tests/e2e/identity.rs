//! Nodes that start from an old copy or an empty directory stay out of consensus, and every node reports why.

use flotilla_proto::v1;
use flotilla_testkit::{PROGRESS, until};
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::run;
use flotilla_tests::wire::Wire;
use std::path::Path;
use std::process::Command;

/// Keeps a node in quarantine, so that a test can observe it.
const NO_HEALING: &str = "[heal]\nautomatic = false\n";

pub(crate) fn produce(cluster: &Cluster, record: &str) {
    run(cluster, &["produce", "orders"], &format!("{record}\n")).succeeded();
}

pub(crate) async fn cluster_with_record(settings: &str) -> Cluster {
    let cluster = Cluster::start(3, settings).await;
    run(&cluster, &["topic", "create", "orders", "--replication-factor", "3"], "").succeeded();
    produce(&cluster, "first");
    cluster
}

pub(crate) async fn assert_recovers(cluster: &mut Cluster, records: &str) {
    cluster.start_all().await;
    run(cluster, &["cluster", "health", "--exit-when-healthy", "--timeout", "2m"], "").succeeded();
    let read = run(cluster, &["consume", "orders", "-o", "start", "--until-end"], "").succeeded();
    assert_eq!(read.out, records);
    cluster.assert_healthy();
}

pub(crate) fn copy(from: &Path, to: &Path) {
    assert!(
        Command::new("cp")
            .arg("-a")
            .arg(from)
            .arg(to)
            .status()
            .expect("within the test's directory")
            .success()
    );
}

pub(crate) fn replace(data: &Path, with: &Path) {
    std::fs::remove_dir_all(data).expect("within the test's directory");
    std::fs::rename(with, data).expect("within the test's directory");
}

pub(crate) async fn not_ready(cluster: &mut Cluster, id: u32, reason: &str) {
    until(reason, async || match cluster.node(id).get("/readyz") {
        Some((503, why)) if why.contains(reason) => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
}

/// Waits until the health report of node `at` has `status`, and `reason` in its check `quarantine`.
async fn reported(cluster: &mut Cluster, at: u32, status: v1::health::Status, reason: &str) {
    let address = cluster.node(at).client();
    until(reason, async || {
        let response = Wire::to(&address).cluster.get_health(v1::GetHealthRequest {}).await;
        let health = response.map_err(|status| status.to_string())?.into_inner();
        let is_named = health.checks.iter().any(|c| c.name == "quarantine" && c.detail.contains(reason));
        if is_named && health.status() == status { Ok(()) } else { Err(format!("{health:?}")) }
    })
    .await;
}

/// The copy is taken while node 3 is down, so only node 1 can expose it.
#[tokio::test(flavor = "multi_thread")]
async fn an_old_copy_forms_no_majority_with_a_node_that_is_behind() {
    let mut cluster = cluster_with_record(NO_HEALING).await;
    let data = cluster.node(2).data.clone();
    let (old, newer) = (data.with_file_name("old"), data.with_file_name("newer"));
    cluster.node(3).kill();
    cluster.node(2).kill();
    copy(&data, &old);
    cluster.node(2).start();
    produce(&cluster, "second");
    cluster.node(1).terminate();
    cluster.node(1).wait_exit(PROGRESS).await.expect("it stops");
    cluster.node(2).kill();
    std::fs::rename(&data, &newer).unwrap();
    std::fs::rename(&old, &data).unwrap();
    cluster.node(2).start();
    cluster.node(3).start();
    not_ready(&mut cluster, 2, "the data directory is a copy; waiting for node 1").await;
    reported(&mut cluster, 3, v1::health::Status::Unhealthy, "node 2: the data directory is a copy").await;

    cluster.node(1).start();
    let reason = "the data directory is an old copy";
    not_ready(&mut cluster, 2, reason).await;
    for at in 1..=3 {
        reported(&mut cluster, at, v1::health::Status::Degraded, &format!("node 2: {reason}")).await;
    }
    cluster.node(1).kill();
    cluster.node(2).kill();
    cluster.node(2).start();
    not_ready(&mut cluster, 2, reason).await;

    cluster.node(2).kill();
    replace(&data, &newer);
    assert_recovers(&mut cluster, "first\nsecond\n").await;
}

/// Without `origin` the copy is like a disk snapshot, so it starts while no peer runs.
#[tokio::test(flavor = "multi_thread")]
async fn a_running_node_quarantines_itself_when_a_peer_exposes_it() {
    let mut cluster = cluster_with_record(NO_HEALING).await;
    let data = cluster.node(2).data.clone();
    let (old, newer) = (data.with_file_name("old"), data.with_file_name("newer"));
    cluster.node(3).kill();
    cluster.node(2).kill();
    copy(&data, &old);
    std::fs::remove_file(old.join("origin")).unwrap();
    cluster.node(2).start();
    produce(&cluster, "second");
    cluster.node(1).terminate();
    cluster.node(1).wait_exit(PROGRESS).await.expect("it stops");
    cluster.node(2).kill();
    std::fs::rename(&data, &newer).unwrap();
    std::fs::rename(&old, &data).unwrap();
    cluster.node(2).start();
    not_ready(&mut cluster, 2, "controller has no leader").await;

    cluster.node(1).start();
    not_ready(&mut cluster, 2, "the data directory is an old copy").await;
    cluster.node(2).kill();
    replace(&data, &newer);
    assert_recovers(&mut cluster, "first\nsecond\n").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_directories_create_no_second_cluster() {
    let mut cluster = cluster_with_record("").await;
    let reason = "the data directory was lost or replaced";
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    for (id, init) in [(2, "--init=all"), (3, "--init=majority")] {
        let node = cluster.node(id);
        std::fs::rename(&node.data, node.data.with_file_name("kept")).unwrap();
        node.init = init;
    }
    cluster.node(2).start();
    not_ready(&mut cluster, 2, "to confirm that the cluster is new").await;
    cluster.node(1).start();
    not_ready(&mut cluster, 2, reason).await;
    cluster.node(3).start();
    not_ready(&mut cluster, 3, reason).await;
    for (at, wiped) in [(1, 2), (1, 3), (2, 3), (3, 2)] {
        reported(&mut cluster, at, v1::health::Status::Unhealthy, &format!("node {wiped}: {reason}")).await;
    }
    for id in [2, 3] {
        let node = cluster.node(id);
        node.kill();
        assert!(!node.data.join("db").exists(), "node {id} created a store");
        replace(&node.data, &node.data.with_file_name("kept"));
    }
    assert_recovers(&mut cluster, "first\n").await;
}
