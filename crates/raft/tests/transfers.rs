//! Leadership transfers that overlap with the removal of their target. The leader is left as the only voter, so no
//! election could end a transfer that started too late.

use crate::harness::{Cluster, SHARD, change, config, first, offset};
use flotilla_raft::MembershipChange::{AddLearners, SetVoters};
use flotilla_raft::{Error, Shard};
use flotilla_types::NodeId;
use std::collections::BTreeSet;
use std::sync::Arc;

const LEADER: NodeId = NodeId(1);
const TARGET: NodeId = NodeId(2);

/// A shard with one record on three nodes, and its leader.
async fn start() -> (Cluster, Arc<Shard>) {
    let cluster = Cluster::start(3, config()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"x").await;
    cluster.converge(SHARD).await;
    assert_eq!(cluster.leader(SHARD).await, LEADER);
    let leader = cluster.shard(LEADER, SHARD);
    (cluster, leader)
}

async fn yield_times(count: i32) {
    for _ in 0..count {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_transfer_is_refused_if_its_target_stops_voting_before_it_starts() {
    for returns_as_learner in [false, true] {
        let (cluster, leader) = start().await;
        let mut transfer = Box::pin(leader.transfer_leadership(TARGET));
        // The transfer has checked its target, and is not polled again until the membership has changed.
        assert!(futures::poll!(&mut transfer).is_pending());
        change(&leader, SetVoters(first([LEADER]))).await.unwrap();
        if returns_as_learner {
            change(&leader, AddLearners(first([TARGET]))).await.unwrap();
        }
        assert_eq!(transfer.await, Err(Error::NotVoter { shard: SHARD, node: TARGET }));
        assert_eq!(offset(&cluster.append(SHARD, b"y").await), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_removed_leader_that_restarts_before_its_transfer_is_replaced() {
    let (mut cluster, leader) = start().await;
    change(&leader, SetVoters(first([TARGET, NodeId(3)]))).await.unwrap();
    cluster.kill(LEADER);
    cluster.revive(LEADER).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    assert_ne!(cluster.shard(LEADER, SHARD).leadership().leader, Some(LEADER));
    assert_eq!(offset(&cluster.append(SHARD, b"y").await), 1);
}

#[tokio::test(start_paused = true)]
async fn either_a_transfer_or_the_concurrent_removal_of_its_target_succeeds() {
    let mut winners = BTreeSet::new();
    for head_start in -40..40 {
        let (cluster, leader) = start().await;
        let transfer = async {
            yield_times(-head_start).await;
            leader.transfer_leadership(TARGET).await
        };
        let removal = async {
            yield_times(head_start).await;
            change(&leader, SetVoters(first([LEADER]))).await
        };
        let (transferred, removed) = tokio::join!(transfer, removal);
        assert_ne!(transferred.is_ok(), removed.is_ok(), "{head_start}: {transferred:?}, {removed:?}");
        assert_eq!(offset(&cluster.append(SHARD, b"y").await), 1, "{head_start}");
        let winner = if transferred.is_ok() { TARGET } else { LEADER };
        assert_eq!(cluster.leader(SHARD).await, winner, "{head_start}");
        winners.insert(winner);
    }
    assert_eq!(winners, [LEADER, TARGET].into());
}
