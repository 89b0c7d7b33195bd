//! A leader that resumes after a pause does not deliver a record that was settled at its successor.

use flotilla_proto::v1::queue_client::QueueClient;
use flotilla_proto::v1::{PullRequest, TopicConfig};
use flotilla_testkit::until;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{run, run_at};
use flotilla_tests::wire::{Wire, told};
use std::time::Duration;

#[tokio::test(flavor = "multi_thread")]
async fn a_resumed_leader_delivers_no_settled_record() {
    let mut cluster = Cluster::start(3, "").await;
    Wire::to(&cluster.nodes[0].client()).create_topic("jobs", 1, 3, TopicConfig::default()).await;
    run(&cluster, &["produce", "jobs"], "first\n").succeeded();
    let receive = ["queue", "receive", "jobs", "-g", "workers", "--ack", "-n", "1"];
    assert_eq!(run(&cluster, &receive, "").succeeded().out, "first\n");

    let old = cluster.leader("jobs", 0).await;
    let address = cluster.node(old).client();
    // The connection exists before the pause, so that the request waits in the process's socket.
    let mut direct = QueueClient::connect(format!("http://{address}")).await.expect("the node accepts it");
    let pull = PullRequest { group_id: "workers".into(), topic: "jobs".into(), ..PullRequest::default() };
    direct.pull(pull.clone()).await.expect("the leader serves");
    run(&cluster, &["produce", "jobs"], "second\n").succeeded();
    cluster.node(old).pause();

    let others: Vec<String> = cluster.endpoints().into_iter().filter(|other| *other != address).collect();
    until("a successor", async || {
        let leader = Wire::to(&others[0]).leader_now("jobs", 0).await;
        leader.filter(|leader| *leader != old).ok_or("the paused node leads")
    })
    .await;
    assert_eq!(run_at(&others.join(","), &receive, "").succeeded().out, "second\n");

    let mut pulled = std::pin::pin!(direct.pull(pull));
    assert!(
        tokio::time::timeout(Duration::from_millis(100), &mut pulled).await.is_err(),
        "the node is paused"
    );
    cluster.node(old).resume();
    match pulled.await {
        Ok(response) => assert_eq!(response.into_inner().deliveries, []),
        // Depends on whether the node has learned of its successor.
        Err(status) => {
            let (_, reason) = told(&status);
            assert!(["NOT_LEADER", "LEADER_NOT_AVAILABLE"].contains(&reason.as_str()), "{status}");
        }
    }
    cluster.assert_healthy();
}
