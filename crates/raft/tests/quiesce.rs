//! Idle shards are quiesced, cost nothing, and resume after a write or when a peer dies or restarts.

use crate::harness::{Cluster, SHARD, command, config, offset, offset_of};
use bytes::Bytes;
use flotilla_raft::Config;
use flotilla_testkit::eventually;
use flotilla_types::{NodeId, ShardId};
use std::time::Duration;
use tokio::time::Instant;

fn quiescing() -> Config {
    Config { rest_after_ms: 300, ..config() }
}

async fn all_quiesced(cluster: &Cluster, shard: ShardId) {
    eventually("a shard at rest", || {
        cluster.nodes.keys().all(|id| cluster.shard(*id, shard).is_quiesced()).then_some(())
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn an_idle_shard_rests_undisturbed_and_wakes_by_a_write() {
    let cluster = Cluster::start(3, quiescing()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"x").await;
    all_quiesced(&cluster, SHARD).await;
    let before = cluster.shard(NodeId(1), SHARD).leadership();
    // Several election timeouts.
    tokio::time::sleep(Duration::from_millis(2500)).await;
    all_quiesced(&cluster, SHARD).await;
    assert_eq!(cluster.shard(NodeId(1), SHARD).leadership(), before);
    let leader = cluster.shard(cluster.leader(SHARD).await, SHARD);
    let start = Instant::now();
    // Several commands at once keep their order behind the gate.
    let proposals: Vec<_> =
        (0..20).map(|_| leader.propose(command(b"y"), Bytes::from_static(b"y"))).collect();
    for (number, proposal) in proposals.into_iter().enumerate() {
        assert_eq!(offset_of(proposal.await), number as u64 + 1);
    }
    println!("woken and 20 written in {:?}", start.elapsed());
    eventually("all awake", || {
        cluster.nodes.keys().all(|id| !cluster.shard(*id, SHARD).is_quiesced()).then_some(())
    })
    .await;
    assert_eq!(leader.leadership().term, before.term);
    all_quiesced(&cluster, SHARD).await;
    assert_eq!(leader.leadership().term, before.term);
}

#[tokio::test(start_paused = true)]
async fn a_resting_shard_elects_when_its_leader_dies() {
    let mut cluster = Cluster::start(3, quiescing()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"x").await;
    all_quiesced(&cluster, SHARD).await;
    let leader = cluster.leader(SHARD).await;
    let start = Instant::now();
    cluster.kill(leader);
    assert_eq!(offset(&cluster.append(SHARD, b"y").await), 1);
    println!("appended {:?} after the kill", start.elapsed());
    // The old leader returns and catches up, and all replicas are quiesced again.
    cluster.revive(leader).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.converge(SHARD).await;
    all_quiesced(&cluster, SHARD).await;
}

#[tokio::test(start_paused = true)]
async fn a_resting_shard_elects_when_its_leader_is_silent() {
    let cluster = Cluster::start(3, quiescing()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"x").await;
    all_quiesced(&cluster, SHARD).await;
    let old = cluster.leader(SHARD).await;
    cluster.net.isolate(old);
    let start = Instant::now();
    let term = cluster.shard(old, SHARD).leadership().term;
    eventually("another leader", || {
        cluster.nodes.keys().find(|id| {
            let leadership = cluster.shard(**id, SHARD).leadership();
            leadership.is_leader && leadership.term > term
        })
    })
    .await;
    println!("another leader after {:?}", start.elapsed());
    cluster.net.heal();
    cluster.converge(SHARD).await;
    all_quiesced(&cluster, SHARD).await;
}

#[tokio::test(start_paused = true)]
async fn an_idle_shard_keeps_no_memory_though_a_node_is_away() {
    let mut cluster = Cluster::start(3, quiescing()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"x").await;
    let leader = cluster.leader(SHARD).await;
    let away = cluster.nodes.keys().copied().find(|id| *id != leader).unwrap();
    cluster.kill(away);
    cluster.append(SHARD, &vec![7; 100_000]).await;
    eventually("no entries in memory", || {
        cluster.nodes.values().all(|node| node.host.metrics().cache_bytes.get() == 0).then_some(())
    })
    .await;
    assert_eq!(offset(&cluster.append(SHARD, b"y").await), 2);
}

#[tokio::test(start_paused = true)]
async fn a_shard_quiesces_without_a_failed_node_and_resumes_when_it_returns() {
    let mut cluster = Cluster::start(3, quiescing()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"x").await;
    let leader = cluster.leader(SHARD).await;
    let others: Vec<_> = cluster.nodes.keys().copied().filter(|id| *id != leader).collect();
    cluster.kill(others[0]);
    cluster.append(SHARD, b"y").await;
    all_quiesced(&cluster, SHARD).await;

    cluster.revive(others[0]).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.converge(SHARD).await;
    all_quiesced(&cluster, SHARD).await;

    // Without a majority, the leader must stay active to notice that it is isolated.
    cluster.kill(others[0]);
    all_quiesced(&cluster, SHARD).await;
    cluster.kill(others[1]);
    let replica = cluster.shard(leader, SHARD);
    eventually("an isolated leader", || replica.leadership().is_isolated.then_some(())).await;
    assert!(!replica.is_quiesced());
}

#[tokio::test(start_paused = true)]
async fn one_lost_link_does_not_depose_a_resting_leader() {
    let cluster = Cluster::start(3, quiescing()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"x").await;
    all_quiesced(&cluster, SHARD).await;
    let leader = cluster.leader(SHARD).await;
    let before = cluster.shard(leader, SHARD).leadership();
    let other = cluster.nodes.keys().copied().find(|id| *id != leader).unwrap();
    cluster.net.cut(leader, other);
    tokio::time::sleep(Duration::from_millis(2500)).await;
    let third = cluster.nodes.keys().copied().find(|id| *id != leader && *id != other).unwrap();
    assert_eq!(cluster.shard(third, SHARD).leadership().known(), before.known());
    assert_eq!(offset(&cluster.append(SHARD, b"y").await), 1);
    cluster.net.heal();
    cluster.converge(SHARD).await;
    assert_eq!(cluster.shard(leader, SHARD).leadership().known(), before.known());
    all_quiesced(&cluster, SHARD).await;
}
