//! A busy shard holds small proposals for its next round, and followers apply in steps.

use crate::harness::{Cluster, SHARD, command, config, offset_of};
use bytes::Bytes;
use flotilla_raft::{Proposal, Shard};
use flotilla_types::{NodeId, ShardId};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// Lets every task run, on the paused clock.
const MOMENT: Duration = Duration::from_millis(1);

async fn start() -> (Cluster, NodeId, Arc<Shard>, Vec<NodeId>) {
    let cluster = Cluster::start(3, config()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"first").await;
    cluster.converge(SHARD).await;
    let leader = cluster.leader(SHARD).await;
    let shard = cluster.shard(leader, SHARD);
    let followers = cluster.nodes.keys().copied().filter(|node| *node != leader).collect();
    (cluster, leader, shard, followers)
}

fn propose(shard: &Shard, bytes: usize) -> Proposal {
    let body = Bytes::from(vec![7; bytes]);
    shard.propose(command(&body), body)
}

fn log_end(shard: &Shard) -> u64 {
    shard.replicas().iter().filter_map(|replica| replica.matched).max().unwrap().get()
}

#[tokio::test(start_paused = true)]
async fn proposals_behind_a_busy_round_are_held_within_limits_and_keep_their_order() {
    // The number of proposals and their size, the wait while nothing commits, and the entries in the log by then.
    for (case, count, bytes, wait, expected) in [
        ("an idle shard", 4, 10, MOMENT, 4),
        ("a busy shard", 20, 10, MOMENT, 4),
        ("a full round", 4 + 256 + 3, 10, MOMENT, 4 + 256),
        ("large batches", 6, 128 << 10, MOMENT, 6),
        ("a round that does not commit", 20, 10, Duration::from_millis(101), 20),
    ] {
        let (cluster, leader, shard, followers) = start().await;
        let before = log_end(&shard);
        followers.iter().for_each(|follower| cluster.net.hold(leader, *follower));
        let proposals: Vec<_> = (0..count).map(|_| propose(&shard, bytes)).collect();
        sleep(wait).await;
        assert_eq!(log_end(&shard) - before, expected, "{case}");
        followers.iter().for_each(|follower| cluster.net.release(leader, *follower));
        sleep(MOMENT).await;
        assert_eq!(log_end(&shard) - before, count, "{case}: the next round starts when this one is applied");
        for (proposal, offset) in proposals.into_iter().zip(1..) {
            assert_eq!(offset_of(proposal.await), offset, "{case}");
        }
        cluster.converge(SHARD).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_busy_node_gathers_small_batches_until_its_thread_is_idle_or_a_limit_is_reached() {
    // The number and size of proposals, the time that other tasks then keep the thread busy, and the entries in the log.
    for (case, count, bytes, busy_ms, expected) in [
        ("a saturated thread", 3, 10, 40, 0),
        ("the time limit", 3, 10, 55, 3),
        ("the limit of proposals", 64, 10, 40, 64),
        ("large batches", 2, 128 << 10, 40, 2),
    ] {
        let (cluster, leader, shard, followers) = start().await;
        let other = ShardId(SHARD.get() + 1);
        cluster.start_shard(other, &[1, 2, 3]).await;
        cluster.append(other, b"first").await;
        assert_eq!(cluster.leader(other).await, leader);
        let before = log_end(&shard);
        followers.iter().for_each(|follower| cluster.net.hold(leader, *follower));
        let _load: Vec<_> = (0..8).map(|_| propose(&cluster.shard(leader, other), 128 << 10)).collect();
        let proposals: Vec<_> = (0..count).map(|_| propose(&shard, bytes)).collect();
        for _ in 0..busy_ms {
            tokio::time::advance(MOMENT).await;
        }
        assert_eq!(log_end(&shard) - before, expected, "{case}");
        followers.iter().for_each(|follower| cluster.net.release(leader, *follower));
        sleep(MOMENT).await;
        assert_eq!(log_end(&shard) - before, count, "{case}: the thread is idle");
        for (proposal, offset) in proposals.into_iter().zip(1..) {
            assert_eq!(offset_of(proposal.await), offset, "{case}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn followers_apply_in_steps_and_catch_up_when_the_writes_end() {
    let (cluster, _, shard, followers) = start().await;
    let follower = cluster.shard(followers[0], SHARD);
    let mut positions = Vec::new();
    for _ in 0..100 {
        offset_of(propose(&shard, 10).await);
        sleep(5 * MOMENT).await;
        positions.push(follower.progress().high_watermark.get());
    }
    positions.dedup();
    assert!((4..=15).contains(&positions.len()), "{positions:?}");
    cluster.converge(SHARD).await;
    assert_eq!(follower.progress().high_watermark.get(), 101);
}
