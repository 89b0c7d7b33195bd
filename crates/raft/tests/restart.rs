//! A leader that restarts without entries it had sent but not synced, and a change that a lost leader left
//! unfinished.

use crate::harness::{Cluster, SHARD, change, command, config, first, identity, offset, offset_of};
use bytes::Bytes;
use flotilla_machine::Kind;
use flotilla_raft::MembershipChange::{AddLearners, LeaveJoint, SetVoters};
use flotilla_raft::store::{MemoryStore, Store};
use flotilla_testkit::eventually;
use flotilla_types::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const LEADER: NodeId = NodeId(1);

/// Writes what is queued, except while the disk hangs.
async fn write_until(store: MemoryStore, stuck: Arc<AtomicBool>) {
    loop {
        store.wait_for_writes().await;
        if stuck.load(Ordering::Acquire) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        } else {
            store.commit();
        }
    }
}

/// The leader's disk hangs; its followers sync the entries that it sends, so these are acknowledged. Then the
/// leader loses power and returns before its lease has expired. If it resumed its old term, its next entry
/// would have the log id of one that the followers hold, with other content, and no check would find it.
#[tokio::test(start_paused = true)]
async fn a_restarted_leader_does_not_resume_its_term_over_entries_that_it_lost() {
    let disk = MemoryStore::manual(identity(LEADER));
    let stuck = Arc::new(AtomicBool::new(false));
    let writer = tokio::spawn(write_until(disk.clone(), stuck.clone()));
    let mut stores: BTreeMap<NodeId, MemoryStore> =
        [2, 3].map(NodeId).map(|id| (id, MemoryStore::new(identity(id)))).into();
    stores.insert(LEADER, disk.clone());
    let mut cluster = Cluster::start_with(config(), stores).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    for number in 0..10 {
        assert_eq!(offset(&cluster.append(SHARD, b"synced everywhere").await), number);
    }
    assert_eq!(cluster.leader(SHARD).await, LEADER);
    cluster.converge(SHARD).await;
    let term = cluster.shard(LEADER, SHARD).leadership().term;

    stuck.store(true, Ordering::Release);
    let leader = cluster.shard(LEADER, SHARD);
    for number in 10..15 {
        let body = b"synced by the followers only";
        let outcome = leader.propose(command(body), Bytes::from_static(body)).await;
        assert_eq!(offset_of(outcome), number);
    }
    drop(leader);
    cluster.kill(LEADER);
    disk.crash();
    assert_eq!(disk.shard_marks(SHARD).unwrap().last.unwrap().term, term);
    stuck.store(false, Ordering::Release);
    cluster.revive(LEADER).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;

    let next = offset(&cluster.append(SHARD, b"after the restart").await);
    assert_eq!(next, 15, "an acknowledged record was written over");
    cluster.converge(SHARD).await;
    eventually("a new term", || {
        cluster.nodes.keys().all(|id| cluster.shard(*id, SHARD).leadership().term > term).then_some(())
    })
    .await;
    for node in cluster.nodes.values() {
        assert!(node.witness.fatal.lock().unwrap().is_empty());
        assert!(node.witness.broken.lock().unwrap().is_empty());
    }
    writer.abort();
}

/// An isolated leader writes entries that no other node gets, and restarts. The next leader truncates them
/// and hands leadership back: the shard is served at once, without new entries in their place.
#[tokio::test(start_paused = true)]
async fn a_leader_whose_log_was_truncated_serves_at_once() {
    let mut cluster = Cluster::start(3, config()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"x").await;
    assert_eq!(cluster.leader(SHARD).await, LEADER);
    cluster.converge(SHARD).await;
    let log_end =
        |cluster: &Cluster| cluster.stores[&LEADER].shard_marks(SHARD).unwrap().last.unwrap().index.0;
    let before = log_end(&cluster);

    cluster.net.isolate(LEADER);
    let leader = cluster.shard(LEADER, SHARD);
    // Adjacent batches would share an entry.
    let trim = flotilla_machine::Command::Trim { log_start: flotilla_types::Offset(0), now: 0 };
    let pair = [(command(b"lost"), Bytes::from_static(b"lost")), (trim, Bytes::new())];
    let lost: Vec<_> =
        pair.into_iter().cycle().take(50).map(|(command, body)| leader.propose(command, body)).collect();
    eventually("entries that only the leader has", || (log_end(&cluster) == before + 50).then_some(())).await;
    drop((leader, lost));
    cluster.crash(LEADER);
    cluster.append(SHARD, b"y").await;
    cluster.net.heal();
    cluster.revive(LEADER).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.converge(SHARD).await;
    assert!(log_end(&cluster) < before + 50, "they are still there");

    let next = cluster.leader(SHARD).await;
    cluster.shard(next, SHARD).transfer_leadership(LEADER).await.unwrap();
    eventually("the first leader to serve", || {
        cluster.shard(LEADER, SHARD).leadership().is_leader.then_some(())
    })
    .await;
    assert_eq!(offset(&cluster.append(SHARD, b"z").await), 2);
}

/// Voters change in two steps. The followers take the first one, and the leader dies before it learns of
/// that.
#[tokio::test(start_paused = true)]
async fn a_change_of_voters_that_is_half_done_is_seen_and_finished_by_the_next_leader() {
    let stuck = Arc::new(AtomicBool::new(false));
    let mut stores: BTreeMap<NodeId, MemoryStore> =
        [1, 4].map(NodeId).map(|id| (id, MemoryStore::new(identity(id)))).into();
    for id in [2, 3].map(NodeId) {
        let disk = MemoryStore::manual(identity(id));
        tokio::spawn(write_until(disk.clone(), stuck.clone()));
        stores.insert(id, disk);
    }
    let mut cluster = Cluster::start_with(config(), stores).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"x").await;
    assert_eq!(cluster.leader(SHARD).await, LEADER);
    cluster.host(NodeId(4)).start_shard(SHARD, Kind::Partition, None).await.unwrap();
    change(&cluster.shard(LEADER, SHARD), AddLearners(first([NodeId(4)]))).await.unwrap();
    cluster.converge(SHARD).await;

    stuck.store(true, Ordering::Release);
    // A majority of these voters need not overlap with one of the old voters, so the change takes two steps.
    let voters: BTreeSet<NodeId> = [2, 3, 4].map(NodeId).into();
    let (leader, goal) = (cluster.shard(LEADER, SHARD), voters.clone());
    let changing = tokio::spawn(async move { change(&leader, SetVoters(first(goal))).await });
    eventually("the first step", || {
        [2, 3].map(NodeId).iter().all(|id| cluster.shard(*id, SHARD).membership().is_joint).then_some(())
    })
    .await;
    cluster.kill(LEADER);
    changing.abort();
    stuck.store(false, Ordering::Release);

    let next = cluster.shard(cluster.leader(SHARD).await, SHARD);
    assert!(next.membership().is_joint, "the change is not finished yet");
    change(&next, LeaveJoint).await.unwrap();
    eventually("the new voters alone", || {
        let now = next.leadership();
        (!next.membership().is_joint && *now.voters == voters).then_some(())
    })
    .await;
    cluster.append(SHARD, b"y").await;
}
