//! In a cluster with nodes of the first releases, heartbeats keep leaders in place and carry commit indexes.

use crate::harness::{Cluster, SHARD, config};
use flotilla_raft::Config;
use flotilla_types::{FeatureLevel, NodeId, Offset};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A shard whose replicas have stopped their own timers. Liveness frames are too rare to count.
async fn steady() -> (Cluster, Duration) {
    let config = Config { liveness_ms: 60_000, liveness_timeout_ms: 120_000, ..config() };
    let interval = Duration::from_millis(config.heartbeat_ms);
    let cluster = Cluster::start_at(FeatureLevel::BASE, config).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"first").await;
    // Each test begins between two heartbeats.
    tokio::time::sleep(10 * interval + interval / 4).await;
    (cluster, interval)
}

/// Requests to each of two followers since the last call. Each has an answer.
fn take_requests(cluster: &Cluster) -> u64 {
    cluster.net.frames.swap(0, Ordering::Relaxed) / 4
}

#[tokio::test(start_paused = true)]
async fn a_follower_gets_one_heartbeat_in_each_interval() {
    let (cluster, interval) = steady().await;
    let before = cluster.shard(NodeId(2), SHARD).leadership();
    take_requests(&cluster);
    tokio::time::sleep(100 * interval).await;
    assert_eq!(take_requests(&cluster), 100);
    assert_eq!(cluster.shard(NodeId(2), SHARD).leadership(), before);
}

#[tokio::test(start_paused = true)]
async fn sparse_entries_need_neither_heartbeats_nor_frames_for_their_commits() {
    let (cluster, interval) = steady().await;
    cluster.append(SHARD, b"in place of the next heartbeat").await;
    tokio::time::sleep(interval / 2).await;
    take_requests(&cluster);
    for _ in 0..20 {
        cluster.append(SHARD, b"x").await;
        tokio::time::sleep(interval / 2).await;
    }
    assert_eq!(take_requests(&cluster), 20);
    tokio::time::sleep(2 * interval).await;
    for id in cluster.nodes.keys() {
        assert_eq!(cluster.shard(*id, SHARD).progress().high_watermark, Offset(22));
    }
}
