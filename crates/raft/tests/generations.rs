//! Replicas that are created again on the same node: each generation is a different member of the Raft group.

use crate::harness::{Cluster, SHARD, change, config, empty_store, first, offset};
use flotilla_machine::Kind;
use flotilla_raft::MembershipChange::{AddLearners, RemoveLearners, SetVoters};
use flotilla_raft::store::{ReplicaRecord, Store};
use flotilla_raft::{Error, Shard};
use flotilla_testkit::eventually;
use flotilla_types::{Generation, NodeId, ReplicaId};
use std::sync::Arc;
use std::time::Duration;

const ALL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const REBUILT: ReplicaId = ReplicaId { node: NodeId(3), generation: Generation(7) };
/// Several election timeouts.
const A_WHILE: Duration = Duration::from_secs(10);

/// A shard with 20 records on three nodes, and its leader, node 1.
async fn start() -> (Cluster, Arc<Shard>) {
    let cluster = Cluster::start(3, config()).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    for _ in 0..20 {
        cluster.append(SHARD, b"x").await;
    }
    cluster.converge(SHARD).await;
    assert_eq!(cluster.leader(SHARD).await, NodeId(1));
    let leader = cluster.shard(NodeId(1), SHARD);
    (cluster, leader)
}

async fn start_replica(cluster: &Cluster, id: ReplicaId) -> Result<Arc<Shard>, Error> {
    cluster.host(id.node).start_replica(SHARD, Kind::Partition, id.generation, Some(ALL.to_vec())).await
}

async fn wait_until_caught_up(leader: &Shard, id: ReplicaId) {
    eventually("a learner that caught up", || {
        leader.caught_up(&leader.membership()).contains(&id).then_some(())
    })
    .await;
}

/// The leader stays the same, and knows what the node had acknowledged before.
#[tokio::test(start_paused = true)]
async fn a_replica_that_was_moved_away_comes_back_and_leads_after_a_restart() {
    let (mut cluster, leader) = start().await;
    change(&leader, SetVoters(first([NodeId(1), NodeId(2)]))).await.unwrap();
    cluster.host(REBUILT.node).remove_replica(SHARD, Generation::FIRST).await.unwrap();
    start_replica(&cluster, REBUILT).await.unwrap();
    change(&leader, AddLearners([REBUILT].into())).await.unwrap();
    wait_until_caught_up(&leader, REBUILT).await;
    change(&leader, SetVoters(leader.membership().replicas().collect())).await.unwrap();
    assert!(cluster.nodes[&NodeId(1)].witness.reverted.lock().unwrap().is_empty());

    leader.transfer_leadership(REBUILT.node).await.unwrap();
    assert_eq!(offset(&cluster.append(SHARD, b"y").await), 20);
    let term = cluster.shard(REBUILT.node, SHARD).leadership().term;
    cluster.kill(REBUILT.node);
    cluster.kill(NodeId(2));
    cluster.revive(REBUILT.node).await;
    let restarted = start_replica(&cluster, REBUILT).await.unwrap();
    assert_eq!(offset(&cluster.append(SHARD, b"z").await), 21);
    cluster.converge(SHARD).await;
    assert!(restarted.leadership().term > term, "a restarted leader must not resume its term");
}

#[tokio::test(start_paused = true)]
async fn a_new_generation_receives_nothing_that_is_meant_for_the_old_one() {
    let (mut cluster, leader) = start().await;
    cluster.kill(REBUILT.node);
    cluster.stores.insert(REBUILT.node, empty_store(REBUILT.node));
    cluster.revive(REBUILT.node).await;
    start_replica(&cluster, REBUILT).await.unwrap();
    cluster.append(SHARD, b"y").await;
    tokio::time::sleep(A_WHILE).await;
    assert_eq!(leader.caught_up(&leader.membership()), first([NodeId(1), NodeId(2)]));
    let refused = change(&leader, AddLearners([REBUILT].into())).await.unwrap_err();
    assert!(refused.to_string().contains("its node already has a replica"), "{refused}");

    // Node 2 would win with the vote of an empty replica.
    cluster.crash(NodeId(1));
    tokio::time::sleep(A_WHILE).await;
    assert!(!cluster.shard(NodeId(2), SHARD).leadership().is_leader);
    let marks = cluster.stores[&REBUILT.node].shard_marks(SHARD).unwrap();
    assert_eq!((marks.vote, marks.last), (None, None));
}

#[tokio::test(start_paused = true)]
async fn only_the_first_generation_initializes_a_shard() {
    let cluster = Cluster::start(3, config()).await;
    for node in ALL {
        start_replica(&cluster, ReplicaId { node, ..REBUILT }).await.unwrap();
    }
    tokio::time::sleep(A_WHILE).await;
    for store in cluster.stores.values() {
        assert_eq!(store.shard_marks(SHARD).unwrap().last, None);
    }
}

