//! Queues and retention on real nodes, from the command line.

use flotilla_testkit::until;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{Ended, flotilla};

const SETTINGS: &str = "[broker]\nretention_interval = \"100ms\"";

/// Waits until a column of `queue stats` has this value.
async fn until_stats(cluster: &Cluster, column: &str, expected: u64) {
    until(column, async || {
        let ended = flotilla(cluster, "queue stats t -g g -o json", "");
        if ended.code == Some(0) && ended.json()[0][column] == expected {
            Ok(())
        } else {
            Err(format!("{ended:?}"))
        }
    })
    .await;
}

/// Repeats a command until its standard output contains `text`, and returns that run.
async fn until_prints(cluster: &Cluster, line: &str, text: &str) -> Ended {
    until(text, async || {
        let ended = flotilla(cluster, line, "");
        if ended.out.contains(text) { Ok(ended) } else { Err(format!("{ended:?}")) }
    })
    .await
}

/// Runs a command that must succeed and warn with `text`. On a slow machine the check for warnings may not complete:
/// only a run that reports this is repeated.
async fn warns(text: &str, run: impl Fn() -> Ended) {
    until(text, async || {
        let errors = run().succeeded().errors;
        assert!(errors.contains(text) || errors.contains("did not complete"), "{errors}");
        if errors.contains(text) { Ok(()) } else { Err(errors) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_outlasts_its_retention_and_its_leader() {
    let mut cluster = Cluster::start(3, SETTINGS).await;
    flotilla(&cluster, "topic create t --retention 1s", "").succeeded();
    let refused = flotilla(&cluster, "produce t --deliver-after 2s", "job\n");
    assert!(refused.code != Some(0) && refused.errors.contains("no queue group to keep it"), "{refused:?}");
    flotilla(&cluster, "queue create t -g g", "").succeeded();
    flotilla(&cluster, "produce t --deliver-after 2s", "job\n").succeeded();
    until_stats(&cluster, "past_retention", 1).await;
    until_prints(&cluster, "cluster health", "group g keeps 1 record of t").await;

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
    let update = "topic update t --retention-bytes 2000";
    warns("dropped even if group g has not settled them", || flotilla(&cluster, update, "")).await;
    flotilla(&cluster, "queue create t -g h --dead-letter-topic letters", "").succeeded();
    let create = "topic create letters --retention 1h --if-not-exists";
    warns("dead-letter topic letters has retention 1h", || flotilla(&cluster, create, "")).await;
    for _ in 0..5 {
        flotilla(&cluster, "produce t -z none", &format!("{}\n", "x".repeat(1_000))).succeeded();
    }
    until_stats(&cluster, "dropped", 3).await;
    cluster.node(1).kill();
    cluster.start_all().await;
    for options in ["--ack", "--exec cat"] {
        // Each run adds one small record and must receive one, so a repeat never waits on an empty queue.
        let receive = || {
            flotilla(&cluster, "produce t", "x\n").succeeded();
            let ended = flotilla(&cluster, &format!("queue receive t -g g {options} -n 1"), "");
            assert!(ended.out.starts_with('x'), "{ended:?}");
            ended
        };
        warns("3 records of t were dropped", receive).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_of_a_recreated_topic_are_republished_to_it() {
    let cluster = Cluster::start(1, SETTINGS).await;
    flotilla(&cluster, "topic create t -p 3", "").succeeded();
    flotilla(&cluster, "produce t -p 2", "job\n").succeeded();
    flotilla(&cluster, "queue receive t -g g --reject bug -n 1", "").succeeded();
    until_prints(&cluster, "dead-letter list t -g g", "bug").await.succeeded();
    for command in ["topic delete t --yes", "topic create t", "queue create t -g g"] {
        flotilla(&cluster, command, "").succeeded();
    }
    let refused = flotilla(&cluster, "dead-letter replay t -g g", "");
    assert!(refused.code == Some(1) && refused.errors.contains("created again"), "{}", refused.errors);
    flotilla(&cluster, "dead-letter replay t -g g --republish", "").succeeded();
    assert_eq!(flotilla(&cluster, "queue receive t -g g --ack -n 1", "").succeeded().out, "job\n");
}
