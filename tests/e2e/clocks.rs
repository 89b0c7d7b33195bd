//! Real nodes with wrong wall clocks.

use flotilla_testkit::{PROGRESS, until};
use flotilla_tests::clock_offset::set_wall_clock;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::flotilla;
use flotilla_types::time::{Clock, SystemClock};

const DAY_MS: i64 = 86_400_000;

/// Restarts a node with its clock so many days ahead.
async fn restart(cluster: &mut Cluster, id: u32, days: i64) {
    cluster.node(id).kill();
    set_wall_clock(cluster.node(id), SystemClock::new().wall() + days * DAY_MS);
    cluster.node(id).start();
    cluster.node(id).wait_ready(PROGRESS).await;
}

async fn until_health_says(cluster: &Cluster, text: &str) {
    until(text, async || {
        let health = flotilla(cluster, "cluster health", "").out;
        if health.contains(text) { Ok(()) } else { Err(health) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_clock_is_ahead_deletes_nothing_and_is_named() {
    let mut cluster = Cluster::start(3, "[broker]\nretention_interval = \"100ms\"").await;
    // Node 1 has the only replica of one partition, so it leads that one.
    flotilla(&cluster, "topic create t -p 3 -r 1", "").succeeded();
    flotilla(&cluster, "topic create brief -p 3 -r 1 --retention 1s", "").succeeded();
    for partition in 0..3 {
        flotilla(&cluster, &format!("produce t -p {partition}"), "kept\n").succeeded();
    }
    restart(&mut cluster, 1, 30).await;
    until_health_says(&cluster, "node 1: its clock is 30d ahead of the cluster time").await;
    for partition in 0..3 {
        flotilla(&cluster, &format!("produce brief -p {partition}"), "removed\n").succeeded();
    }
    until("retention to run on every node", async || {
        let offsets = flotilla(&cluster, "topic offsets brief -o json", "").json();
        let is_empty = offsets.as_array().is_some_and(|all| all.iter().all(|one| one["records"] == 0));
        if is_empty { Ok(()) } else { Err(offsets.to_string()) }
    })
    .await;
    assert_eq!(flotilla(&cluster, "consume t --until-end", "").succeeded().out, "kept\n".repeat(3));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_clock_was_ahead_keeps_delays_and_has_a_way_back() {
    let mut cluster = Cluster::start(1, "").await;
    restart(&mut cluster, 1, 40).await;
    flotilla(&cluster, "topic create t", "").succeeded();
    flotilla(&cluster, "produce t", "first\n").succeeded();
    restart(&mut cluster, 1, 0).await;
    flotilla(&cluster, "produce t --deliver-after 1h", "delayed\n").succeeded();
    flotilla(&cluster, "produce t --expire-after 1d", "expiring\n").succeeded();
    let received = flotilla(&cluster, "queue receive t -g g --ack -n 2", "").succeeded().out;
    assert_eq!(received, "first\nexpiring\n");

    until_health_says(&cluster, "log time is up to 40d ahead").await;
    assert!(flotilla(&cluster, "cluster reset-time", "").errors.contains("--yes"));
    assert!(flotilla(&cluster, "cluster reset-time --yes", "").succeeded().out.contains("t/0"));
    restart(&mut cluster, 1, 0).await;
    flotilla(&cluster, "cluster health --exit-when-healthy", "").succeeded();
}
