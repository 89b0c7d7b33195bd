//! Requests about nodes and moves that cannot succeed, with their reasons and messages.

use super::Fixture;
use super::operations::ids;
use crate::admin::CreateTopic;
use crate::core::control::Error;
use crate::membership::NodeAction::{Approve, Cancel, Drain, Remove};
use crate::membership::{JoinNode, MovePartition, NodeAction};
use crate::testing::{Cluster, context, create};
use flotilla_machine::controller::Controller;
use flotilla_types::Reason::{AlreadyExists, InvalidArgument, NotEnoughReplicas, NotFound, PermissionDenied};
use flotilla_types::error::Describe;
use flotilla_types::{NodeId, PartitionId, Reason, TopicName};

const TOO_FEW: &str = "partition orders/0 cannot move: its replication factor, 3, exceeds the number of nodes that \
    remain, 2; add a node, or lower the factor with `flotilla topic update --replication-factor`";

#[derive(Clone, Copy, Debug)]
enum Request {
    Change(NodeAction, &'static [u32]),
    Move(&'static str, u32, &'static [u32]),
    Factor(u32),
    Create(u32),
    CanStop(&'static [u32]),
    /// The requested id, and the node whose addresses it advertises.
    Join(Option<u32>, u32),
}

async fn send(fixture: &Fixture, request: Request) -> Result<(), Error> {
    let broker = fixture.broker();
    match request {
        Request::Change(action, nodes) => fixture.change(action, nodes).await.map(drop),
        Request::Move(topic, partition, to) => {
            let (topic, partition) = (TopicName::new(topic).unwrap(), PartitionId(partition));
            let to = to.iter().copied().map(NodeId).collect();
            broker
                .move_partition(
                    &context(),
                    MovePartition {
                        any_factor: false,
                        topic,
                        partition,
                        to,
                        unpin: false,
                        validate_only: false,
                    },
                )
                .await
        }
        Request::Factor(factor) => fixture.set_factor(factor).await.map(drop),
        Request::Create(replication_factor) => broker
            .create_topic(&context(), CreateTopic { replication_factor, ..create("other") })
            .await
            .map(drop),
        Request::CanStop(nodes) => broker.check_stop(&context(), &ids(nodes)).await.map(drop),
        Request::Join(id, addresses) => broker
            .join_node(JoinNode { node: id.map(NodeId), ..Cluster::join_request(NodeId(addresses)) })
            .await
            .map(drop),
    }
}

async fn refusal(fixture: &Fixture, request: Request) -> (Reason, String) {
    let Err(error) = send(fixture, request).await else { panic!("{request:?} succeeded") };
    let failure = error.describe();
    (failure.reason, failure.message)
}

#[tokio::test(start_paused = true)]
async fn impossible_requests_name_their_cause_and_change_nothing() {
    use Request::{CanStop, Change, Create, Factor, Join, Move};

    // Node 4 is offline, node 5 is draining, and node 7 is approved.
    let mut fixture = Fixture::start(5, 3).await;
    fixture.change(Drain, &[5]).await.unwrap();
    fixture.change(Approve, &[7]).await.unwrap();
    fixture.await_controller(&[1, 2, 3], &[4, 5]).await;
    fixture.cluster.kill(NodeId(4));
    let version = || fixture.broker().core.read_controller(Controller::version).unwrap();
    let before = version();

    let unknown = "node 9 does not exist; the members are 1, 2, 3, 4, 5";
    let too_few = format!("cannot remove nodes 3, 4: {TOO_FEW}");
    let count = |ids: &str| {
        format!(
            "node_ids is {ids}, expected 3 different nodes; to change their number, use `flotilla topic update \
             --replication-factor`"
        )
    };
    let (short, repeated) = (count("[1, 2]"), count("[1, 1, 2]"));
    let cases: &[(Request, Reason, &str)] = &[
        (Change(Drain, &[]), InvalidArgument, "node_ids is 0, expected 1 to 100 nodes"),
        (Change(Drain, &[1, 9]), NotFound, unknown),
        (Change(Remove, &[9]), NotFound, unknown),
        (Change(Cancel, &[9]), NotFound, unknown),
        (Change(Approve, &[0]), InvalidArgument, "node_id is 0, expected 1 to 2147483647"),
        (Change(Drain, &[7]), InvalidArgument, "cannot drain node 7: node 7 is not a member of the cluster"),
        (
            Change(Remove, &[1, 2, 3, 4]),
            InvalidArgument,
            "cannot remove nodes 1, 2, 3, 4: no active node would remain; add a node first",
        ),
        (Change(Remove, &[3, 4]), InvalidArgument, &too_few),
        (
            Change(Drain, &[3]),
            InvalidArgument,
            "cannot drain node 3: partition orders/0 cannot move: every node that could take a replica is offline or \
             has a full disk or memory (node 4); start or add a node, free disk space, or raise broker.replicas_max \
             (2 shards are affected)",
        ),
        (Move("other", 0, &[1]), NotFound, "topic other does not exist"),
        (Move("orders", 1, &[1]), NotFound, "partition orders/1 does not exist"),
        (Move("orders", 0, &[1, 2]), InvalidArgument, &short),
        (Move("orders", 0, &[1, 1, 2]), InvalidArgument, &repeated),
        (Move("orders", 0, &[1, 2, 9]), NotFound, unknown),
        (
            Move("orders", 0, &[1, 2, 4]),
            InvalidArgument,
            "cannot move partition orders/0: its new replica is on node 4, which is offline or has a full disk",
        ),
        (
            Move("orders", 0, &[1, 2, 5]),
            InvalidArgument,
            "cannot move partition orders/0: node 5 is draining; choose another node, or run `flotilla node drain 5 \
             --cancel`",
        ),
        (Factor(0), InvalidArgument, "replication_factor is 0, expected 1 to 7"),
        (Factor(8), InvalidArgument, "replication_factor is 8, expected 1 to 7"),
        (
            Factor(5),
            InvalidArgument,
            "replication_factor is 5, expected at most the number of active nodes, 4",
        ),
        (Create(5), NotEnoughReplicas, "replication factor 5 exceeds the number of active nodes, 4"),
        (CanStop(&[]), InvalidArgument, "node_ids is 0, expected 1 to 100 nodes"),
        (CanStop(&[9]), NotFound, unknown),
        (Join(Some(0), 8), InvalidArgument, "node_id is 0, expected 1 to 2147483647"),
        (
            Join(Some(8), 4),
            AlreadyExists,
            "address 127.0.0.1:7504 belongs to node 4: advertise another address, set node_id = 4 to replace that \
             node, or run `flotilla node remove 4` first",
        ),
    ];
    for (request, reason, message) in cases {
        assert_eq!(refusal(&fixture, *request).await, (*reason, (*message).to_owned()), "{request:?}");
    }
    assert_eq!(version(), before);
}

#[tokio::test(start_paused = true)]
async fn the_only_destination_of_a_drain_cannot_drain() {
    let fixture = Fixture::with_learner(3).await;
    fixture.change(Drain, &[3]).await.unwrap();
    let expected = (InvalidArgument, format!("cannot drain node 4: {TOO_FEW}"));
    assert_eq!(refusal(&fixture, Request::Change(Drain, &[4])).await, expected);
    fixture.await_drained(&[3]).await;
}

#[tokio::test(start_paused = true)]
async fn only_approved_nodes_join_if_that_is_configured() {
    let mut fixture = Fixture::on(Cluster::start(1, |config| config.join_listed_only = true).await, 1).await;
    for (id, remedy) in [(Some(2), "run"), (None, "set node_id = 2 and run")] {
        let message = format!("broker.join_listed_only is set: {remedy} `flotilla node add 2`");
        assert_eq!(refusal(&fixture, Request::Join(id, 2)).await, (PermissionDenied, message));
    }
    fixture.change(Approve, &[2]).await.unwrap();
    fixture.cluster.join(NodeId(2)).await;
    fixture.await_controller(&[1, 2], &[]).await;
}
