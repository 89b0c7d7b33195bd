//! A queue by its one name, from its creation to a failed job and its deletion, on a real node.

use flotilla_testkit::until;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{flotilla, run};
use serde_json::{Value, json};

/// Waits until `queue list` shows these values for the queue.
async fn expect(cluster: &Cluster, name: &str, expected: Value) {
    until("the queue's counts", async || {
        let listed = flotilla(cluster, &format!("queue list {name} -o json"), "").json();
        let is_equal =
            expected.as_object().into_iter().flatten().all(|(key, value)| listed[0][key] == *value);
        if is_equal { Ok(()) } else { Err(listed.to_string()) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_job_is_found_and_retried_by_its_address() {
    let cluster = Cluster::start(1, "").await;
    let cli = |line: &str| flotilla(&cluster, line, "").succeeded();
    cli("queue create emails --partitions 1 --max-attempts 1");
    assert_eq!(cli("queue send emails hello").out, "emails/0@0\n");
    let failing = ["queue", "receive", "emails", "-n", "1", "--exec", "echo no user >&2; exit 1"];
    assert!(run(&cluster, &failing, "").succeeded().errors.contains("no user\n"));
    expect(&cluster, "emails", json!({ "depth": 0, "dead": 1, "last_error": "exit code 1" })).await;

    let job = cli("queue job emails/0@0 -o json").json();
    assert_eq!(
        json!([job["state"], job["last_error"], job["stack"]]),
        json!(["DEAD", "exit code 1", "no user"])
    );
    assert!(cli("dead-letter show emails/0@0").out.ends_with("STACK\n  no user\n"));
    assert_eq!(cli("queue retry emails emails/0@0 -o json").json()[0]["previous_state"], "DEAD");
    assert_eq!(cli("queue receive emails --ack -n 1").out, "hello\n");
    expect(&cluster, "emails", json!({ "depth": 0, "dead": 0 })).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pause_purge_and_delete_leave_other_groups_alone() {
    let cluster = Cluster::start(1, "").await;
    let cli = |line: &str| flotilla(&cluster, line, "").succeeded();
    // As after an interrupted `queue create`.
    cli("topic create emails -p 1");
    cli("queue create emails --backoff 1h --backoff-max 1h");
    cli("queue create emails -g audit");
    cli("queue send emails a b");
    cli("queue receive emails -n 1 --exec false");
    cli("queue send emails c --delay 1h");
    cli("queue pause emails");
    expect(&cluster, "emails", json!({ "state": "PAUSED", "waiting": 1, "retrying": 1, "delayed": 1 })).await;

    assert_eq!(cli("queue purge emails --yes -o json").json()["purged"], 3);
    cli("queue resume emails");
    expect(&cluster, "emails", json!({ "depth": 0, "paused_until": null })).await;
    expect(&cluster, "audit", json!({ "depth": 3 })).await;

    let deleted = cli("queue delete emails --yes -o csv").out;
    assert!(deleted.contains("topic,emails,KEPT,") && deleted.contains("audit"), "{deleted}");
    assert_eq!(cli("queue receive audit --ack -n 1").out, "a\n");
}
