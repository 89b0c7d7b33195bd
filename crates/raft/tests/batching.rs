//! A busy node gathers small proposals into rounds, and followers apply in steps.

use crate::harness::{Cluster, SHARD, command, config, offset_of};
use bytes::Bytes;
use flotilla_raft::{Proposal, Shard};
use flotilla_types::trace::{Journey, SpanId, SpanIds, Stage, TraceContext, TraceId};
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
async fn a_burst_shares_entries_within_limits_and_waits_for_no_commit() {
    // The number of proposals and their size, and their entries. The first 8 are not gathered.
    for (case, count, bytes, entries) in [
        ("an idle node", 8, 10, 8),
        ("a busy node", 20, 10, 8 + 1),
        ("a full round", 8 + 256 + 3, 10, 8 + 2),
        ("a round above the size of an entry", 8 + 3, 50 << 10, 8 + 2),
        ("large batches", 10, 128 << 10, 10),
    ] {
        let (cluster, leader, shard, followers) = start().await;
        let before = log_end(&shard);
        followers.iter().for_each(|follower| cluster.net.hold(leader, *follower));
        let proposals: Vec<_> = (0..count).map(|_| propose(&shard, bytes)).collect();
        sleep(MOMENT).await;
        assert_eq!(log_end(&shard) - before, entries, "{case}");
        followers.iter().for_each(|follower| cluster.net.release(leader, *follower));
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
    let _in_flight: Vec<_> = (0..8).map(|_| propose(&shard, 10)).collect();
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
    for ((proposal, journey), offset) in proposals.into_iter().zip(journeys).zip(9..) {
        assert_eq!(offset_of(proposal.await), offset);
        for stage in [Stage::Proposed, Stage::Appended, Stage::Quorum, Stage::Applied] {
            assert!(journey.passed(stage).is_some(), "offset {offset}: {stage:?}");
        }
    }
    assert_eq!(log_end(&shard) - before, 8 + 2);
}

/// Each of 16 producers has one batch in flight, as with a long or varying round trip, or slow fsyncs.
#[tokio::test(start_paused = true)]
async fn a_batch_does_not_wait_for_earlier_rounds() {
    let (cluster, leader, shard, followers) = start().await;
    for latency_ms in [12, 28, 12, 80, 28] {
        let before = log_end(&shard);
        followers.iter().for_each(|follower| cluster.net.hold(leader, *follower));
        let mut proposals = Vec::new();
        for count in 1..=16 {
            proposals.push(propose(&shard, 10));
            sleep(MOMENT).await;
            assert_eq!(log_end(&shard) - before, count, "{latency_ms} ms");
        }
        sleep(latency_ms * MOMENT).await;
        followers.iter().for_each(|follower| cluster.net.release(leader, *follower));
        for proposal in proposals {
            offset_of(proposal.await);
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
