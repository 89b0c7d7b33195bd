//! The capacity of workers and the cancellation of their jobs, with the Rust library and the CLI on a real node.

use flotilla_testkit::{eventually, until};
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{Going, flotilla};
use flotilla_tests::workload::client;

const PARTITIONS: usize = 6;

#[tokio::test(flavor = "multi_thread")]
async fn busy_workers_take_no_job_from_an_idle_one_and_learn_of_cancellations() {
    let cluster = Cluster::start(1, "").await;
    let run = |line: &str| flotilla(&cluster, &format!("{line} -o json"), "").succeeded();
    let send = |partition: usize, key: &str| {
        flotilla(&cluster, &format!("produce t --partition {partition} --key {key}"), "job").succeeded();
    };
    run(&format!("topic create t -p {PARTITIONS}"));
    let ignored = run("topic create t --if-not-exists --dedup-window 1h --retention 7d").errors;
    assert!(
        ignored.contains("--dedup-window has no effect") && !ignored.contains("--retention"),
        "{ignored}"
    );
    run("queue create t -g g --lease-duration 1h");

    let mut programs = Vec::new();
    for (key, flag) in [("terminated", "--terminate-cancelled"), ("revoked", "--no-breaker")] {
        let arguments = ["queue", "receive", "t", "-g", "g", "--exec", "echo started; exec sleep 600", flag];
        let program = Going::start(&cluster, key, &arguments);
        send(programs.len(), key);
        eventually(&format!("the start of job {key}"), || !program.lines().is_empty()).await;
        programs.push(program);
    }
    let client = client(&cluster).await;
    let mut busy = client.queue("g").topics(["t"]).start().unwrap();
    send(2, "signalled");
    let running = busy.receive().await.unwrap();

    let mut idle = client.queue("g").topics(["t"]).start().unwrap();
    // A job may cross a withdrawal of credit, so a round may have to be repeated.
    until("a round of jobs that only the idle worker receives", async || {
        let mut deliveries = Vec::new();
        for partition in 0..PARTITIONS {
            send(partition, "quick");
            let job = idle.receive().await.unwrap();
            deliveries.push(job.hand_outs());
            job.ack().await.unwrap();
        }
        if deliveries == [1; PARTITIONS] { Ok(()) } else { Err(format!("{deliveries:?}")) }
    })
    .await;

    for key in ["signalled", "terminated", "revoked"] {
        assert_eq!(run(&format!("queue cancel t -g g --key {key}")).json()["leased"], 1);
    }
    eventually("the signal", || running.is_cancelled()).await;
    assert!(!running.is_lost());
    running.ack().await.unwrap();
    eventually("the termination", || programs[0].errors().contains("was cancelled; terminated")).await;
    assert!(!programs[1].errors().contains("terminated"), "{}", programs[1].errors());
    assert_eq!(run("queue cancel t -g g --key revoked --revoke-leases").json()["cancelled"], 1);
    eventually("the loss of the lease", || programs[1].errors().contains("lost its lease; terminated")).await;
}
