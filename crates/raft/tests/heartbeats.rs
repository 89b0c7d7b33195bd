//! Heartbeats come from the host's one timer, keep leaders in place, and carry commit indexes.

use crate::harness::{Cluster, SHARD, config, offset};
use flotilla_raft::Config;
use flotilla_types::{NodeId, Offset, ShardId};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

/// A shard whose replicas have stopped their own timers. Liveness frames are too rare to count.
async fn steady() -> (Cluster, Duration) {
    let config = Config { liveness_ms: 60_000, liveness_timeout_ms: 120_000, ..config() };
    let interval = Duration::from_millis(config.heartbeat_ms);
    let cluster = Cluster::start(3, config).await;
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

#[tokio::test(start_paused = true)]
async fn many_partitions_get_only_the_heartbeats_that_keep_their_leases() {
    let (cluster, interval) = steady().await;
    let shards = || (0..200).map(|number| ShardId(SHARD.0 + number));
    for shard in shards() {
        cluster.start_shard(shard, &[1, 2, 3]).await;
        cluster.append(shard, b"x").await;
    }
    tokio::time::sleep(10 * interval).await;
    let leaderships =
        || shards().map(|shard| cluster.shard(NodeId(2), shard).leadership()).collect::<Vec<_>>();
    let before = leaderships();
    take_requests(&cluster);
    tokio::time::sleep(30 * interval).await;
    // A lease lasts for seven intervals, and is renewed after five.
    assert_eq!(take_requests(&cluster), 200 * 30 / 5);
    assert_eq!(leaderships(), before);
    for shard in shards() {
        assert_eq!(cluster.shard(NodeId(2), shard).progress(), cluster.shard(NodeId(1), shard).progress());
    }
}

/// The leader's node stays alive, so only the followers' election timers can notice.
#[tokio::test(start_paused = true)]
async fn followers_elect_in_time_when_only_the_shard_of_their_leader_stops() {
    let (cluster, interval) = steady().await;
    let term = cluster.shard(NodeId(2), SHARD).leadership().term;
    cluster.host(NodeId(1)).stop_shard(SHARD).await;
    let start = Instant::now();
    let mut seen = cluster.shard(NodeId(2), SHARD).watch_leadership();
    let lease_and_timeout = Duration::from_millis(2 * cluster.config.election_max_ms);
    let campaign = tokio::time::timeout(lease_and_timeout + interval, seen.wait_for(|now| now.term > term));
    assert!(campaign.await.is_ok(), "no campaign after {:?}", start.elapsed());
    assert_eq!(offset(&cluster.append(SHARD, b"second").await), 1);
}
