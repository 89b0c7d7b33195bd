//! Calls that are abandoned while a shard stops do no harm.

use crate::harness::{Cluster, PROGRESS, SHARD, change, config, first};
use flotilla_raft::MembershipChange::{AddLearners, RemoveLearners, SetVoters};
use flotilla_types::NodeId;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Each kind of call, abandoned after some microseconds, again and again until the node is gone, and once
/// more.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_that_are_given_up_while_consensus_ends_leave_it_callable() {
    let mut cluster = Cluster::start(3, config()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"first").await;
    for round in 0..10u64 {
        let leader = cluster.leader(SHARD).await;
        let stop = Arc::new(AtomicBool::new(false));
        let calls: Vec<_> = (0..4u64)
            .map(|kind| {
                let (shard, stop) = (cluster.shard(leader, SHARD), stop.clone());
                tokio::spawn(async move {
                    let mut wait = Duration::from_micros(50 + 37 * round);
                    loop {
                        let is_last = stop.load(Ordering::Relaxed);
                        if is_last {
                            wait = PROGRESS;
                        }
                        let is_answered = match kind {
                            0 => tokio::time::timeout(wait, shard.read_barrier()).await.is_ok(),
                            1 => tokio::time::timeout(wait, change(&shard, AddLearners(first([NodeId(9)]))))
                                .await
                                .is_ok(),
                            2 => {
                                tokio::time::timeout(wait, change(&shard, RemoveLearners(first([NodeId(9)]))))
                                    .await
                                    .is_ok()
                            }
                            _ => {
                                let voters = first([1, 2, 3].map(NodeId));
                                tokio::time::timeout(wait, change(&shard, SetVoters(voters))).await.is_ok()
                            }
                        };
                        if is_last {
                            return is_answered;
                        }
                        // A refused call is answered without waiting; the clock needs a turn too.
                        tokio::task::yield_now().await;
                    }
                })
            })
            .collect();
        tokio::time::sleep(Duration::from_millis(20)).await;
        cluster.crash(leader);
        tokio::time::sleep(Duration::from_millis(5)).await;
        stop.store(true, Ordering::Relaxed);
        for call in calls {
            assert!(call.await.expect("no call panics"), "every call is answered");
        }
        cluster.revive(leader).await;
        cluster.start_shard(SHARD, &[1, 2, 3]).await;
    }
    cluster.append(SHARD, b"last").await;
}
