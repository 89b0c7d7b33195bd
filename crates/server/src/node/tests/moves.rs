//! The calls that manage nodes and move replicas, on a single node.

use super::*;
use tonic::{Response, Status, Streaming};
use v1::node_description::{ControllerRole, State};

async fn last(response: Result<Response<Streaming<v1::MoveProgress>>, Status>) -> v1::MoveProgress {
    let (mut stream, mut last) = (response.unwrap().into_inner(), None);
    while let Some(progress) = stream.message().await.unwrap() {
        last = Some(progress);
    }
    last.expect("a stream has at least one message")
}

fn move_to(partition: i32, node_ids: &[i32]) -> v1::MoveReplicasRequest {
    v1::MoveReplicasRequest {
        topic: "t".to_owned(),
        partition,
        node_ids: node_ids.to_vec(),
        ..Default::default()
    }
}

fn watch(node_ids: &[i32], topic: &str) -> v1::WatchMovesRequest {
    v1::WatchMovesRequest { node_ids: node_ids.to_vec(), topic: topic.to_owned(), partition: None }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_impossible_request_fails_at_once_with_its_reason() {
    use Code::{InvalidArgument, NotFound};
    let dev = dev().await;
    create(&dev.channel, "t", 1).await;
    let mut cluster = ClusterClient::new(dev.channel.clone());
    let drain = |node_id| v1::DrainNodeRequest { node_id, ..Default::default() };
    let remove = |node_ids| v1::RemoveNodeRequest { node_ids, ..Default::default() };
    let factor = v1::UpdateTopicRequest {
        topic: Some(v1::Topic { topic: "t".to_owned(), replication_factor: 2, ..Default::default() }),
        update_mask: Some(prost_types::FieldMask { paths: vec!["replication_factor".to_owned()] }),
        validate_only: false,
    };
    let mut admin = AdminClient::new(dev.channel.clone());
    let cases = [
        (cluster.drain_node(drain(0)).await.err(), InvalidArgument, "expected 1 to 100 nodes"),
        (cluster.drain_node(drain(-1)).await.err(), InvalidArgument, "node_id is -1"),
        (cluster.drain_node(drain(1)).await.err(), InvalidArgument, "no active node would remain"),
        (cluster.drain_node(drain(9)).await.err(), NotFound, "node 9 does not exist"),
        (cluster.remove_node(remove(vec![1, 0])).await.err(), InvalidArgument, "node_ids is 0"),
        (cluster.remove_node(remove(vec![1])).await.err(), InvalidArgument, "no active node would remain"),
        (cluster.add_node(v1::AddNodeRequest::default()).await.err(), InvalidArgument, "node is missing"),
        (cluster.move_replicas(move_to(0, &[])).await.err(), InvalidArgument, "expected 1 different nodes"),
        (cluster.move_replicas(move_to(0, &[9])).await.err(), NotFound, "node 9 does not exist"),
        (cluster.move_replicas(move_to(7, &[1])).await.err(), NotFound, "t/7"),
        (cluster.watch_moves(watch(&[], "")).await.err(), InvalidArgument, "expected a topic or node_ids"),
        (cluster.watch_moves(watch(&[1], "t")).await.err(), InvalidArgument, "cannot be combined"),
        (
            cluster.watch_moves(watch(&[1], "")).await.err(),
            NotFound,
            "was cancelled or has not been requested",
        ),
        (
            cluster.check_stop(v1::CheckStopRequest { node_ids: vec![9] }).await.err(),
            NotFound,
            "node 9 does not exist",
        ),
        (admin.update_topic(factor).await.err(), InvalidArgument, "the number of active nodes, 1"),
    ];
    for (status, code, message) in cases {
        let status = status.expect(message);
        assert_eq!(status.code(), code, "{status}");
        assert!(status.message().contains(message), "{status}");
    }
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_that_move_nothing_finish() {
    let dev = dev().await;
    create(&dev.channel, "t", 1).await;
    let mut cluster = ClusterClient::new(dev.channel.clone());
    let finished = v1::MoveProgress { finished: true, ..Default::default() };
    let dry_run = v1::MoveReplicasRequest { validate_only: true, ..move_to(0, &[1]) };
    assert_eq!(last(cluster.move_replicas(dry_run).await).await, finished);
    let cancel = v1::DrainNodeRequest { node_id: 1, cancel: true, ..Default::default() };
    assert_eq!(last(cluster.drain_node(cancel).await).await, finished);
    assert_eq!(last(cluster.watch_moves(watch(&[], "t")).await).await, finished);
    let stayed = last(cluster.move_replicas(move_to(0, &[1])).await).await;
    assert_eq!((stayed.finished, stayed.partitions_done), (true, 1));
    let unpin = v1::MoveReplicasRequest { unpin: true, ..move_to(0, &[]) };
    assert_eq!(last(cluster.move_replicas(unpin).await).await, finished);
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_approved_node_is_listed_and_the_only_member_cannot_stop() {
    let dev = dev().await;
    let mut cluster = ClusterClient::new(dev.channel.clone());
    for (node_id, validate_only) in [(4, false), (5, true)] {
        let node = Some(v1::Node { node_id, ..Default::default() });
        cluster.add_node(v1::AddNodeRequest { node, validate_only }).await.unwrap();
    }
    let nodes = cluster.list_nodes(v1::ListNodesRequest {}).await.unwrap().into_inner().nodes;
    let listed: Vec<_> = nodes
        .iter()
        .map(|node| (node.node.as_ref().unwrap().node_id, node.state(), node.controller_role()))
        .collect();
    assert_eq!(
        listed,
        [(1, State::Active, ControllerRole::Leader), (4, State::Approved, ControllerRole::Unspecified)]
    );

    let check = cluster.check_stop(v1::CheckStopRequest { node_ids: vec![1] }).await.unwrap().into_inner();
    assert!(!check.can_stop, "{check:?}");
    assert!(check.reasons[0].contains("would keep 0 of the 1 caught-up voters"), "{check:?}");
    dev.node.stop().await;
}
