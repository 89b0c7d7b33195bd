//! The liveness exchange replaces the heartbeats of all shards, and the loss of a node affects only the shards that it led.

use crate::harness::{Cluster, SHARD, offset};
use flotilla_machine::Kind;
use flotilla_raft::{Config, Leadership};
use flotilla_types::{NodeId, ShardId};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;

const PARTITIONS: u32 = 16;
const INTERVAL: Duration = Duration::from_millis(300);
const LEADER: NodeId = NodeId(1);

fn shards() -> impl Iterator<Item = ShardId> {
    (0..PARTITIONS).map(|number| ShardId(SHARD.0 + number))
}

/// Node 1 leads all partitions.
async fn start(rest_after_ms: u64) -> Cluster {
    let cluster = Cluster::start(3, Config { rest_after_ms, ..Config::default() }).await;
    for shard in shards() {
        cluster.start_shard(shard, &[1, 2, 3]).await;
        cluster.append(shard, b"first").await;
    }
    sleep(20 * INTERVAL + INTERVAL / 16).await;
    assert!(leaderships(&cluster).iter().all(|leadership| leadership.leader == Some(LEADER)));
    take_frames(&cluster);
    cluster
}

fn leaderships(cluster: &Cluster) -> Vec<Leadership> {
    shards().map(|shard| cluster.shard(NodeId(2), shard).leadership()).collect()
}

fn take_frames(cluster: &Cluster) -> u32 {
    cluster.net.frames.swap(0, Ordering::Relaxed) as u32
}

#[tokio::test(start_paused = true)]
async fn followers_get_no_periodic_heartbeats() {
    let cluster = start(0).await;
    let before = leaderships(&cluster);
    sleep(48 * INTERVAL).await;
    // Six liveness frames, and six probes in every second interval.
    assert_eq!(take_frames(&cluster), 48 * (6 + 3));
    for shard in shards() {
        cluster.shard(LEADER, shard).confirm_leadership().await.unwrap();
        assert_eq!(offset(&cluster.append(shard, b"second").await), 1);
        cluster.converge(shard).await;
    }
    assert_eq!(leaderships(&cluster), before);
}

#[tokio::test(start_paused = true)]
async fn reads_of_idle_partitions_cost_no_frames_and_a_write_only_its_own() {
    for rest_after_ms in [0, 1000] {
        let cluster = start(rest_after_ms).await;
        for written in shards() {
            cluster.append(written, b"second").await;
            for _ in 0..4 {
                sleep(INTERVAL).await;
                assert!(shards().all(|shard| cluster.shard(LEADER, shard).has_lease()));
            }
            assert_eq!(take_frames(&cluster), 4 * 9 + 4);
            assert_eq!(
                cluster.shard(NodeId(3), written).progress(),
                cluster.shard(LEADER, written).progress()
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_leader_is_replaced_in_time() {
    for rest_after_ms in [0, 1000] {
        for (loss, within_ms) in [("crash", 100), ("silence", 1900), ("stopped replicas", 4600)] {
            let mut cluster = start(rest_after_ms).await;
            match loss {
                "crash" => cluster.crash(LEADER),
                "silence" => cluster.net.isolate(LEADER),
                _ => drop(
                    futures::future::join_all(shards().map(|id| cluster.host(LEADER).stop_shard(id))).await,
                ),
            }
            sleep(Duration::from_millis(within_ms)).await;
            for now in leaderships(&cluster) {
                assert!(now.leader.is_some_and(|leader| leader != LEADER), "{loss}: {now:?}");
            }
        }
    }
}

/// openraft's own leases have expired, so they would not stop these candidates.
#[tokio::test(start_paused = true)]
async fn a_follower_that_is_cut_off_or_restarts_does_not_depose_the_leader() {
    let mut cluster = start(1000).await;
    let before = leaderships(&cluster);
    cluster.net.cut(LEADER, NodeId(3));
    sleep(20 * INTERVAL).await;
    cluster.net.heal();
    cluster.crash(NodeId(3));
    cluster.revive(NodeId(3)).await;
    for shard in shards() {
        cluster.host(NodeId(3)).start_shard(shard, Kind::Partition, None).await.unwrap();
        sleep(INTERVAL).await;
    }
    sleep(20 * INTERVAL).await;
    assert_eq!(leaderships(&cluster), before);
    assert_eq!(cluster.host(NodeId(3)).metrics().shards_resting.get(), i64::from(PARTITIONS));
}

#[tokio::test(start_paused = true)]
async fn the_loss_of_a_follower_wakes_no_partition_and_ends_no_lease() {
    let mut cluster = start(1000).await;
    let wakes = |cluster: &Cluster| [1, 2].map(|id| cluster.host(NodeId(id)).metrics().wakes.get());
    let before = wakes(&cluster);
    for step in 0..60 {
        match step {
            0 => cluster.net.isolate(NodeId(3)),
            20 => cluster.net.heal(),
            40 => cluster.crash(NodeId(3)),
            _ => sleep(INTERVAL).await,
        }
        assert!(shards().all(|shard| cluster.shard(LEADER, shard).has_lease()), "step {step}");
    }
    assert_eq!(wakes(&cluster), before);
}

#[tokio::test(start_paused = true)]
async fn an_election_leaves_the_leases_of_other_partitions_intact() {
    let cluster = start(1000).await;
    cluster.host(LEADER).stop_shard(SHARD).await;
    for _ in 0..400 {
        sleep(Duration::from_millis(10)).await;
        assert!(shards().skip(1).all(|shard| cluster.shard(LEADER, shard).has_lease()));
    }
    assert_ne!(cluster.leader(SHARD).await, LEADER);
}

#[tokio::test(start_paused = true)]
async fn elections_start_only_as_fast_as_they_complete() {
    let mut cluster = Cluster::start(3, Config { rest_after_ms: 0, ..Config::default() }).await;
    let shards = || (0..300).map(|number| ShardId(SHARD.0 + number));
    for shard in shards() {
        cluster.start_shard(shard, &[1, 2, 3]).await;
    }
    sleep(10 * INTERVAL).await;
    cluster.net.hold(NodeId(2), NodeId(3));
    cluster.net.hold(NodeId(3), NodeId(2));
    cluster.crash(LEADER);
    sleep(2 * INTERVAL).await;
    let campaigns = shards().filter(|shard| cluster.shard(NodeId(2), *shard).leadership().leader.is_none());
    assert_eq!(campaigns.count(), 64);
    cluster.net.release(NodeId(2), NodeId(3));
    cluster.net.release(NodeId(3), NodeId(2));
    sleep(INTERVAL).await;
    for shard in shards() {
        let now = cluster.shard(NodeId(2), shard).leadership();
        assert!(now.leader.is_some() && now.term.0 == 2, "one campaign elects a leader: {now:?}");
    }
}
