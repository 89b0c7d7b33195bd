//! The commands that get, list, cancel and reschedule jobs, and that declare schedules, on a real node.

use flotilla_testkit::until;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::flotilla;
use flotilla_tests::workload::client;
use serde_json::{Value, json};
use std::time::Duration;

/// Waits until `queue jobs` lists these message ids and states.
async fn expect_jobs(cluster: &Cluster, flags: &str, expected: &str) {
    until(expected, async || {
        let jobs = flotilla(cluster, &format!("queue jobs t -g g {flags} -o json"), "").json();
        let describe = |job: &Value| format!("{}:{}", job["message_id"], job["state"]).replace('"', "");
        let found = jobs.as_array().into_iter().flatten().map(describe).collect::<Vec<_>>().join(" ");
        if found == expected { Ok(()) } else { Err(found) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn jobs_are_listed_cancelled_rescheduled_and_scheduled() {
    let mut cluster = Cluster::start(1, "").await;
    let run = |line: &str| flotilla(&cluster, &format!("{line} -o json"), "").succeeded();
    run("topic create t -p 1");
    run("queue create t -g g --backoff-initial 1h --backoff-max 1h");
    flotilla(&cluster, r"produce t -f %i,%k,%v\n", "a,x,1\nb,y,2\nc,x,3\nd,y,4\ne,y,5\n").succeeded();
    expect_jobs(&cluster, "-n 2", "a:WAITING b:WAITING").await;

    let mut worker = client(&cluster).await.queue("g").topics(["t"]).concurrency(5).start().unwrap();
    let mut records = Vec::new();
    for _ in 0..5 {
        records.push(worker.receive().await.unwrap());
    }
    let [finished, dead, retrying, snoozed, running] = records.try_into().unwrap();
    finished.ack().await.unwrap();
    dead.reject("invalid").await.unwrap();
    retrying.retry("timeout").await.unwrap();
    snoozed.snooze(Duration::from_secs(3_600)).await.unwrap();
    for (flags, expected) in [
        ("-n 9", "a:FINISHED b:DEAD c:RETRYING d:DELAYED e:RUNNING"),
        ("--state running,RETRYING", "c:RETRYING e:RUNNING"),
        ("--key x", "a:FINISHED c:RETRYING"),
        ("--where key==\"y\" --state dead", "b:DEAD"),
        ("--message-id d", "d:DELAYED"),
        ("--offset 0:1,0:9", "b:DEAD null:UNKNOWN"),
        ("--message-id z", ""),
    ] {
        expect_jobs(&cluster, flags, expected).await;
    }
    let job = run("queue job t 0:2 -g g").json();
    assert_eq!(json!([job["attempts"], job["last_error"], job["key"]]), json!([1, "timeout", "x"]));
    assert!(["due", "worker", "enqueued"].iter().all(|field| job[*field].is_string()), "{job}");

    let rescheduled = run("queue reschedule t -g g --key y --at -1m");
    assert_eq!(rescheduled.json(), json!({ "rescheduled": 1, "leased": 1 }));
    let snoozed = worker.receive().await.unwrap();
    assert_eq!((snoozed.offset.get(), snoozed.attempt()), (3, 1));
    run("queue reschedule t -g g --message-id c --delay 2d");
    assert!(run("queue job t 0:2 -g g").json()["due"].as_str() > job["due"].as_str());

    assert_eq!(run("queue cancel t -g g --message-id c").json()["cancelled"], 1);
    let cancelled = run("queue cancel t -g g --key y");
    assert!(cancelled.errors.contains("2 matching jobs are running and may still finish"), "{cancelled:?}");
    assert_eq!(run("queue job t 0:4 -g g").json()["cancel_requested"], true);
    snoozed.ack().await.unwrap();
    running.retry("timeout").await.unwrap();
    expect_jobs(&cluster, "-n 9", "a:FINISHED b:DEAD c:CANCELLED d:FINISHED e:CANCELLED").await;
    worker.close().await.unwrap();

    let declare =
        |flags: &str| run(&format!("schedule create s --topic t --every 1h --replace {flags}")).json();
    let (first, second) = (declare("--value old"), declare("--value new --expire-after 1s"));
    assert_eq!(
        json!([second["value"], second["expire_after"], second["next_times"]]),
        json!(["new", "1s", first["next_times"]])
    );
    let offset = run("schedule run s").json()["offset"].take();
    until("the expiry", async || {
        let job = run(&format!("queue job t 0:{offset} -g g")).json();
        if job["state"] == "EXPIRED" { Ok(()) } else { Err(job.to_string()) }
    })
    .await;
    cluster.assert_healthy();
}
