//! How long a rebalance takes after a join, and whether those who keep partitions notice.
//!
//! The long measurement: `cargo test --release -p flotilla-tests --test e2e groups_join -- --ignored --nocapture`.

use flotilla_tests::cluster::Cluster;
use flotilla_tests::group::all_done;
use flotilla_tests::history::{Event, Operation, machine_time};
use flotilla_tests::member::{Manner, Member};
use flotilla_tests::wire::Wire;
use flotilla_tests::workload::{Load, Running, client, judge, scan};
use std::time::Duration;

const TOPIC: &str = "orders";
const PARTITIONS: u32 = 100;
const LIMIT: Duration = Duration::from_secs(20);
/// Members' numbers in the history.
const FIRST: u32 = 100;

/// Waits until members have all partitions between them, none more than one above another.
async fn shared(members: &[&Member]) {
    const LOOK: Duration = Duration::from_millis(1);
    let mut counts = Vec::new();
    for _ in 0..LIMIT.as_millis() / LOOK.as_millis() {
        counts = members.iter().map(|member| member.handle.assignment().len()).collect();
        let (least, most) = (counts.iter().min(), counts.iter().max());
        if counts.iter().sum::<usize>() == PARTITIONS as usize
            && least.map(|least| least + 1) >= most.copied()
        {
            return;
        }
        tokio::time::sleep(LOOK).await;
    }
    panic!("partitions are not shared within {LIMIT:?}: {counts:?}");
}

/// The longest time in which a member got nothing, between two moments.
fn gap(events: &[Event], process: u32, from: u64, to: u64) -> Duration {
    let worked = |e: &&Event| e.process == process && matches!(e.operation, Operation::Processed { .. });
    let times: Vec<u64> =
        events.iter().filter(worked).map(|e| e.at).filter(|at| (from..to).contains(at)).collect();
    Duration::from_nanos(times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or(u64::MAX))
}

/// Sorted; the `percent`-th of a hundred.
pub(crate) fn percentile(sorted: &[Duration], percent: usize) -> Duration {
    sorted[(sorted.len() * percent).div_ceil(100).saturating_sub(1)]
}

async fn join_and_leave(rounds: usize, send_interval: Duration) {
    let mut cluster = Cluster::start(3, "").await;
    Wire::to(&cluster.nodes[0].client())
        .create_topic(TOPIC, PARTITIONS as i32, 3, flotilla_proto::v1::TopicConfig::default())
        .await;
    let load = Load { readers: 0, pause: send_interval, ..Load::to(TOPIC, PARTITIONS) };
    let running = Running::start(&cluster, load).await;
    let history = std::sync::Arc::clone(&running.history);
    let manner = Manner::of(cluster.endpoints(), "billing", TOPIC);
    // Each member has connections of its own, as processes have.
    let stays = [
        Member::start(&client(&cluster).await, &manner, &history, FIRST),
        Member::start(&client(&cluster).await, &manner, &history, FIRST + 1),
    ];
    shared(&[&stays[0], &stays[1]]).await;
    let now = || history.events().last().map_or(0, |event| event.at);
    // The baseline for the gaps, which only a long run measures.
    let progress = async || running.acknowledges((10 * rounds).min(500), LIMIT).await;
    progress().await;
    let quiet = now();
    progress().await;
    progress().await;
    let from = now();
    let (mut joins, mut leaves) = (Vec::new(), Vec::new());
    for round in 0..rounds {
        let comes = client(&cluster).await;
        let begun = machine_time();
        let third = Member::start(&comes, &manner, &history, FIRST + 2 + round as u32);
        shared(&[&stays[0], &stays[1], &third]).await;
        joins.push(Duration::from_nanos(machine_time() - begun));
        running.acknowledges(100, LIMIT).await;
        let begun = machine_time();
        third.stop().await;
        shared(&[&stays[0], &stays[1]]).await;
        leaves.push(Duration::from_nanos(machine_time() - begun));
        running.acknowledges(100, LIMIT).await;
    }
    let to = now();
    running.stop().await;
    all_done(&history, LIMIT).await;
    let events = history.events();
    let gaps = |from, to| stays.each_ref().map(|member| gap(&events, member.process, from, to));
    let (before, during) = (gaps(quiet, from), gaps(from, to));
    for member in stays {
        member.stop().await;
    }
    scan(&cluster, TOPIC, PARTITIONS, &history).await;
    judge(&cluster, &history);
    cluster.assert_healthy();
    joins.sort_unstable();
    leaves.sort_unstable();
    println!(
        "figure: {rounds} joins of a third member, {PARTITIONS} partitions: p50 {:?} p99 {:?} most {:?}; leaves: p50 \
         {:?} p99 {:?}; longest gap in reading of those who stay {during:?} (without joins {before:?})",
        percentile(&joins, 50),
        percentile(&joins, 99),
        percentile(&joins, 100),
        percentile(&leaves, 50),
        percentile(&leaves, 99),
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_are_shared_after_each_join_and_leave_and_nothing_is_left_out() {
    // A higher rate saturates unoptimized nodes.
    join_and_leave(3, Duration::from_millis(10)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: scripts/soak"]
async fn two_hundred_joins_and_leaves() {
    join_and_leave(200, Duration::from_millis(1)).await;
}
