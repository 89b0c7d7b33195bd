//! A node whose data directory is empty, damaged or outdated rebuilds its replicas from its peers.

use crate::identity::{assert_recovers, cluster_with_record, copy, not_ready, produce, replace};
use crate::mixed_load::MixedLoad;
use flotilla_proto::v1;
use flotilla_testkit::{PROGRESS, until};
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::flotilla;
use flotilla_tests::strikes;
use flotilla_tests::wire::Wire;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The entries of `directory` whose names match, in order.
fn entries(directory: &Path, matches: impl Fn(&str) -> bool) -> BTreeSet<PathBuf> {
    let all = std::fs::read_dir(directory).expect("the directory exists").flatten();
    all.filter(|entry| matches(&entry.file_name().to_string_lossy())).map(|entry| entry.path()).collect()
}

/// Flips a bit in the first record of the oldest write-ahead log, which is before the marker.
fn damage_log(data: &Path) {
    let logs = entries(&data.join("db"), |name| name.rsplit('.').next() == Some("log"));
    let path = logs.first().expect("a store has a write-ahead log");
    let mut bytes = std::fs::read(path).expect("the file exists");
    bytes[10] ^= 1;
    std::fs::write(path, bytes).expect("within the test's directory");
}

/// Waits until the node is ready, the cluster is healthy and the quarantined files are deleted.
pub(crate) async fn healed(cluster: &mut Cluster, id: u32) {
    cluster.node(id).allow_new_store();
    cluster.node(id).wait_ready(PROGRESS).await;
    flotilla(cluster, "cluster health --exit-when-healthy --timeout 2m", "").succeeded();
    let data = cluster.node(id).data.clone();
    until("the deletion of the quarantined files", async || {
        let left = entries(&data, |name| name.starts_with("quarantined-"));
        if left.is_empty() { Ok(()) } else { Err(format!("{left:?}")) }
    })
    .await;
}

/// In the end no original store is left, so all records, offsets, transactions and leases were rebuilt.
#[tokio::test(flavor = "multi_thread")]
async fn all_disks_are_replaced_in_turn_under_load() {
    let mut cluster = Cluster::start(3, "").await;
    let load = MixedLoad::start(&mut cluster).await;

    cluster.node(2).init = "";
    for id in 1..=3 {
        load.wait_for_progress().await;
        load.history().fault(format!("node {id} loses its store"));
        let node = cluster.node(id);
        let store = node.store_id();
        node.kill();
        if id == 3 {
            damage_log(&node.data);
        } else {
            std::fs::remove_dir_all(&node.data).unwrap();
        }
        node.start();
        healed(&mut cluster, id).await;
        assert_ne!(cluster.node(id).store_id(), store, "node {id}");
        load.history().healed();
    }
    load.wait_for_progress().await;
    load.finish(&mut cluster).await.verify(&cluster, &[1, 2, 3]).await;
    let log = std::fs::read_to_string(cluster.node(3).log()).unwrap();
    assert!(log.contains("deleted the quarantined store"), "{log}");
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_partition_stays_unavailable_until_its_directory_returns() {
    let mut cluster = cluster_with_record("").await;
    flotilla(&cluster, "topic create single --replication-factor 1", "").succeeded();
    flotilla(&cluster, "produce single", "only copy\n").succeeded();
    let id = cluster.leader("single", 0).await;
    let node = cluster.node(id);
    let original = node.data.with_file_name("original");
    node.kill();
    std::fs::rename(&node.data, &original).unwrap();
    node.start();
    node.wait_ready(PROGRESS).await;

    let mut wire = Wire::to(&node.client());
    let lost = [v1::TopicPartition { topic: "single".to_owned(), partition: 0 }];
    until("a report of the lost partition", async || {
        let response = wire.cluster.get_health(v1::GetHealthRequest {}).await;
        let health = response.map_err(|status| status.to_string())?.into_inner();
        let is_named = health.checks.iter().any(|check| check.name == "healing" && check.partitions == lost);
        let is_unhealthy = health.status() == v1::health::Status::Unhealthy;
        if is_named && is_unhealthy { Ok(()) } else { Err(format!("{health:?}")) }
    })
    .await;
    produce(&cluster, "second");
    until("a read from the rebuilt replica", async || {
        wire.transfer("orders", 0, id).await;
        wire.read("orders", 0, 0, 2).await.map(|records| assert_eq!(records.len(), 2))
    })
    .await;
    for address in cluster.endpoints() {
        let bounds = Wire::to(&address).bounds("single", 0).await;
        assert!(bounds.is_err(), "{address} serves the lost partition: {bounds:?}");
    }

    let node = cluster.node(id);
    node.kill();
    replace(&node.data, &original);
    node.allow_new_store();
    assert_recovers(&mut cluster, "first\nsecond\n").await;
    let read = flotilla(&cluster, "consume single -o start --until-end", "").succeeded();
    assert_eq!(read.out, "only copy\n");
}

/// Restarts node 2 on a copy of its directory that lacks `record`, which the node has acknowledged.
async fn restore_old_copy(cluster: &mut Cluster, record: &str) {
    let data = cluster.node(2).data.clone();
    let old = data.with_file_name("old");
    cluster.node(2).kill();
    copy(&data, &old);
    strikes::restart(cluster, &[2]).await;
    cluster.node(3).kill();
    produce(cluster, record);
    strikes::restart(cluster, &[3]).await;
    cluster.node(2).kill();
    replace(&data, &old);
    cluster.node(2).start();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_copy_heals_and_a_second_quarantine_waits_for_the_operator() {
    let mut cluster = cluster_with_record("").await;
    let first = cluster.node(2).store_id();
    restore_old_copy(&mut cluster, "second").await;
    healed(&mut cluster, 2).await;
    let second = cluster.node(2).store_id();
    assert_ne!(second, first);

    restore_old_copy(&mut cluster, "third").await;
    not_ready(&mut cluster, 2, "flotilla node heal 2").await;
    cluster.node(2).kill();
    cluster.node(2).start();
    not_ready(&mut cluster, 2, "flotilla node heal 2").await;
    assert_eq!(cluster.node(2).store_id(), second);
    flotilla(&cluster, "node heal 2", "").succeeded();
    healed(&mut cluster, 2).await;
    assert_ne!(cluster.node(2).store_id(), second);
    assert_recovers(&mut cluster, "first\nsecond\nthird\n").await;
}
