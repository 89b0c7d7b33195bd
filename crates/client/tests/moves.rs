//! The progress of moves continues on another node, without repeating the request that started them.

use crate::mock::{Mock, PROGRESS, TOPIC};
use flotilla_client::admin::PartitionMove;
use flotilla_client::types::{NodeId, PartitionId};
use flotilla_client::{Admin, Class, Client, Options};
use flotilla_proto::v1;
use tokio::time::timeout;
use tonic::Status;

fn progress(done: i32, total: i32) -> v1::MoveProgress {
    v1::MoveProgress {
        partitions_total: total,
        partitions_done: done,
        bytes_total: i64::from(total) * 100,
        bytes_done: i64::from(done) * 100,
        finished: done == total,
        ..Default::default()
    }
}

async fn start(streams: Vec<Vec<Result<v1::MoveProgress, Status>>>) -> (Mock, Admin) {
    let mock = Mock::start(2, 1);
    mock.cluster.moves.lock().streams.extend(streams);
    let admin = Client::connect(mock.endpoints(), Options::default()).await.unwrap().admin();
    (mock, admin)
}

fn calls(mock: &Mock) -> Vec<&'static str> {
    mock.cluster.moves.lock().calls.iter().map(|(call, _)| *call).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_is_followed_on_another_node_and_keeps_its_totals_and_warnings() {
    let first = v1::MoveProgress { warnings: vec!["fewer replicas".to_owned()], ..progress(0, 5) };
    let resumed = v1::MoveProgress { waiting: "node 3 is offline".to_owned(), ..progress(0, 2) };
    let (mut mock, admin) = start(vec![vec![Ok(first)], vec![Ok(resumed), Ok(progress(2, 2))]]).await;
    let mut moves = admin.remove_nodes(&[NodeId(1)], false).await.unwrap();
    let (_, serving) = mock.cluster.moves.lock().calls[0];
    mock.kill(serving);

    let seen = timeout(PROGRESS, moves.changed()).await.unwrap().unwrap();
    assert_eq!((seen.shards_done, seen.shards_total, seen.bytes_done, seen.bytes_total), (3, 5, 300, 500));
    assert_eq!(seen.waiting.as_deref(), Some("node 3 is offline"));
    let last = timeout(PROGRESS, moves.wait()).await.unwrap().unwrap();
    assert_eq!((last.shards_done, last.is_finished, last.waiting.as_deref()), (5, true, None));
    assert_eq!(last.warnings, ["fewer replicas"]);
    assert_eq!(calls(&mock), ["RemoveNode", "WatchMoves"]);
    assert_eq!(mock.cluster.moves.lock().watched[0].node_ids, [1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drain_that_was_cancelled_is_not_restarted() {
    let cancelled = || Err(Status::invalid_argument("cancelled"));
    let stopping = Err(Status::unavailable("stopping"));
    for (streams, expected) in [
        (vec![vec![Ok(progress(0, 5)), cancelled()]], vec!["DrainNode"]),
        (vec![vec![Ok(progress(0, 5)), stopping], vec![cancelled()]], vec!["DrainNode", "WatchMoves"]),
    ] {
        let (mock, admin) = start(streams).await;
        let mut moves = admin.drain_nodes(&[NodeId(1)], false).await.unwrap();
        let error = timeout(PROGRESS, moves.wait()).await.unwrap().unwrap_err();
        assert_eq!(error.class(), Class::Fatal, "{error}");
        assert!(error.message().contains("cancelled"), "{error}");
        assert_eq!(calls(&mock), expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_move_resumes_with_its_partition() {
    let interrupted = vec![Ok(progress(0, 1)), Err(Status::unavailable("stopping"))];
    let (mock, admin) = start(vec![interrupted, vec![Ok(progress(0, 0))]]).await;
    let request = PartitionMove::new(TOPIC, PartitionId(0), [NodeId(2)]);
    let mut moves = admin.move_partition(&request, false).await.unwrap();
    assert_eq!(timeout(PROGRESS, moves.wait()).await.unwrap().unwrap().shards_done, 1);
    let watched = v1::WatchMovesRequest { node_ids: Vec::new(), topic: TOPIC.to_owned(), partition: Some(0) };
    assert_eq!(mock.cluster.moves.lock().watched, [watched]);
}
