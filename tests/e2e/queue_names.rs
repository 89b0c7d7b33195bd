//! A queue by its one name, from its creation to a failed job and its deletion, on a real node.

use flotilla_testkit::until;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{Going, flotilla, run};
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

#[tokio::test(flavor = "multi_thread")]
async fn the_name_of_a_queue_covers_all_its_topics() {
    let cluster = Cluster::start(1, "").await;
    let cli = |line: &str| flotilla(&cluster, line, "").succeeded();
    let json = |line: &str| cli(&format!("{line} -o json")).json();
    let addresses = |line: &str| -> Value {
        json(line).as_array().into_iter().flatten().map(|row| row["address"].clone()).collect()
    };
    for topic in ["a", "b"] {
        cli(&format!("topic create {topic} -p 1"));
        flotilla(&cluster, &format!("produce {topic} --key k"), "job\n").succeeded();
    }
    assert_eq!(json("queue create a b -g both")["existing_records"], 2);
    for line in ["queue send both job", "queue job both 0:0", "dead-letter show both 0"] {
        let refused = flotilla(&cluster, line, "");
        assert!(refused.code == Some(1) && refused.errors.contains("a, b"), "{refused:?}");
    }
    let wait = |flags: &str| {
        let ended = flotilla(&cluster, &format!("queue wait both -o jsonl{flags}"), "b/0@0\na/0@0\n");
        let rows = ended.out.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let jobs: Value = rows.map(|job| json!([job["topic"], job["state"], job["last_error"]])).collect();
        (ended.code, jobs)
    };
    let all = |state: &str, error: Option<&str>| json!([["b", state, error], ["a", state, error]]);
    let both = json!(["a/0@0", "b/0@0"]);

    assert_eq!(addresses("queue jobs both"), both);
    assert_eq!(addresses("queue jobs both -n 1"), json!(["a/0@0"]));
    assert_eq!(json("queue cancel both --key k --dry-run")["cancelled"], 2);
    assert_eq!(json("queue reschedule both --key k --delay 1h")["rescheduled"], 2);
    assert_eq!(wait(" --timeout 10ms"), (Some(6), all("DELAYED", None)));
    assert_eq!(addresses("queue retry both a/0@0 b/0@0"), both);
    cli("queue receive both -n 2 --reject declined");
    assert_eq!(wait(""), (Some(11), all("DEAD", Some("declined"))));

    until("the dead letters", async || {
        let listed = addresses("dead-letter list both");
        if listed == both { Ok(()) } else { Err(listed.to_string()) }
    })
    .await;
    assert_eq!(json("dead-letter purge both --dry-run")["matched"], 2);
    assert_eq!(json("dead-letter replay both a/0@0 b/0@0 --dry-run")["matched"], 2);
    assert_eq!(json("dead-letter replay both")["done"], 2);
    let mut waiting = Going::start(&cluster, "wait", &["queue", "wait", "both", "a/0@0", "b/0@0"]);
    cli("queue receive both -n 2 --ack");
    assert_eq!(waiting.wait(), Some(0), "{}", waiting.errors());
    assert_eq!(waiting.lines().iter().filter(|line| line.contains("FINISHED")).count(), 2);
}
