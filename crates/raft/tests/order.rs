//! Commands of one shard are applied in the order they were proposed, whatever happens to the leader's lease. Threads race
//! here, so time is real.

use crate::harness::{Cluster, PROGRESS, SHARD, command, config, offset};
use bytes::Bytes;
use flotilla_raft::{Config, Proposal, Shard};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const ROUNDS: u32 = 3;

/// Proposes from a thread of its own, without waiting for answers, until `stop` is set.
fn pipeline(shard: Arc<Shard>, stop: Arc<AtomicBool>) -> std::thread::JoinHandle<Vec<Proposal>> {
    std::thread::spawn(move || {
        let mut proposals = Vec::new();
        while !stop.load(Ordering::Relaxed) {
            for _ in 0..400 {
                proposals.push(shard.propose(command(b"x"), Bytes::from_static(b"x")));
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        proposals
    })
}

/// The leader is isolated until its lease has expired, and reconnected before another replica campaigns: some
/// of its commands are refused for the lease, some are not.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_keep_their_order_when_a_lease_lapses_and_returns() {
    let cluster = Cluster::start(3, config()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"first").await;
    let (mut applied, mut refused) = (0, 0);
    for round in 0..ROUNDS {
        let leader = cluster.leader(SHARD).await;
        let stop = Arc::new(AtomicBool::new(false));
        let proposing = pipeline(cluster.shard(leader, SHARD), stop.clone());
        tokio::time::sleep(Duration::from_millis(50)).await;
        cluster.net.isolate(leader);
        tokio::time::sleep(Duration::from_millis(700 + u64::from(round) * 40)).await;
        cluster.net.heal();
        tokio::time::sleep(Duration::from_millis(100)).await;
        stop.store(true, Ordering::Relaxed);
        let proposals = proposing.join().unwrap();
        let mut last = None;
        for (number, proposal) in proposals.into_iter().enumerate() {
            match proposal.await {
                Ok(outcome) => {
                    let now = Some(offset(&outcome));
                    assert!(
                        last < now,
                        "round {round}: command {number} has offset {now:?}, one before it {last:?}"
                    );
                    last = now;
                    applied += 1;
                }
                Err(error) => {
                    assert!(!error.to_string().is_empty());
                    refused += 1;
                }
            }
        }
        cluster.converge(SHARD).await;
    }
    println!("{applied} applied, {refused} refused or lost");
    assert!(applied > 0);
}

/// More commands at once than consensus' queue holds: some are refused, the others keep their order, and the
/// shard goes on.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_keep_their_order_when_the_queue_of_consensus_is_full() {
    let cluster = Cluster::start(3, Config { proposals_max: 8, ..config() }).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"first").await;
    let shard = cluster.shard(cluster.leader(SHARD).await, SHARD);
    let proposing = shard.clone();
    let burst = std::thread::spawn(move || {
        (0..20_000).map(|_| proposing.propose(command(b"x"), Bytes::from_static(b"x"))).collect::<Vec<_>>()
    });
    let (mut applied, mut refused, mut last) = (0, 0, None);
    for proposal in burst.join().unwrap() {
        match tokio::time::timeout(PROGRESS, proposal).await.expect("an answer") {
            Ok(outcome) => {
                let now = Some(offset(&outcome));
                assert!(last < now, "{now:?} comes after {last:?}");
                (applied, last) = (applied + 1, now);
            }
            Err(error) => {
                assert!(error.to_string().contains("too many commands are waiting for Raft"), "{error}");
                refused += 1;
            }
        }
    }
    println!("{applied} applied, {refused} refused");
    assert!(applied >= 8 && refused > 0, "{applied} applied, {refused} refused");
    cluster.append(SHARD, b"afterwards").await;
    cluster.converge(SHARD).await;
}

/// Every command gets an answer, also through the handle of a shard whose node is gone.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_are_answered_while_and_after_consensus_ends() {
    let mut cluster = Cluster::start(3, config()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"first").await;
    for _ in 0..10 {
        let leader = cluster.leader(SHARD).await;
        let stop = Arc::new(AtomicBool::new(false));
        let context = tokio::runtime::Handle::current();
        let proposing: Vec<_> = (0..4)
            .map(|_| {
                let (stop, context) = (stop.clone(), context.clone());
                let shard = cluster.shard(leader, SHARD);
                std::thread::spawn(move || {
                    let _context = context.enter();
                    let mut proposals = Vec::new();
                    while !stop.load(Ordering::Relaxed) {
                        proposals.push(shard.propose(command(b"x"), Bytes::from_static(b"x")));
                    }
                    // The node is gone for good by now.
                    proposals.push(shard.propose(command(b"last"), Bytes::from_static(b"last")));
                    proposals
                })
            })
            .collect();
        cluster.crash(leader);
        tokio::time::sleep(Duration::from_millis(20)).await;
        stop.store(true, Ordering::Relaxed);
        for proposing in proposing {
            let mut proposals = proposing.join().expect("no command is answered by a panic");
            let last = proposals.pop().unwrap();
            let answer = tokio::time::timeout(PROGRESS, last).await.expect("an answer");
            assert!(answer.is_err(), "{answer:?}");
            for proposal in proposals {
                let _ = tokio::time::timeout(PROGRESS, proposal).await.expect("an answer");
            }
        }
        cluster.revive(leader).await;
        cluster.start_shard(SHARD, &[1, 2, 3]).await;
    }
}
