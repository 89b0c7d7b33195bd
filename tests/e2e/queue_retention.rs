//! Queues and retention on real nodes, from the command line.

use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::flotilla;
use flotilla_tests::wait::until;

const SETTINGS: &str = "[broker]\nretention_interval = \"100ms\"";

/// Waits until a column of `queue stats` has this value.
async fn until_stats(cluster: &Cluster, column: &str, expected: u64) {
    until(column, async || {
        let stats = flotilla(cluster, "queue stats t -g g -o json", "").json();
        if stats[0][column] == expected { Ok(()) } else { Err(stats.to_string()) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_outlasts_its_retention_and_its_leader() {
    let mut cluster = Cluster::start(3, SETTINGS).await;
    flotilla(&cluster, "topic create t --retention 1s", "").succeeded();
    let without_group = flotilla(&cluster, "produce t --deliver-after 2s", "").succeeded().errors;
    assert!(without_group.contains("only a queue group keeps records longer"), "{without_group}");
    flotilla(&cluster, "queue create t -g g", "").succeeded();
    flotilla(&cluster, "produce t --deliver-after 2s", "job\n").succeeded();
    until_stats(&cluster, "past_retention", 1).await;
    let health = flotilla(&cluster, "cluster health", "").out;
    assert!(health.contains("group g keeps 1 records of t"), "{health}");

    let leader = cluster.leader("t", 0).await;
    cluster.node(leader).kill();
    until_stats(&cluster, "past_retention", 1).await;
    assert_eq!(flotilla(&cluster, "queue receive t -g g --ack -n 1", "").succeeded().out, "job\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_reports_what_a_size_limit_has_dropped_also_after_a_restart() {
    let mut cluster = Cluster::start(1, SETTINGS).await;
    flotilla(&cluster, "topic create t", "").succeeded();
    flotilla(&cluster, "queue create t -g g", "").succeeded();
    let warned = flotilla(&cluster, "topic update t --retention-bytes 2500", "").succeeded().errors;
    assert!(warned.contains("dropped even if group g has not settled them"), "{warned}");
    for _ in 0..5 {
        flotilla(&cluster, "produce t -z none", &format!("{}\n", "x".repeat(1_000))).succeeded();
    }
    until_stats(&cluster, "dropped", 3).await;
    cluster.node(1).kill();
    cluster.start_all().await;
    for options in ["--ack -n 1", "--exec true -n 1"] {
        let summary = flotilla(&cluster, &format!("queue receive t -g g {options}"), "").succeeded().errors;
        assert!(summary.contains("3 records of t were dropped"), "{summary}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_of_a_recreated_topic_are_republished_to_it() {
    let cluster = Cluster::start(1, SETTINGS).await;
    flotilla(&cluster, "topic create t -p 3", "").succeeded();
    flotilla(&cluster, "produce t -p 2", "job\n").succeeded();
    flotilla(&cluster, "queue receive t -g g --reject bug -n 1", "").succeeded();
    until("the dead letter", async || {
        let listed = flotilla(&cluster, "dead-letter list t -g g", "").out;
        if listed.contains("bug") { Ok(()) } else { Err(listed) }
    })
    .await;
    for command in ["topic delete t --yes", "topic create t", "queue create t -g g"] {
        flotilla(&cluster, command, "").succeeded();
    }
    let refused = flotilla(&cluster, "dead-letter replay t -g g", "");
    assert!(refused.code == Some(1) && refused.errors.contains("created again"), "{}", refused.errors);
    flotilla(&cluster, "dead-letter replay t -g g --republish", "").succeeded();
    assert_eq!(flotilla(&cluster, "queue receive t -g g --ack -n 1", "").succeeded().out, "job\n");
}
