//! A busy shard holds small proposals for its next round, and followers apply in steps.

use crate::harness::{Cluster, SHARD, command, config, offset_of, store_at};
use bytes::Bytes;
use flotilla_raft::{Proposal, Shard};
use flotilla_types::trace::{Journey, SpanId, SpanIds, Stage, TraceContext, TraceId};
use flotilla_types::{FeatureLevel, NodeId, ShardId};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// Lets every task run, on the paused clock.
const MOMENT: Duration = Duration::from_millis(1);

async fn start() -> (Cluster, NodeId, Arc<Shard>, Vec<NodeId>) {
    start_at(FeatureLevel::V0_2).await
}

async fn start_at(level: FeatureLevel) -> (Cluster, NodeId, Arc<Shard>, Vec<NodeId>) {
    let stores = [1, 2, 3].map(|id| (NodeId(id), store_at(NodeId(id), level)));
    let cluster = Cluster::start_with(config(), stores.into()).await;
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
    // The number of proposals and their size, the wait while nothing commits, the entries in the log by then and in the end.
    let (old, new) = (FeatureLevel(FeatureLevel::V0_2.0 - 1), FeatureLevel::V0_2);
    for (case, level, count, bytes, wait, expected, entries) in [
        ("an idle shard", new, 4, 10, MOMENT, 4, 4),
        ("a busy shard", new, 20, 10, MOMENT, 4, 5),
        ("before the upgrade", old, 20, 10, MOMENT, 4, 20),
        ("a full round", new, 4 + 256 + 3, 10, MOMENT, 5, 6),
        ("a round above the size of an entry", new, 4 + 3, 50 << 10, MOMENT, 6, 6),
        ("large batches", new, 6, 128 << 10, MOMENT, 6, 6),
        ("a round that does not commit", new, 20, 10, Duration::from_millis(105), 5, 5),
    ] {
        let (cluster, leader, shard, followers) = start_at(level).await;
        let before = log_end(&shard);
        followers.iter().for_each(|follower| cluster.net.hold(leader, *follower));
        let proposals: Vec<_> = (0..count).map(|_| propose(&shard, bytes)).collect();
        sleep(wait).await;
        assert_eq!(log_end(&shard) - before, expected, "{case}");
        followers.iter().for_each(|follower| cluster.net.release(leader, *follower));
        sleep(MOMENT).await;
        assert_eq!(
            log_end(&shard) - before,
            entries,
            "{case}: the next round starts when this one is applied"
        );
        for (proposal, offset) in proposals.into_iter().zip(1..) {
            assert_eq!(offset_of(proposal.await), offset, "{case}");
        }
        cluster.converge(SHARD).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_busy_node_gathers_small_batches_until_its_thread_is_idle_or_a_limit_is_reached() {
    // The number and size of proposals, the time that other tasks then keep the thread busy, the entries in the log by then
    // and in the end.
    for (case, count, bytes, busy_ms, expected, entries) in [
        ("a saturated thread", 3, 10, 40, 0, 1),
        ("the time limit", 3, 10, 55, 1, 1),
        ("a full round", 256, 10, 40, 1, 1),
        ("large batches", 2, 128 << 10, 40, 2, 2),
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
        assert_eq!(log_end(&shard) - before, entries, "{case}: the thread is idle");
        for (proposal, offset) in proposals.into_iter().zip(1..) {
            assert_eq!(offset_of(proposal.await), offset, "{case}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_sampled_batch_starts_an_entry_and_every_batch_passes_its_stages() {
    let (_cluster, _, shard, _) = start().await;
    let before = log_end(&shard);
    let _in_flight: Vec<_> = (0..4).map(|_| propose(&shard, 10)).collect();
    let context =
        TraceContext { trace: TraceId::new(1).unwrap(), span: SpanId::new(1).unwrap(), sampled: true };
    let journeys = [false, false, true, false, false].map(|is_sampled| {
        Arc::new(if is_sampled {
            Journey::sampled(SpanIds { context, parent: None })
        } else {
            Journey::unsampled()
        })
    });
    let body = Bytes::from_static(b"body");
    let proposals = journeys.clone().map(|journey| shard.propose_on(journey, command(&body), body.clone()));
    for ((proposal, journey), offset) in proposals.into_iter().zip(journeys).zip(5..) {
        assert_eq!(offset_of(proposal.await), offset);
        for stage in [Stage::Proposed, Stage::Appended, Stage::Quorum, Stage::Applied] {
            assert!(journey.passed(stage).is_some(), "offset {offset}: {stage:?}");
        }
    }
    assert_eq!(log_end(&shard) - before, 4 + 2);
}

#[tokio::test(start_paused = true)]
async fn a_long_round_trip_does_not_stop_pipelining() {
    const ROUND_TRIP: u32 = 20;
    let (cluster, leader, shard, followers) = start_delayed(ROUND_TRIP * MOMENT).await;
    let before = log_end(&shard);
    followers.iter().for_each(|follower| cluster.net.hold(leader, *follower));
    let mut proposals = Vec::new();
    for _ in 0..ROUND_TRIP / 4 {
        proposals.extend((0..4).map(|_| propose(&shard, 10)));
        sleep(3 * MOMENT).await;
    }
    assert!(log_end(&shard) - before >= 4 + 4, "later rounds did not wait for the first");
    followers.iter().for_each(|follower| cluster.net.release(leader, *follower));
    for proposal in proposals {
        offset_of(proposal.await);
    }
}

/// A cluster whose leader has only seen rounds of this latency for a while.
async fn start_delayed(latency: Duration) -> (Cluster, NodeId, Arc<Shard>, Vec<NodeId>) {
    let (cluster, leader, shard, followers) = start().await;
    for _ in 0..50 {
        followers.iter().for_each(|follower| cluster.net.hold(leader, *follower));
        let proposal = propose(&shard, 10);
        sleep(latency).await;
        followers.iter().for_each(|follower| cluster.net.release(leader, *follower));
        offset_of(proposal.await);
    }
    (cluster, leader, shard, followers)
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
