//! Drains and manual moves, and what can happen while they run.

use super::Fixture;
use super::operations::{COORDINATOR, ids};
use crate::health::Status;
use crate::membership::NodeStatus::{Active, Drained, Draining, Removed};
use crate::membership::{ChangeNodes, MovePartition, MoveScope, NodeAction};
use crate::testing::{Cluster, context};
use flotilla_store::DiskUsage;
use flotilla_types::{NodeId, PartitionId};
use std::time::Duration;

/// Waits until the partition has a learner on `node`.
async fn await_learner(fixture: &Fixture, node: u32) {
    let has_learner = |_: &Cluster| {
        fixture.broker().core.shard(fixture.shard).unwrap().leadership().learners.contains(&NodeId(node))
    };
    fixture.cluster.until("a learner", has_learner).await;
}

/// Node 3 is leaving. Its destination, node 4, works but receives no entries.
async fn stalled(action: NodeAction) -> Fixture {
    let fixture = Fixture::with_learner(3).await;
    fixture.cluster.stall_replication(NodeId(4));
    assert_eq!(fixture.change(action, &[3]).await.unwrap().shards, 2);
    await_learner(&fixture, 4).await;
    fixture
}

#[tokio::test(start_paused = true)]
async fn several_nodes_with_quiesced_replicas_drain_at_once() {
    let fixture =
        Fixture::on(Cluster::start_quiescing(5, |config| config.groups.coordinators = 1).await, 3).await;
    fixture.produce().await;
    let replica = fixture.broker().core.shard(fixture.shard).unwrap();
    fixture.cluster.until("a quiesced partition", |_| replica.is_quiesced()).await;
    for node in [2, 3, 2] {
        fixture.change(NodeAction::Drain, &[node]).await.unwrap();
    }
    fixture.await_drained(&[2, 3]).await;
    fixture.settled_on(fixture.shard, &[1, 4, 5]).await;
    fixture.settled_on(COORDINATOR, &[1, 4, 5]).await;
    fixture.await_controller(&[1, 4, 5], &[2, 3]).await;
    assert_eq!(fixture.records().await, 1);
    assert_eq!(fixture.statuses().await, [Active, Drained, Drained, Active, Active]);
    let detail = "moving shards: 0; node 2 is drained; node 3 is drained";
    assert_eq!(fixture.moves_check().await, (Status::Healthy, detail.to_owned()));

    assert_eq!(fixture.change(NodeAction::Cancel, &[2, 3]).await.unwrap().shards, 0);
    fixture.await_controller(&[1, 2, 3, 4, 5], &[]).await;
}

#[tokio::test(start_paused = true)]
async fn a_moving_partition_keeps_its_factor_and_is_not_under_replicated() {
    let fixture = stalled(NodeAction::Drain).await;
    let topic = fixture.broker().get_topic(&context(), &fixture.topic).await.unwrap();
    assert_eq!(topic.replication_factor, 3);
    assert!(!topic.partitions[0].is_under_replicated(), "{topic:?}");
    assert_eq!(fixture.statuses().await, [Active, Active, Draining, Active]);
}

