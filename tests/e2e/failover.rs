//! How long nothing is acknowledged when a leader goes: on request, by SIGKILL, and when it only falls silent.

use flotilla_testkit::PROGRESS;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::wire::Wire;
use flotilla_tests::workload::{Load, NEVER, Running, judge, scan, silences};
use std::time::Duration;

const TOPIC: &str = "orders";

/// A steady trickle to every partition, so that silence is the fault's and not the load's: at most 4,000 records a
/// second in all, however many partitions share them.
fn trickle(partitions: u32) -> Load {
    let producers = partitions.div_ceil(3);
    let pause = Duration::from_millis(2).max(Duration::from_micros(250) * producers);
    Load { producers, readers: 0, pause, ..Load::to(TOPIC, partitions) }
}

#[derive(Clone, Copy, Debug)]
enum Departure {
    Asked,
    Killed,
    Paused,
}

/// Leaders go, again and again: nothing acknowledged is lost, and the longest silence of any partition is printed.
async fn measure(departure: Departure, partitions: u32, rounds: u32) {
    let mut cluster = Cluster::start(3, "").await;
    Wire::to(&cluster.nodes[0].client())
        .create_topic(TOPIC, partitions.cast_signed(), 3, flotilla_proto::v1::TopicConfig::default())
        .await;
    let running = Running::start(&cluster, trickle(partitions)).await;
    let enough = 100 * partitions.min(12) as usize;
    let mut longest = Vec::new();
    for _ in 0..rounds {
        running.acknowledges(enough, PROGRESS).await;
        let leader = cluster.leader(TOPIC, 0).await;
        let since = running.history.now();
        running.history.fault(format!("{departure:?}: node {leader}"));
        match departure {
            Departure::Asked => {
                cluster.node(leader).terminate();
                let status = cluster.node(leader).wait_exit(PROGRESS).await;
                let status = status.expect("a node that is asked to stop stops");
                assert_eq!(status.code(), Some(0), "node {leader} ended with {status}");
            }
            Departure::Killed => cluster.node(leader).kill(),
            Departure::Paused => cluster.node(leader).pause(),
        }
        let silent = silences_until_all_are_heard(&running, partitions, since).await;
        longest.extend(silent.into_iter().max());
        match departure {
            Departure::Paused => cluster.node(leader).resume(),
            Departure::Asked | Departure::Killed => cluster.node(leader).start(),
        }
        cluster.node(leader).wait_ready(PROGRESS).await;
    }
    let history = running.stop().await;
    scan(&cluster, TOPIC, partitions, &history).await;
    judge(&cluster, &history);
    cluster.assert_healthy();
    println!("gaps, round by round: {longest:.0?}");
    longest.sort_unstable();
    let (median, most) = (longest[longest.len() / 2], longest[longest.len() - 1]);
    println!(
        "figure: produce gap, {departure:?}, {partitions} partitions: {rounds} times, median {median:.1?}, most \
         {most:.1?}"
    );
}

/// Of each partition, the longest silence since `since`, once all were heard again.
async fn silences_until_all_are_heard(running: &Running, partitions: u32, since: u64) -> Vec<Duration> {
    let now = || silences(&running.history.events_after(since), partitions, since);
    let all_are_heard = async {
        loop {
            running.acknowledges(100 * partitions.min(12) as usize, PROGRESS).await;
            if !now().contains(&NEVER) {
                return;
            }
        }
    };
    tokio::time::timeout(PROGRESS, all_are_heard).await.ok();
    now()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: scripts/soak"]
async fn leaders_that_are_asked_to_stop_hand_over() {
    measure(Departure::Asked, 1, 3).await;
}

/// The leader's process is gone and its ports are closed, so the others do not wait for its lease.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: scripts/soak"]
async fn fifty_killed_leaders_of_12_partitions_are_replaced() {
    measure(Departure::Killed, 12, 50).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: scripts/soak"]
async fn ten_killed_leaders_of_300_partitions_are_replaced() {
    measure(Departure::Killed, 300, 10).await;
}

/// It may come back and believe that it leads: its lease is waited for.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: scripts/soak"]
async fn twenty_silent_leaders_of_12_partitions_are_replaced() {
    measure(Departure::Paused, 12, 20).await;
}
