//! A replica catches up at a limited rate, but only while that spares producers and holds up no commit.

use crate::harness::{Cluster, PROGRESS, SHARD, config};
use flotilla_raft::Config;
use flotilla_types::NodeId;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const BODY: [u8; 4096] = [7; 4096];
const BEHIND: NodeId = NodeId(3);
/// With this limit, the missing entries take ten seconds.
const LIMIT: u64 = 20 * BODY.len() as u64;

/// A cluster to which a node has just come back that lacks 200 entries.
async fn returned(catch_up_bytes_per_second: u64) -> Cluster {
    let config = Config { catch_up_bytes_per_second, message_max_bytes: 4 * BODY.len(), ..config() };
    let mut cluster = Cluster::start(3, config).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"first").await;
    cluster.converge(SHARD).await;
    cluster.crash(BEHIND);
    for _ in 0..200 {
        cluster.append(SHARD, &BODY).await;
    }
    cluster.revive(BEHIND).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster
}

fn lag(cluster: &Cluster) -> u64 {
    cluster.shard(NodeId(1), SHARD).replicas().iter().find(|replica| replica.node == BEHIND).unwrap().lag
}

/// Whole seconds until the replica has caught up, while records are written at more than twice [`LIMIT`].
async fn seconds_under_load(cluster: &Cluster) -> u64 {
    let start = Instant::now();
    while lag(cluster) > 0 && start.elapsed() < PROGRESS {
        cluster.append(SHARD, &BODY).await;
        sleep(Duration::from_millis(20)).await;
    }
    start.elapsed().as_secs()
}

#[tokio::test(start_paused = true)]
async fn the_lag_shrinks_at_the_limit_although_records_come_faster() {
    let seconds = seconds_under_load(&returned(LIMIT).await).await;
    assert!((9..=11).contains(&seconds), "{seconds} s");
}

#[tokio::test(start_paused = true)]
async fn zero_is_no_limit() {
    assert_eq!(seconds_under_load(&returned(0).await).await, 0);
}

#[tokio::test(start_paused = true)]
async fn the_limit_ends_when_nothing_is_written() {
    let cluster = returned(1).await;
    sleep(Duration::from_millis(500)).await;
    assert!(lag(&cluster) > 150);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(lag(&cluster), 0);
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_the_majority_needs_has_no_limit() {
    for lost in [NodeId(1), NodeId(2)] {
        let mut cluster = returned(1).await;
        sleep(Duration::from_millis(500)).await;
        cluster.append(SHARD, &BODY).await;
        assert!(lag(&cluster) > 150);
        cluster.crash(lost);
        let appended = tokio::time::timeout(Duration::from_millis(400), cluster.append(SHARD, &BODY));
        assert!(appended.await.is_ok(), "without node {lost}");
    }
}
