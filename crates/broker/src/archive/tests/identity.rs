//! Nodes whose bucket or settings are not those of the cluster.

use super::site::{DAY, SECOND, Site, damage, read_restored, tiered};
use crate::archive::point::Point;
use crate::testing::context;
use flotilla_store::MemoryBucket;
use flotilla_testkit::{eventually, until};
use flotilla_types::{NodeId, ShardId};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::sleep;

/// Has ten records that are only in the archive.
async fn with_remote_records(nodes: usize) -> (Site, Vec<u64>) {
    let site = Site::start_with(nodes, tiered(), |archive| archive.retention = 10 * SECOND).await;
    let written = site.write(10).await;
    site.await_remote().await;
    site.flush().await;
    (site, written)
}

async fn assert_nothing_is_released(site: &Site, written: &mut Vec<u64>) {
    let before = site.state().await.entries_start();
    written.extend(site.write(10).await);
    sleep(15 * SECOND).await;
    assert_eq!(site.state().await.entries_start(), before);
    assert!(site.health().await.is_err());
}

async fn assert_recovers(site: &Site, written: &[u64]) {
    site.await_remote().await;
    site.flush().await;
    site.await_healthy().await;
    assert_eq!(site.read().await, written);
    assert_eq!(read_restored(&site.bucket).await, written);
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_private_directory_releases_nothing_and_continues_when_the_volume_returns() {
    // The nodes, whether all or only the partition's leader lose the volume, and whether their directories have a copy.
    for (nodes, is_all, has_copy) in [(1, true, false), (3, false, false), (3, false, true), (3, true, true)]
    {
        println!("{nodes} nodes, all: {is_all}, with a copy: {has_copy}");
        let ((mut site, mut written), mut mounts) = (with_remote_records(nodes).await, BTreeMap::new());
        for node in site.cluster.ids() {
            mounts.insert(node, site.bucket.new_mount());
            site.cluster.restart_archiving(node, Some(Arc::new(mounts[&node].clone())), None).await;
        }
        // The leaders return to their preferred nodes.
        sleep(40 * SECOND).await;
        let leader = site.leader().await.0.node();
        mounts.retain(|node, _| is_all || *node == leader);
        for mount in mounts.values() {
            mount.unmount(
                site.bucket.with_objects(|objects| if has_copy { objects.clone() } else { BTreeMap::new() }),
            );
        }
        assert_nothing_is_released(&site, &mut written).await;
        for mount in mounts.values() {
            assert_eq!(mount.remount().is_empty(), !has_copy);
        }
        assert_recovers(&site, &written).await;
        site.lose();
    }
}

#[tokio::test(start_paused = true)]
async fn a_directory_that_is_not_shared_is_never_adopted() {
    let mut site = Site::start_with(3, tiered(), |_| {}).await;
    for node in site.cluster.ids() {
        site.cluster
            .restart_archiving(node, Some(Arc::new(MemoryBucket::new("memory://private"))), None)
            .await;
    }
    site.await_problem("the nodes must share that location").await;
    assert!(site.broker().adopt_archive(&context()).await.is_err());
    assert_nothing_is_released(&site, &mut Vec::new()).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_url_needs_every_chunk_and_a_removed_url_is_reported() {
    let (mut site, mut written) = with_remote_records(1).await;
    let (old, new) = (site.bucket.clone(), MemoryBucket::new("memory://new"));
    let copy = || old.with_objects(|from| new.with_objects(|to| to.extend(from.clone())));
    copy();
    written.extend(site.write(10).await);
    site.await_remote().await;
    site.cluster.restart_archiving(NodeId(1), None, None).await;
    site.await_problem("topic orders are only in the archive; set archive.url to memory://test again").await;
    assert!(site.health().await.is_err());

    site.cluster.restart_archiving(NodeId(1), Some(Arc::new(new.clone())), None).await;
    site.await_problem("copy the objects from memory://test again").await;
    assert_nothing_is_released(&site, &mut written).await;
    copy();
    site.bucket = new;
    assert_recovers(&site, &written).await;
}

#[tokio::test(start_paused = true)]
async fn an_emptied_bucket_is_used_only_after_its_adoption_and_then_receives_everything() {
    let site = Site::start_with(1, Default::default(), |_| {}).await;
    let written = site.write(200).await;
    site.await_sealed().await;
    site.flush().await;
    // One of the two objects that identify the archive is enough.
    damage(&site.bucket, &site.backup(ShardId::CONTROLLER).await.1, None);
    site.flush().await;
    site.bucket.with_objects(BTreeMap::clear);
    site.await_problem("flotilla archive adopt").await;
    until("failed rounds", async || site.status().await.failed_rounds > 2).await;
    assert!(site.keys("/").is_empty());
    site.broker().adopt_archive(&context()).await.unwrap();
    until("a verified point", async || site.status().await.last_verified).await;
    assert_eq!((site.health().await, read_restored(&site.bucket).await), (Ok(()), written));
}

#[tokio::test(start_paused = true)]
async fn a_point_of_a_copy_of_the_cluster_stops_it_and_all_deletions() {
    let (site, mut written) = with_remote_records(1).await;
    let objects = site.broker().core.objects.clone().unwrap();
    let last = Point::load(&objects, site.status().await.last_point.unwrap().number).await.unwrap();
    Point { number: last.number + 1, id: Some(1), ..last }.create(&objects).await.unwrap();
    site.await_problem("another cluster with the same id").await;
    eventually("the marker", || site.keys("/conflict").pop()).await;
    let before = site.bucket.with_objects(|objects| objects.clone());
    assert_nothing_is_released(&site, &mut written).await;
    assert_eq!(site.bucket.with_objects(|objects| objects.clone()), before);
    site.broker().adopt_archive(&context()).await.unwrap();
    assert_recovers(&site, &written).await;

    // The copy has stopped in turn.
    site.bucket.with_objects(|objects| {
        objects.extend(before.into_iter().filter(|(key, _)| key.ends_with("/conflict")));
    });
    site.await_problem("cannot delete expired objects: another cluster").await;
    let oldest = site.keys("/points/").remove(0);
    sleep(20 * SECOND).await;
    assert_eq!(site.keys("/points/")[0], oldest);
}

#[tokio::test(start_paused = true)]
async fn the_longest_retention_applies_even_while_its_node_is_down() {
    let (mut site, _) = with_remote_records(3).await;
    let bucket = Arc::new(site.bucket.clone());
    site.cluster.restart_archiving(NodeId(3), Some(bucket.clone()), Some(DAY)).await;
    sleep(5 * SECOND).await;
    let (oldest, status) = (site.keys("/points/").remove(0), site.status().await);
    assert!(
        status.retention == DAY && status.warnings[0].contains("node 1 has archive.retention 10s"),
        "{status:?}"
    );
    site.cluster.kill(NodeId(3));
    sleep(20 * SECOND).await;
    assert_eq!(site.keys("/points/")[0], oldest);
    site.cluster.restart_archiving(NodeId(3), Some(bucket), None).await;
    eventually("the expiry", || site.keys(&oldest).is_empty()).await;
}
