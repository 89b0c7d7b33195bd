//! Replicas that join, leave, fall behind the purge point or lose their log: the state each must end with.

use crate::harness::{Cluster, SHARD, change, command, config, first, identity, offset};
use bytes::Bytes;
use flotilla_machine::{Command, Kind, Outcome};
use flotilla_raft::Config;
use flotilla_raft::MembershipChange::{AddLearners, SetVoters};
use flotilla_raft::store::{MemoryStore, Store};
use flotilla_testkit::eventually;
use flotilla_types::{NodeId, Offset};
use std::collections::BTreeSet;

pub async fn propose(cluster: &Cluster, command: Command) -> Outcome {
    let leader = cluster.leader(SHARD).await;
    cluster.shard(leader, SHARD).propose(command, Bytes::new()).await.unwrap()
}

/// Appends, makes a checkpoint, appends more, and trims to the checkpoint, so that the log is purged to it.
async fn purge(cluster: &Cluster) {
    for _ in 0..300 {
        cluster.append(SHARD, &[1; 5000]).await;
    }
    propose(cluster, Command::Checkpoint { now: 2 }).await;
    for _ in 0..50 {
        cluster.append(SHARD, &[2; 5000]).await;
    }
    let trimmed = propose(cluster, Command::Trim { log_start: Offset(310), now: 3 }).await;
    assert_eq!(trimmed, Outcome::Trimmed { log_start: Offset(310) });
    for node in cluster.nodes.values() {
        let store = &cluster.stores[&node.id];
        eventually("a purged log", || store.shard_marks(SHARD).unwrap().purged).await;
        assert_eq!(store.checkpoints(SHARD).unwrap().len(), 1);
        let first = store.index_range(SHARD, Offset(0), 1).unwrap()[0].base_offset;
        assert!((Offset(300)..=Offset(301)).contains(&first), "{first}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_behind_the_purge_point_gets_snapshot_then_log_and_ends_equal() {
    // Small messages, so that the snapshot takes several.
    let mut cluster = Cluster::start(3, Config { message_max_bytes: 200, ..config() }).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"x").await;
    cluster.converge(SHARD).await;
    let leader = cluster.leader(SHARD).await;
    let behind = cluster.nodes.keys().copied().find(|id| *id != leader).unwrap();
    cluster.kill(behind);
    purge(&cluster).await;
    cluster.revive(behind).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.converge(SHARD).await;
    assert!(cluster.nodes[&behind].witness.installed.load(std::sync::atomic::Ordering::Relaxed) >= 1);
    let retained = cluster.stores[&behind].index_range(SHARD, Offset(0), 100).unwrap();
    assert!(retained.iter().any(|row| row.base_offset == Offset(310)), "{:?}", retained.first());
    // And again after another restart.
    let hash = cluster.converge(SHARD).await;
    cluster.kill(behind);
    cluster.revive(behind).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    let again = cluster.converge(SHARD).await;
    println!("hash {hash:x} then {again:x}");
    assert_eq!(offset(&cluster.append(SHARD, b"y").await), 351);
    cluster.converge(SHARD).await;
}

/// A node that starts receives entries before it can answer. Its answer waits for the connection to the
/// leader, which needs it a moment later and would otherwise wait until the request times out.
#[tokio::test(start_paused = true)]
async fn an_answer_waits_for_its_way_back() {
    let slow = Config { heartbeat_ms: 300, election_min_ms: 1000, election_max_ms: 1500, ..config() };
    let mut cluster = Cluster::start(3, slow).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"x").await;
    cluster.converge(SHARD).await;
    let leader = cluster.leader(SHARD).await;
    let others: Vec<NodeId> = cluster.nodes.keys().copied().filter(|id| *id != leader).collect();
    let (starts, goes) = (others[0], others[1]);
    cluster.kill(starts);
    cluster.append(SHARD, b"y").await;
    cluster.net.part(starts, leader);
    cluster.revive(starts).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"z").await;
    cluster.converge(SHARD).await;
    cluster.net.join(starts, leader);
    cluster.kill(goes);
    let begun = tokio::time::Instant::now();
    assert_eq!(offset(&cluster.append(SHARD, b"needs the one that started").await), 3);
    println!("appended {:?} after the third had gone", begun.elapsed());
    assert!(begun.elapsed() < std::time::Duration::from_secs(2), "{:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn voters_change_by_learner_promotion_and_removal() {
    let cluster = Cluster::start(4, config()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    for _ in 0..50 {
        cluster.append(SHARD, b"x").await;
    }
    cluster.host(NodeId(4)).start_shard(SHARD, Kind::Partition, None).await.unwrap();
    let leader = cluster.shard(cluster.leader(SHARD).await, SHARD);
    change(&leader, AddLearners(first([NodeId(4)]))).await.unwrap();
    eventually("a learner that caught up", || {
        leader
            .replicas()
            .into_iter()
            .find(|replica| replica.node == NodeId(4) && !replica.voter && replica.lag == 0)
    })
    .await;
    let gone =
        [1, 2, 3].map(NodeId).into_iter().find(|id| *id != leader.leadership().leader.unwrap()).unwrap();
    let voters: BTreeSet<NodeId> = [1, 2, 3, 4].map(NodeId).into_iter().filter(|id| *id != gone).collect();
    change(&leader, SetVoters(first(voters.clone()))).await.unwrap();
    cluster.host(gone).destroy_shard(SHARD).await.unwrap();
    assert_eq!(cluster.stores[&gone].shards().unwrap(), []);
    eventually("the new voters", || (*leader.leadership().voters == voters).then_some(())).await;
    assert!(leader.leadership().learners.is_empty());
    leader.transfer_leadership(NodeId(4)).await.unwrap();
    assert_eq!(offset(&cluster.append(SHARD, b"y").await), 50);
    cluster.converge(SHARD).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_lost_its_log_does_not_take_the_leader_with_it() {
    let mut cluster = Cluster::start(3, config()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    for _ in 0..20 {
        cluster.append(SHARD, b"x").await;
    }
    cluster.converge(SHARD).await;
    let leader = cluster.leader(SHARD).await;
    let robbed = cluster.nodes.keys().copied().find(|id| *id != leader).unwrap();
    cluster.kill(robbed);
    cluster.stores.insert(robbed, MemoryStore::new(identity(robbed)));
    cluster.revive(robbed).await;
    cluster.host(robbed).start_shard(SHARD, Kind::Partition, None).await.unwrap();
    eventually("an alarm", || {
        cluster.nodes[&leader].witness.reverted.lock().unwrap().contains(&robbed).then_some(())
    })
    .await;
    assert_eq!(offset(&cluster.append(SHARD, b"y").await), 20);
    assert_eq!(cluster.leader(SHARD).await, leader);
    assert!(cluster.nodes[&leader].witness.fatal.lock().unwrap().is_empty());
}

/// Two nodes lose their stores, and continue with a shorter or a longer log.
#[tokio::test(start_paused = true)]
async fn a_replica_keeps_applied_entries_that_the_majority_has_lost() {
    for new_records in [1, 40] {
        let mut cluster = Cluster::start(3, config()).await;
        cluster.start_shard(SHARD, &[1, 2, 3]).await;
        for _ in 0..20 {
            cluster.append(SHARD, b"acknowledged").await;
        }
        cluster.converge(SHARD).await;
        let (keeper, others) = (NodeId(1), [NodeId(2), NodeId(3)]);
        let applied = cluster.shard(keeper, SHARD).progress().applied.unwrap();
        // The applied position is synced with a later entry.
        cluster.append(SHARD, b"acknowledged").await;
        cluster.converge(SHARD).await;
        cluster.kill(keeper);
        for id in others {
            cluster.kill(id);
            cluster.stores.insert(id, MemoryStore::new(identity(id)));
        }
        for id in others {
            cluster.revive(id).await;
        }
        cluster.start_shard(SHARD, &[1, 2, 3]).await;
        // Their term must pass the one that the third node knows.
        for _ in 0..=applied.term.0 {
            let leader = cluster.leader(SHARD).await;
            cluster.append(SHARD, b"new").await;
            cluster.kill(leader);
            cluster.revive(leader).await;
            cluster.host(leader).start_shard(SHARD, Kind::Partition, None).await.unwrap();
        }
        for _ in 0..new_records {
            cluster.append(SHARD, b"new").await;
        }
        cluster.revive(keeper).await;
        cluster.host(keeper).start_shard(SHARD, Kind::Partition, None).await.unwrap();
        let node = &cluster.nodes[&keeper];
        let (_, why) =
            eventually("a stopped replica", || node.witness.broken.lock().unwrap().first().cloned()).await;
        assert!(why.contains("keeps its data"), "{why}");
        assert!(node.witness.fatal.lock().unwrap().is_empty());
        let kept = node.store.log_row(SHARD, applied.index).unwrap().unwrap();
        assert_eq!(kept.id, applied);
    }
}

#[tokio::test(start_paused = true)]
async fn a_broken_shard_stops_alone() {
    let cluster = Cluster::start(3, config()).await;
    let other = flotilla_types::ShardId(SHARD.0 + 1);
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.start_shard(other, &[1, 2, 3]).await;
    cluster.append(SHARD, b"x").await;
    // An audit with a wrong chain breaks its leader, then the next one. With two of three gone, the last
    // replica never learns that the audit was committed.
    for _ in 0..4200 {
        let leader = cluster.shard(cluster.leader(SHARD).await, SHARD);
        // Batches would share entries.
        drop(leader.propose(Command::Trim { log_start: Offset(0), now: 0 }, Bytes::new()));
    }
    cluster.append(SHARD, b"x").await;
    let bad = Command::Audit { at: flotilla_types::LogIndex(4096), chain: 7 };
    let leader = cluster.shard(cluster.leader(SHARD).await, SHARD);
    let outcome = leader.propose(bad, Bytes::new()).await;
    assert!(outcome.is_err_and(|error| error.is_outcome_unknown()));
    eventually("alarms", || {
        let broken = |node: &&crate::harness::Node| !node.witness.broken.lock().unwrap().is_empty();
        (cluster.nodes.values().filter(broken).count() >= 2).then_some(())
    })
    .await;
    let refused = leader.propose(command(b"x"), Bytes::from_static(b"x")).await;
    assert!(matches!(refused, Err(flotilla_raft::ProposeError::Broken { .. })), "{refused:?}");
    for node in cluster.nodes.values() {
        assert!(node.witness.fatal.lock().unwrap().is_empty());
    }
    assert_eq!(offset(&cluster.append(other, b"z").await), 0);
    for node in cluster.nodes.values() {
        node.host.destroy_shard(SHARD).await.unwrap();
        let none_broken = || (node.host.metrics().shards_broken.get() == 0).then_some(());
        eventually("no broken shard, because it is gone", none_broken).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_store_that_stops_writing_ends_the_process_and_nothing_acknowledged_is_lost() {
    let mut cluster = Cluster::start(3, config()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    for _ in 0..10 {
        cluster.append(SHARD, b"x").await;
    }
    let leader = cluster.leader(SHARD).await;
    let store = cluster.stores[&leader].clone();
    store.fail("the disk is gone");
    let unknown = cluster.shard(leader, SHARD).propose(command(b"y"), Bytes::from_static(b"y")).await;
    eventually("the end of the process", || {
        cluster.nodes[&leader].witness.fatal.lock().unwrap().first().cloned()
    })
    .await;
    // The followers had the command, so it may have been committed. It must not be reported as refused.
    assert!(
        unknown.as_ref().is_ok() || unknown.as_ref().is_err_and(|e| e.is_outcome_unknown()),
        "{unknown:?}"
    );
    cluster.kill(leader);
    store.crash();
    let next = offset(&cluster.append(SHARD, b"z").await);
    assert!((10..=11).contains(&next), "{next}");
    cluster.revive(leader).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.converge(SHARD).await;
}

/// Entries that consensus has committed are still applied when it ends. The rows are removed after that, and
/// nothing is written behind them.
#[tokio::test(start_paused = true)]
async fn a_shard_that_is_written_to_can_be_destroyed_again_and_again() {
    let cluster = Cluster::start(3, config()).await;
    for number in 0..100 {
        let shard = flotilla_types::ShardId(SHARD.0 + number % 3);
        cluster.start_shard(shard, &[1, 2, 3]).await;
        let leader = cluster.shard(cluster.leader(shard).await, shard);
        let body = Bytes::from_static(b"x");
        let written: Vec<_> = (0..50).map(|_| leader.propose(command(&body), body.clone())).collect();
        for _ in 0..number {
            tokio::task::yield_now().await;
        }
        for node in cluster.nodes.values() {
            node.host.destroy_shard(shard).await.unwrap();
            assert_eq!(cluster.stores[&node.id].shards().unwrap(), [], "round {number}");
        }
        for proposal in written {
            let _ = proposal.await;
        }
    }
    for node in cluster.nodes.values() {
        assert!(node.witness.fatal.lock().unwrap().is_empty());
    }
}
