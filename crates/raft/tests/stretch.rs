//! A node that leads more partitions than its heartbeat budget keeps them, and is replaced as quickly as any other.

use crate::harness::{Cluster, SHARD, config, offset, store_at};
use flotilla_raft::{Config, Leadership};
use flotilla_types::{FeatureLevel, NodeId, ShardId};
use std::sync::atomic::Ordering;
use std::time::Duration;

const PARTITIONS: u32 = 16;
const INTERVAL: Duration = Duration::from_millis(100);
const LEADER: NodeId = NodeId(1);

fn shards() -> impl Iterator<Item = ShardId> {
    (0..PARTITIONS).map(|number| ShardId(SHARD.0 + number))
}

/// Node 1 leads all partitions. One rotation takes longer than the lease and the election timeout together.
async fn start(level: FeatureLevel, rest_after_ms: u64) -> Cluster {
    let stores = (1..=3).map(|id| (NodeId(id), store_at(NodeId(id), level))).collect();
    let config = Config { heartbeats_per_thread: 1, rest_after_ms, ..config() };
    let cluster = Cluster::start_with(config, stores).await;
    for shard in shards() {
        cluster.start_shard(shard, &[1, 2, 3]).await;
        cluster.append(shard, b"first").await;
    }
    tokio::time::sleep(20 * INTERVAL + INTERVAL / 16).await;
    assert!(leaderships(&cluster).iter().all(|leadership| leadership.leader == Some(LEADER)));
    cluster
}

fn leaderships(cluster: &Cluster) -> Vec<Leadership> {
    shards().map(|shard| cluster.shard(NodeId(2), shard).leadership()).collect()
}

#[tokio::test(start_paused = true)]
async fn heartbeats_stay_within_the_budget_once_all_nodes_support_it() {
    for (level, partitions_per_interval) in [(FeatureLevel::V0_2, 1), (FeatureLevel::COMPACTION, 16)] {
        let cluster = start(level, 0).await;
        let before = leaderships(&cluster);
        cluster.net.frames.store(0, Ordering::Relaxed);
        tokio::time::sleep(48 * INTERVAL).await;
        // Six liveness frames, and a request and a response for each follower of a partition.
        assert_eq!(cluster.net.frames.load(Ordering::Relaxed), 48 * (6 + 4 * partitions_per_interval));
        for shard in shards() {
            cluster.shard(LEADER, shard).confirm_leadership().await.unwrap();
            assert_eq!(offset(&cluster.append(shard, b"second").await), 1);
        }
        assert_eq!(leaderships(&cluster), before, "level {level}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_node_is_replaced_within_the_ordinary_timeouts() {
    for (loss, intervals) in [("crash", 4), ("silence", 12)] {
        let mut cluster = start(FeatureLevel::V0_2, 0).await;
        match loss {
            "crash" => cluster.crash(LEADER),
            _ => cluster.net.isolate(LEADER),
        }
        tokio::time::sleep(intervals * INTERVAL).await;
        for leadership in leaderships(&cluster) {
            assert!(leadership.leader.is_some_and(|leader| leader != LEADER), "{loss}: {leadership:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_stops_on_a_live_node_is_replaced_without_the_stretch() {
    let cluster = start(FeatureLevel::V0_2, 0).await;
    cluster.host(LEADER).stop_shard(SHARD).await;
    tokio::time::sleep(30 * INTERVAL).await;
    let leader = cluster.shard(NodeId(2), SHARD).leadership().leader;
    assert!(leader.is_some_and(|leader| leader != LEADER), "{leader:?}");
}

/// Leases expire between two turns, so they alone would not stop these candidates.
#[tokio::test(start_paused = true)]
async fn a_follower_that_is_cut_off_or_restarts_does_not_depose_the_leader() {
    let mut cluster = start(FeatureLevel::V0_2, 0).await;
    let before = leaderships(&cluster);
    cluster.net.cut(LEADER, NodeId(3));
    tokio::time::sleep(40 * INTERVAL).await;
    cluster.net.heal();
    cluster.crash(NodeId(3));
    cluster.revive(NodeId(3)).await;
    for shard in shards() {
        let started = cluster.host(NodeId(3)).start_shard(shard, flotilla_machine::Kind::Partition, None);
        started.await.unwrap();
    }
    tokio::time::sleep(40 * INTERVAL).await;
    assert_eq!(leaderships(&cluster), before);
}

#[tokio::test(start_paused = true)]
async fn partitions_quiesce_and_resume_without_elections() {
    let cluster = start(FeatureLevel::V0_2, 3000).await;
    let before = leaderships(&cluster);
    for round in 1..=2 {
        tokio::time::sleep(60 * INTERVAL).await;
        assert_eq!(cluster.host(NodeId(2)).metrics().shards_resting.get(), i64::from(PARTITIONS));
        for shard in shards() {
            assert_eq!(offset(&cluster.append(shard, b"next").await), round);
        }
    }
    assert_eq!(leaderships(&cluster), before);
}

/// A node that returns resumes all partitions at once, long after their last heartbeats.
#[tokio::test(start_paused = true)]
async fn partitions_that_resume_together_wait_for_their_turns() {
    let cluster = start(FeatureLevel::V0_2, 3000).await;
    let before = leaderships(&cluster);
    tokio::time::sleep(200 * INTERVAL).await;
    let wakes = cluster.host(NodeId(2)).metrics().wakes.get();
    cluster.net.join(LEADER, NodeId(3));
    tokio::time::sleep(25 * INTERVAL).await;
    assert_eq!(cluster.host(NodeId(2)).metrics().wakes.get() - wakes, u64::from(PARTITIONS));
    assert_eq!(leaderships(&cluster), before);
}
