//! Nodes join, fail and are removed.

use super::Fixture;
use super::operations::{COORDINATOR, ids};
use crate::admin::CreateTopic;
use crate::forward::Component;
use crate::groups::{CommitOffsets, FetchOffsets};
use crate::membership::{ControllerRole, JoinNode, Joined, NodeAction, NodeStatus};
use crate::repair::rebuild::RebuildReplica;
use crate::testing::{Cluster, context, create, offset_commit};
use flotilla_machine::controller::Controller;
use flotilla_types::error::Describe;
use flotilla_types::{GroupId, LevelRange, NodeId, Reason, ReplicaId, ShardId};
use std::time::Duration;
use tokio::time::sleep;

#[tokio::test(start_paused = true)]
async fn a_cluster_grows_to_five_nodes_and_shrinks_to_another_one() {
    let mut fixture = Fixture::start(1, 1).await;
    let (shard, group) = (fixture.shard, GroupId::new("g").unwrap());
    fixture.produce().await;
    let offset = offset_commit("orders", 0, 1);
    let commit = CommitOffsets {
        group: group.clone(),
        member: None,
        number: 0,
        transaction: None,
        offsets: vec![offset],
    };
    assert_eq!(fixture.broker().commit_offsets(&context(), commit).await.unwrap(), []);

    fixture.cluster.join(NodeId(2)).await;
    fixture.cluster.join(NodeId(3)).await;
    fixture.await_controller(&[1, 2, 3], &[]).await;
    fixture.settled_on(COORDINATOR, &[1, 2, 3]).await;
    assert_eq!(fixture.placement(), [NodeId(1)], "a join does not change a topic's replication factor");
    assert_eq!(fixture.set_factor(3).await.unwrap().replication_factor, 3);
    fixture.settled_on(shard, &[1, 2, 3]).await;
    fixture.produce().await;

    fixture.cluster.join(NodeId(4)).await;
    fixture.await_controller(&[1, 2, 3], &[4]).await;
    fixture.cluster.join(NodeId(5)).await;
    fixture.await_controller(&[1, 2, 3, 4, 5], &[]).await;

    fixture.remove(&[1, 2]).await;
    fixture.await_controller(&[3, 4, 5], &[]).await;
    fixture.settled_on(shard, &[3, 4, 5]).await;
    fixture.settled_on(COORDINATOR, &[3, 4, 5]).await;
    fixture.produce().await;

    fixture.set_factor(1).await.unwrap();
    fixture.remove(&[3, 4]).await;
    fixture.await_controller(&[5], &[]).await;
    fixture.cluster.restart(NodeId(5), LevelRange::SUPPORTED).await;
    fixture.cluster.until("a ready node", |cluster| cluster.broker(NodeId(5)).is_ready()).await;
    fixture.produce().await;
    assert_eq!(fixture.records().await, 4);
    let fetch = FetchOffsets { group, partitions: Vec::new(), member_epoch: None, require_stable: false };
    assert_eq!(fixture.broker().fetch_offsets(&context(), fetch).await.unwrap().offsets[0].offset, 1);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_removed_itself_is_not_revived_and_does_not_count_for_a_majority() {
    let mut fixture = Fixture::with_learner(3).await;
    assert_eq!(fixture.leader(ShardId::CONTROLLER).await, NodeId(1));
    fixture.remove(&[1]).await;
    fixture.await_controller(&[2, 3, 4], &[]).await;
    assert_eq!(fixture.records().await, 1);

    fixture.cluster.restart(NodeId(1), LevelRange::SUPPORTED).await;
    sleep(Duration::from_secs(10)).await;
    let survivor = fixture.cluster.broker(NodeId(4)).clone();
    assert_eq!(survivor.core.read_controller(Controller::members).unwrap(), [2, 3, 4].map(NodeId));
    fixture.await_controller(&[2, 3, 4], &[]).await;

    fixture.cluster.kill(NodeId(2));
    fixture.cluster.kill(NodeId(3));
    assert!(survivor.create_topic(&context(), create("other")).await.is_err());
    fixture.cluster.kill(NodeId(1));
    assert_eq!(
        fixture.change(NodeAction::Remove, &[2]).await.unwrap_err().to_string(),
        "cannot remove node 2: a majority of the controller's voters is offline; start nodes 2, 3"
    );
}

#[tokio::test(start_paused = true)]
async fn a_removed_node_joins_again_only_with_approval() {
    let mut fixture = Fixture::with_learner(3).await;
    let node = NodeId(3);
    fixture.cluster.kill(node);
    fixture.remove(&[3]).await;
    let request = JoinNode { was_removed: true, ..Cluster::join_request(node) };
    let failure = fixture.broker().join_node(request.clone()).await.unwrap_err().describe();
    let expected = "node 3 was removed from the cluster: stop it, or run `flotilla node add 3`";
    assert_eq!((failure.reason, failure.message.as_str()), (Reason::PermissionDenied, expected));
    assert_eq!(fixture.statuses().await[2], NodeStatus::Removed);

    fixture.change(NodeAction::Approve, &[3]).await.unwrap();
    assert_eq!(fixture.statuses().await[2], NodeStatus::Approved);
    // The new store replays the removal of its predecessor, which must not apply to it.
    fixture.cluster.join_with(request).await;
    fixture.await_controller(&[1, 2, 4], &[3]).await;
    fixture.start_move(fixture.shard, &[3]).await;
    fixture.settled_on(fixture.shard, &[3]).await;
    assert_eq!(fixture.records().await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_without_an_id_is_identified_by_its_store_or_address() {
    let fixture = Fixture::start(3, 3).await;
    let (broker, request) =
        (fixture.broker(), || JoinNode { node: None, ..Cluster::join_request(NodeId(9)) });
    let first = request();
    let joined = broker.join_node(first.clone()).await.unwrap();
    assert!(matches!(joined, Joined::Registered(NodeId(4), _)), "{joined:?}");
    assert_eq!(broker.join_node(first).await.unwrap(), joined);
    assert_eq!(broker.join_node(request()).await.unwrap(), Joined::Member(NodeId(4)));
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_is_created_while_a_node_is_down_has_its_full_factor() {
    let mut cluster = Cluster::start(3, |config| config.groups.coordinators = 1).await;
    cluster.kill(NodeId(3));
    let default = CreateTopic { replication_factor: 0, ..create("default") };
    assert_eq!(
        cluster.broker(NodeId(1)).create_topic(&context(), default).await.unwrap().replication_factor,
        3
    );
    let mut fixture = Fixture::on(cluster, 3).await;
    fixture.produce().await;
    fixture.cluster.restart(NodeId(3), LevelRange::SUPPORTED).await;
    let has_record = |cluster: &Cluster| {
        let replica = cluster.broker(NodeId(3)).core.shard(fixture.shard);
        replica.is_some_and(|replica| replica.progress().high_watermark.get() == 1)
    };
    fixture.cluster.until("the record on node 3", has_record).await;
}

#[tokio::test(start_paused = true)]
async fn a_learner_replaces_a_silent_voter_and_keeps_the_vote() {
    let mut fixture = Fixture::with_learner(3).await;
    fixture.cluster.kill(NodeId(3));
    sleep(crate::membership::layout::REPLACE_AFTER / 2).await;
    assert_eq!(fixture.broker().membership.layout().unwrap().controller.target, [1, 2, 3].map(NodeId));
    fixture.await_controller(&[1, 2, 4], &[3]).await;
    assert_eq!(fixture.placement(), [1, 2, 3].map(NodeId), "its data stays");

    fixture.cluster.restart(NodeId(3), LevelRange::SUPPORTED).await;
    fixture.await_controller(&[1, 2, 4], &[3]).await;
    sleep(Duration::from_secs(10)).await;
    let nodes = fixture.broker().list_nodes(&context()).await.unwrap();
    let learners = nodes.iter().filter(|node| node.controller == Some(ControllerRole::Learner));
    assert_eq!(learners.map(|node| node.node).collect::<Vec<_>>(), [NodeId(3)]);
}

#[tokio::test(start_paused = true)]
async fn nodes_can_stop_only_if_every_shard_keeps_a_majority() {
    async fn reasons(fixture: &Fixture, nodes: &[u32]) -> Vec<String> {
        let check = fixture.broker().check_stop(&context(), &ids(nodes)).await.unwrap();
        assert_eq!(check.shards, check.reasons.len() as u64);
        check.reasons
    }

    let mut fixture = Fixture::with_learner(3).await;
    let all = ["the controller", "coordinator 1", "partition orders/0"]
        .map(|shard| format!("{shard} would keep 1 of the 2 caught-up voters that it needs"));
    assert!(reasons(&fixture, &[1]).await.is_empty());
    assert!(reasons(&fixture, &[3, 4]).await.is_empty());
    assert_eq!(reasons(&fixture, &[2, 3]).await, all);
    fixture.cluster.kill(NodeId(3));
    assert_eq!(reasons(&fixture, &[2]).await, all);
    assert!(reasons(&fixture, &[3, 4]).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_stop_check_distinguishes_a_slow_controller_from_one_without_a_leader() {
    let mut fixture = Fixture::with_learner(3).await;
    let (leader, nodes) = (fixture.leader(ShardId::CONTROLLER).await, ids(&[4]));
    fixture.drop_requests(NodeId(4), "Version");
    let check = fixture.cluster.broker(NodeId(4)).check_stop(&context(), &nodes).await.unwrap();
    let cause = "controller cannot be reached: no response within 2s";
    let expected =
        format!("the controller is led by node {leader}, but its current state is unknown ({cause})");
    assert_eq!(check.reasons, [expected]);

    fixture.cluster.kill(NodeId(2));
    fixture.cluster.kill(NodeId(3));
    sleep(Duration::from_secs(10)).await;
    let check = fixture.broker().check_stop(&context(), &nodes).await.unwrap();
    assert_eq!(check.reasons, ["the controller has no leader"]);
}

#[tokio::test(start_paused = true)]
async fn each_replica_can_be_rebuilt_in_turn() {
    let fixture = Fixture::start(3, 3).await;
    let shard = fixture.shard;
    // Node 1 is the leader when it is rebuilt.
    for (records, node) in (1..).zip([2, 1, 3].map(NodeId)) {
        fixture.produce().await;
        let replica = ReplicaId::first(node);
        fixture.broker().repairer.call(RebuildReplica { shard, replica }).await.unwrap();
        let is_new = |cluster: &Cluster| {
            cluster.broker(node).core.shard(shard).is_some_and(|new| new.replica_id() != replica)
        };
        fixture.cluster.until("a new generation", is_new).await;
        fixture.settled_on(shard, &[1, 2, 3]).await;
        assert_eq!(fixture.records().await, records);
    }
}
