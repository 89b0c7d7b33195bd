//! The memberships and stores from before a recovery, which must not take effect after it.

use super::fixture::{Fixture, ids, replicate, sources_of};
use crate::membership::RegisterStore;
use crate::testing::{Cluster, context};
use flotilla_raft::MembershipChange::{AddLearners, SetVoters};
use flotilla_store::Store;
use flotilla_types::{Generation, NodeId, ReplicaId, ShardId};
use std::collections::BTreeSet;
use std::time::Duration;

fn first(nodes: &[u32]) -> BTreeSet<ReplicaId> {
    ids(nodes).into_iter().map(ReplicaId::first).collect()
}

/// Four nodes. Node 4 is a learner of the controller.
async fn with_learner(orders_on: &[u32]) -> (Fixture, ShardId) {
    let (fixture, orders) = Fixture::with_orders(4, orders_on).await;
    let is_learner = |cluster: &Cluster| {
        *cluster.broker(NodeId(4)).core.shard(ShardId::CONTROLLER).unwrap().leadership().learners == ids(&[4])
    };
    fixture.cluster.until("a learner", is_learner).await;
    replicate().await;
    (fixture, orders)
}

/// The survivor's log ends with an uncommitted change that removes it, and lists a learner on a lost node.
#[tokio::test(start_paused = true)]
async fn an_unapplied_membership_and_its_learners_are_overridden() {
    let (mut fixture, orders) = with_learner(&[1, 2, 3]).await;
    let (leader, survivor) = (fixture.broker(), fixture.cluster.broker(NodeId(2)).clone());
    let partition = leader.core.led(orders).unwrap();
    partition.change_membership(&partition.membership(), &AddLearners(first(&[4]))).await.unwrap();
    fixture.lose(&[3]).await;
    let membership = |shard: ShardId| survivor.core.shard(shard).unwrap().membership();
    for shard in [orders, ShardId::CONTROLLER] {
        let replica = leader.core.led(shard).unwrap();
        let (from, change) = (replica.membership(), SetVoters(first(&[3])));
        // It cannot be committed without node 3.
        let _ = tokio::time::timeout(Duration::from_secs(1), replica.change_membership(&from, &change)).await;
        let pending = membership(shard);
        assert!(pending.is_joint && !pending.is_committed && pending.learners == first(&[4]), "{pending:?}");
    }
    fixture.lose(&[1, 4]).await;

    fixture.recover(&[1, 3, 4]).await;
    fixture.produce("orders", "b").await;
    replicate().await;
    for shard in [orders, ShardId::CONTROLLER] {
        let now = membership(shard);
        assert!(!now.is_joint && now.voters == first(&[2]), "{now:?}");
        assert!(now.learners.iter().all(|learner| learner.generation != Generation::FIRST), "{now:?}");
    }
    fixture.heal(&[1, 3, 4]).await;
    fixture.settled_on(orders, &[1, 2, 3]).await;
    assert!(membership(orders).learners.is_empty());
    fixture.assert_records("orders", "ab").await;
}

#[tokio::test(start_paused = true)]
async fn a_learner_can_be_the_only_survivor() {
    let (mut fixture, orders) = with_learner(&[1]).await;
    // The move waits for node 3, so the replica on node 4 stays a learner.
    fixture.lose(&[3]).await;
    fixture.broker().move_replicas(&context(), orders, vec![NodeId(4), NodeId(3)]).await.unwrap();
    let has_record = |cluster: &Cluster| {
        let replica = cluster.broker(NodeId(4)).core.shard(orders);
        replica.is_some_and(|replica| replica.progress().high_watermark.get() == 1)
    };
    fixture.cluster.until("the record on the learner", has_record).await;
    replicate().await;
    fixture.lose(&[1, 2]).await;
    assert_eq!(*fixture.broker().core.shard(orders).unwrap().leadership().voters, ids(&[1]));

    let plan = fixture.recover(&[1, 2, 3]).await;
    assert_eq!(sources_of(&plan), ["controller from 4", "coordinator 1 empty on 4", "orders/0 from 4"]);
    fixture.produce("orders", "b").await;
    fixture.commit_offset("billing", 2).await;
    fixture.heal(&[1, 2, 3]).await;
    fixture.settled_on(orders, &[3, 4]).await;
    fixture.assert_records("orders", "ab").await;
}

#[tokio::test(start_paused = true)]
async fn the_store_of_a_lost_node_never_returns() {
    let (mut fixture, _) = Fixture::with_orders(3, &[1, 2, 3]).await;
    let (node, survivor) = (NodeId(1), fixture.cluster.broker(NodeId(3)).clone());
    let store = fixture.cluster.store(node).identity().store;
    let request = RegisterStore { node, store, last_batch: Some(1_000_000), replaced_batch: 0 };
    fixture.lose(&[1, 2]).await;
    fixture.recover(&[1, 2]).await;
    assert_ne!(survivor.routes().stores[&node].0, store);
    assert_eq!(
        survivor.register_store(request.clone()).await.unwrap_err().to_string(),
        "a forced recovery has declared the data of node 1 lost, and this directory may hold the only copy of lost \
         records: stop the node, move the directory away, and start the node again"
    );

    fixture.heal(&[1, 2]).await;
    fixture.lose(&[1]).await;
    assert_eq!(survivor.register_store(request).await.unwrap(), None, "it is an outdated store now");
}