#[tokio::test(start_paused = true)]
async fn a_removal_completes_after_the_moving_topic_is_deleted() {
    let fixture = stalled(NodeAction::Remove).await;
    fixture.broker().delete_topic(&context(), &fixture.topic, None).await.unwrap();
    fixture.cluster.end_silence();
    fixture.await_drained(&[3]).await;
    assert_eq!(fixture.statuses().await, [Active, Active, Removed, Active]);
    assert_eq!(fixture.moves_check().await, (Status::Healthy, "moving shards: 0".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_removal_is_cancelled_while_an_old_replica_is_down() {
    let mut fixture = stalled(NodeAction::Remove).await;
    fixture.cluster.kill(NodeId(2));
    assert_eq!(fixture.change(NodeAction::Cancel, &[3]).await.unwrap().shards, 2);
    fixture.cluster.end_silence();
    fixture.settled_on(fixture.shard, &[1, 2, 3]).await;
    fixture.settled_on(COORDINATOR, &[1, 2, 3]).await;
    assert_eq!(fixture.records().await, 1);
    let progress = fixture.broker().move_progress(&context(), &MoveScope::Nodes(ids(&[3]))).await.unwrap();
    assert!(progress.is_cancelled && !progress.is_finished, "{progress:?}");
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_drain_does_not_revert_a_change_of_the_factor() {
    let fixture = Fixture::with_learner(2).await;
    fixture.cluster.stall_replication(NodeId(4));
    fixture.set_factor(3).await.unwrap();
    assert_eq!(fixture.placement(), [1, 2, 4].map(NodeId));
    fixture.change(NodeAction::Drain, &[2]).await.unwrap();
    fixture.cluster.until("a new target", |_| !fixture.placement().contains(&NodeId(2))).await;
    fixture.change(NodeAction::Cancel, &[2]).await.unwrap();
    assert_eq!(fixture.placement().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_dead_destination_is_reported_and_then_replaced() {
    let mut fixture = Fixture::start(5, 3).await;
    fixture.produce().await;
    fixture.cluster.stall_replication(NodeId(5));
    fixture.change(NodeAction::Drain, &[3]).await.unwrap();
    await_learner(&fixture, 5).await;
    fixture.cluster.kill(NodeId(5));

    let why = "partition orders/0: its new replica is on node 5, which is offline or has a full disk";
    let progress = fixture.broker().move_progress(&context(), &MoveScope::Nodes(ids(&[3]))).await.unwrap();
    assert_eq!(progress.waiting.as_deref(), Some(why));
    let (status, detail) = fixture.moves_check().await;
    assert!(status == Status::Degraded && detail.ends_with(why), "{detail}");
    let blocked =
        |cluster: &Cluster| cluster.brokers().map(|broker| broker.metrics().blocked_moves.get()).sum::<i64>();
    fixture.cluster.until("the metric", |cluster| blocked(cluster) == 1).await;

    fixture.await_drained(&[3]).await;
    fixture.settled_on(fixture.shard, &[1, 2, 4]).await;
    assert_eq!(fixture.records().await, 1);
    fixture.cluster.until("no blocked move", |cluster| blocked(cluster) == 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_warns_about_lost_redundancy_and_changes_nothing() {
    let fixture = Fixture::start(3, 1).await;
    let request = ChangeNodes { nodes: ids(&[1]), action: NodeAction::Remove, validate_only: true };
    let plan = fixture.broker().change_nodes(&context(), request).await.unwrap();
    let warning = "the controller and the coordinators will have 2 instead of 3 replicas, and will not tolerate the \
        failure of a node";
    assert_eq!((plan.shards, plan.warnings), (2, vec![warning.to_owned()]));
    assert_eq!(fixture.statuses().await, [Active; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_manual_move_pins_a_partition_but_a_drain_still_moves_it() {
    let fixture = Fixture::with_learner(1).await;
    let (broker, shard) = (fixture.broker(), fixture.shard);
    let is_pinned = || broker.core.read_controller(|state| state.is_pinned(shard)).unwrap();
    let request = |to: &[NodeId], validate_only| MovePartition {
        any_factor: false,
        topic: fixture.topic.clone(),
        partition: PartitionId(0),
        to: to.to_vec(),
        unpin: to.is_empty(),
        validate_only,
    };
    broker.move_partition(&context(), request(&[NodeId(4)], true)).await.unwrap();
    assert_eq!((fixture.placement(), is_pinned()), (vec![NodeId(1)], false));
    broker.move_partition(&context(), request(&[NodeId(4)], false)).await.unwrap();
    fixture.settled_on(shard, &[4]).await;
    fixture.change(NodeAction::Drain, &[4]).await.unwrap();
    fixture.settled_on(shard, &[1]).await;
    assert!(is_pinned());
    broker.move_partition(&context(), request(&[], false)).await.unwrap();
    assert_eq!((fixture.records().await, is_pinned()), (1, false));
}

#[tokio::test(start_paused = true)]
async fn a_higher_replication_factor_avoids_a_full_disk() {
    for full in 0..2 {
        let cluster = Cluster::start(3, |config| {
            config.groups.coordinators = 1;
            config.disk.interval = Duration::from_secs(3600);
        })
        .await;
        let fixture = Fixture::on(cluster, 1).await;
        let first = fixture.placement()[0];
        let mut others = fixture.cluster.ids();
        others.retain(|node| *node != first);
        let usage = DiskUsage { total: 100 << 30, free: 7 << 30, used: 0, reserved: 0 };
        fixture.cluster.broker(others.remove(full)).core.disk.observe(usage);
        fixture.set_factor(2).await.unwrap();
        fixture.cluster.until("the new placement", |_| fixture.placement().len() == 2).await;
        assert_eq!(fixture.placement(), [first, others[0]]);
    }
}