#[tokio::test(start_paused = true)]
async fn founders_that_voted_for_a_lost_candidate_elect_another_leader() {
    let (candidate, voters) = (NodeId(1), [NodeId(2), NodeId(3)]);
    for restarts in [false, true] {
        let mut cluster = Cluster::start(3, config()).await;
        for node in voters {
            cluster.net.hold(node, candidate);
        }
        for node in voters.into_iter().chain([candidate]) {
            start_replica(&cluster, ReplicaId { node, generation: Generation::FIRST }).await.unwrap();
        }
        let marks = |cluster: &Cluster| voters.map(|node| cluster.stores[&node].shard_marks(SHARD).unwrap());
        eventually("two votes", || marks(&cluster).iter().all(|marks| marks.vote.is_some()).then_some(()))
            .await;
        cluster.crash(candidate);
        assert_eq!(marks(&cluster).map(|marks| marks.last), [None, None]);
        if restarts {
            for node in voters {
                cluster.kill(node);
                cluster.revive(node).await;
            }
            cluster.start_shard(SHARD, &[1, 2, 3]).await;
        }
        assert_eq!(offset(&cluster.append(SHARD, b"x").await), 0);

        cluster.net.release(voters[0], candidate);
        cluster.net.release(voters[1], candidate);
        cluster.revive(candidate).await;
        start_replica(&cluster, ReplicaId { node: candidate, generation: Generation::FIRST }).await.unwrap();
        assert_eq!(offset(&cluster.append(SHARD, b"y").await), 1);
        cluster.converge(SHARD).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_store_starts_only_its_own_generation_or_one_after_its_tombstone() {
    use ReplicaRecord::{Live, Removed};
    let cases = [
        (Live(Generation(0)), [true, false, false, false]),
        (Live(Generation(2)), [false, false, true, false]),
        (Removed(Generation(0)), [false, true, true, true]),
        (Removed(Generation(2)), [false, false, false, true]),
    ];
    let node = NodeId(1);
    for (record, starts) in cases {
        for (wanted, expected) in (0..).map(Generation).zip(starts) {
            let mut cluster = Cluster::start_with(config(), [(node, empty_store(node))].into()).await;
            let (Live(generation) | Removed(generation)) = record;
            start_replica(&cluster, ReplicaId { node, generation }).await.unwrap();
            tokio::time::sleep(A_WHILE).await;
            if record == Removed(generation) {
                cluster.host(node).remove_replica(SHARD, generation).await.unwrap();
            }
            cluster.kill(node);
            cluster.stores[&node].crash();
            cluster.revive(node).await;
            assert_eq!(cluster.host(node).stored_replica(SHARD).unwrap(), Some(record));
            let started = start_replica(&cluster, ReplicaId { node, generation: wanted }).await;
            let refusal = Error::OtherGeneration { shard: SHARD, wanted, found: generation };
            assert_eq!(started.err(), (!expected).then_some(refusal), "{record:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_learner_is_not_caught_up_while_it_lacks_many_bytes_in_few_entries() {
    let (cluster, leader) = start().await;
    change(&leader, SetVoters(first([NodeId(1), NodeId(2)]))).await.unwrap();
    let learner = ReplicaId::first(NodeId(3));
    change(&leader, AddLearners([learner].into())).await.unwrap();
    wait_until_caught_up(&leader, learner).await;
    // With a full disk it refuses records, but still responds to heartbeats.
    cluster.host(learner.node).set_space(flotilla_raft::Space::Exhausted);
    for (mib, is_caught_up) in [(1, true), (2, true), (3, true), (4, false)] {
        cluster.append(SHARD, &vec![0; 1 << 20]).await;
        assert_eq!(
            leader.caught_up(&leader.membership()).contains(&learner),
            is_caught_up,
            "{mib} MiB behind"
        );
    }
    cluster.host(learner.node).set_space(flotilla_raft::Space::Available);
    wait_until_caught_up(&leader, learner).await;
}

/// It has refused a heartbeat, and steady writes suppress all later ones.
#[tokio::test(start_paused = true)]
async fn a_learner_that_starts_late_catches_up_under_steady_writes() {
    let (cluster, leader) = start().await;
    change(&leader, SetVoters(first([NodeId(1), NodeId(2)]))).await.unwrap();
    cluster.host(REBUILT.node).remove_replica(SHARD, Generation::FIRST).await.unwrap();
    change(&leader, AddLearners([REBUILT].into())).await.unwrap();
    // Each start meets another point between two heartbeats and two attempts to replicate.
    for (delay_ms, generation) in (500..).step_by(37).zip(7..17) {
        let id = ReplicaId { generation: Generation(generation), ..REBUILT };
        tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        start_replica(&cluster, id).await.unwrap();
        for _ in 0..300 {
            cluster.append(SHARD, b"y").await;
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert!(leader.caught_up(&leader.membership()).contains(&id), "{id}");
        change(&leader, RemoveLearners([id].into())).await.unwrap();
        cluster.host(id.node).remove_replica(SHARD, id.generation).await.unwrap();
        let next = ReplicaId { generation: id.generation.next(), ..id };
        change(&leader, AddLearners([next].into())).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_that_was_planned_for_an_earlier_membership_is_refused() {
    let (_cluster, leader) = start().await;
    let learner = first([NodeId(9)]);
    let earlier = leader.membership();
    change(&leader, AddLearners(learner.clone())).await.unwrap();
    change(&leader, RemoveLearners(learner)).await.unwrap();
    let refused = leader.change_membership(&earlier, &SetVoters(first([NodeId(1)]))).await;
    assert!(matches!(refused, Err(Error::Refused { .. })), "{refused:?}");
    assert_eq!(leader.membership().voters, first(ALL));
}
