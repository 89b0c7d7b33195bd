//! Every report of a queue's depth agrees with what a worker gets, although no worker has run.

use super::backlogs::Step::{
    self, Aborted, Committed, Delayed, Expiring, FillDisk, Keyed, KeyedExpiring, Lease, Plain, Trim,
};
use super::backlogs::{HOUR_MS, append_all, apply, by_key, node_after, summary};
use super::classes::{acknowledge, header, job};
use super::filters::set;
use super::late::change_leader;
use super::*;
use crate::groups::ListGroups;
use crate::queue::table::WINDOW;
use crate::telemetry::metrics::{GroupLabel, GroupPartitionLabels, QueueDepthLabels};

const STATES: [&str; 6] = ["available", "acquired", "delayed", "blocked", "archiving", "in_transaction"];
/// Several sweeps and updates of the metrics, and less than a lease.
const UNATTENDED: Duration = Duration::from_secs(20);

/// The policy, the backlog, the counts in the order of `STATES`, the stored dead letters, and the dropped records.
type Case = (Policy, Vec<Step>, [u64; 6], u64, u64);

fn cases() -> Vec<Case> {
    let plain = Policy::default;
    let short = |max_deliveries| Policy { lease_ms: 3_000, max_deliveries, ..Policy::default() };
    vec![
        (plain(), vec![Plain(3)], [3, 0, 0, 0, 0, 0], 0, 0),
        (plain(), vec![Step::Open(1), Plain(1_000)], [0, 0, 0, 0, 0, 1_001], 0, 0),
        (plain(), vec![Plain(1), Step::Open(1), Plain(5)], [1, 0, 0, 0, 0, 6], 0, 0),
        (plain(), vec![Committed(2)], [2, 0, 0, 0, 0, 0], 0, 0),
        (plain(), vec![Aborted(50)], [0; 6], 0, 0),
        (plain(), vec![Plain(1), Aborted(50), Plain(2)], [3, 0, 0, 0, 0, 0], 0, 0),
        (plain(), vec![Step::Open(1), Aborted(50), Plain(2)], [0, 0, 0, 0, 0, 3], 0, 0),
        (plain(), vec![Aborted(50), Plain(3), Trim(51)], [2, 0, 0, 0, 0, 0], 0, 1),
        (plain(), vec![Delayed(4, HOUR_MS), Plain(1)], [1, 0, 4, 0, 0, 0], 0, 0),
        (plain(), vec![Delayed(4, HOUR_MS), Trim(3)], [0, 0, 1, 0, 0, 0], 0, 3),
        (plain(), vec![Delayed(4, 5_000)], [4, 0, 0, 0, 0, 0], 0, 0),
        (by_key(), vec![Delayed(4, 5_000), Delayed(1, HOUR_MS)], [4, 0, 1, 0, 0, 0], 0, 0),
        (plain(), vec![Expiring(5, 2_000)], [0; 6], 5, 0),
        (plain(), vec![Plain(1), Expiring(5, 2_000), Expiring(1, HOUR_MS)], [2, 0, 0, 0, 0, 0], 5, 0),
        (plain(), vec![Expiring(5, 2_000), FillDisk], [0, 0, 0, 0, 5, 0], 0, 0),
        (plain(), vec![Expiring(2, 2_000), Lease], [0, 1, 0, 0, 0, 0], 1, 0),
        (short(5), vec![Expiring(1, 2_000), Lease], [0; 6], 1, 0),
        (short(5), vec![Plain(1), Lease], [1, 0, 0, 0, 0, 0], 0, 0),
        (short(1), vec![Plain(1), Lease], [0; 6], 1, 0),
        (by_key(), vec![Keyed(3)], [1, 0, 0, 2, 0, 0], 0, 0),
        (by_key(), vec![Keyed(3), Trim(1)], [1, 0, 0, 1, 0, 0], 0, 1),
        (by_key(), vec![Keyed(1), KeyedExpiring(2, 5_000), Keyed(1)], [1, 0, 0, 1, 0, 0], 2, 0),
    ]
}

fn counts(depth: &Depth) -> [u64; 6] {
    depth.by_state().map(|(_, records)| records)
}

#[tokio::test(start_paused = true)]
async fn every_report_of_the_depth_is_what_a_worker_would_get() {
    for (policy, steps, expected, dead_letters, dropped) in cases() {
        let node = node_after(policy, &steps).await;
        let (broker, total) = (&node.broker, expected.iter().sum::<u64>());
        tokio::time::sleep(UNATTENDED).await;

        // The metrics come first, because a request for statistics reads the backlog itself.
        let (name, topic_name) = (group().to_string(), topic().to_string());
        assert_eq!(gauges(broker).0, expected, "metrics after {steps:?}");
        let labels = GroupPartitionLabels { group: name, topic: topic_name, partition: 0 };
        let age = broker.metrics().queue_oldest_age_seconds.get_or_create(&labels).get();
        assert_eq!(age > 5.0, total > expected[2], "age {age} after {steps:?}");
        assert_eq!(letters(broker, "").await.unwrap().total, dead_letters, "dead letters after {steps:?}");

        let found = summary(broker).await;
        assert_eq!(
            (counts(&found.depth), found.depth.unscanned, found.dropped),
            (expected, 0, dropped),
            "{steps:?}"
        );
        assert_eq!(found.depth.oldest_age.is_some(), total > 0, "{steps:?}");
        let transaction = found.transaction.as_ref().map(|open| open.id.as_str());
        assert_eq!(transaction, (expected[5] > 0).then_some("open"), "{steps:?}");

        let list = ListGroups { filter: format!("lag={total}"), ..ListGroups::default() };
        assert_eq!(broker.list_queue_groups(&context(), list).await.unwrap().groups.len(), 1, "{steps:?}");
        let described = broker.get_queue_group(&context(), &group()).await.unwrap().unwrap();
        assert_eq!(ListedQueue::from(&described).lag, Some(total), "{steps:?}");

        assert_eq!(take_now(broker).await.len() as u64, expected[0], "a worker after {steps:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn statistics_include_records_that_no_sweep_has_read() {
    let node = node_after(by_key(), &[Aborted(50), Keyed(3), Delayed(4, HOUR_MS)]).await;
    let depth = summary(&node.broker).await.depth;
    assert_eq!((counts(&depth), depth.unscanned), ([1, 0, 4, 2, 0, 0], 0));
}

#[tokio::test(start_paused = true)]
async fn a_partition_without_the_group_counts_no_aborted_record_and_reports_the_rest_as_unscanned() {
    let node = node_after(Policy::default(), &[Aborted(50), Plain(2), Step::Open(1)]).await;
    let other = GroupId::new("other").unwrap();
    let mut stats = node.broker.queue_stats(&context(), &other, Some(&topic())).await.unwrap();
    let found = stats.remove(0).summary.unwrap();
    assert_eq!((counts(&found.depth), found.depth.unscanned), ([2, 0, 0, 0, 0, 1], 2));
    assert_eq!(found.transaction, None, "only an existing group reveals a transactional id");
}

/// The gauge of each state, and that of the runnable jobs.
fn gauges(broker: &Broker) -> ([u64; 6], u64) {
    let (name, metrics) = (group().to_string(), broker.metrics());
    let by_state = STATES.map(|state| {
        let labels =
            QueueDepthLabels { group: name.clone(), topic: topic().to_string(), partition: 0, state };
        metrics.queue_depth.get_or_create(&labels).get() as u64
    });
    (by_state, metrics.queue_runnable.get_or_create(&GroupLabel { group: name }).get() as u64)
}

#[tokio::test(start_paused = true)]
async fn jobs_beyond_the_limit_of_their_tenant_are_blocked() {
    const DEEP: usize = 3 * WINDOW;
    // The jobs of each tenant, the limit, the leased jobs, and the available ones.
    let cases: [(&[usize], u32, u32, u64); 7] = [
        (&[500], 2, 0, 2),
        (&[500], 2, 1, 1),
        (&[500], 2, 2, 0),
        (&[500, 1, 3], 2, 0, 5),
        (&[DEEP], 2, 0, 2),
        (&[DEEP, 1, 500], 3, 2, 5),
        (&[5, 5], 10, 0, 10),
    ];
    for ((tenants, limit, leased, available), has_new_leader) in
        cases.into_iter().flat_map(|case| [(case, false), (case, true)])
    {
        let case =
            format!("{tenants:?} with a limit of {limit}, {leased} leased, new leader: {has_new_leader}");
        let node = node_after(Policy { lease_ms: 3_600_000, ..Policy::default() }, &[]).await;
        let broker = &node.broker;
        set(broker, Setting::FairBy(header("tenant"))).await;
        set(broker, Setting::MaxInFlightPerTenant(Some(limit))).await;
        for (tenant, jobs) in tenants.iter().enumerate() {
            append_all(&node, &vec![job("", &tenant.to_string()); *jobs]).await;
        }
        if leased > 0 {
            assert_eq!(take(broker, leased).await.len(), leased as usize);
        }
        tokio::time::sleep(UNATTENDED).await;
        if has_new_leader {
            change_leader(&node).await;
            tokio::time::sleep(UNATTENDED).await;
        }

        let (leased, total) = (u64::from(leased), tenants.iter().sum::<usize>() as u64);
        // A new leader may park the jobs of a small tenant, and then assumes that they fill its limit.
        let small = tenants.iter().map(|jobs| u64::from(limit).saturating_sub(*jobs as u64));
        let (reported, excess) = (gauges(broker).0[0], if has_new_leader { small.sum() } else { 0 });
        assert!((available..=available + excess).contains(&reported), "{case}: {reported}");
        let expected = [reported, leased, 0, total - leased - reported, 0, 0];
        assert_eq!(gauges(broker), (expected, reported + leased), "{case}");
        let found = summary(broker).await;
        assert_eq!((counts(&found.depth), found.jobs().waiting), (expected, total - leased), "{case}");
        // One pull may end before it has taken all parked jobs.
        let mut received = 0;
        while let jobs @ 1.. = take_now(broker).await.len() as u64 {
            received += jobs;
        }
        assert_eq!(received, available, "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_runnable_jobs_are_those_that_enough_workers_would_hold() {
    let two_at_a_time = || Policy { max_in_flight: 2, ..Policy::default() };
    for (policy, steps, available, runnable) in [
        (Policy::default(), vec![Plain(5), Lease, Delayed(3, HOUR_MS)], 4, 5),
        (by_key(), vec![Keyed(5)], 1, 1),
        (two_at_a_time(), vec![Plain(5)], 5, 2),
        (two_at_a_time(), vec![Plain(5), Lease], 4, 2),
        (Policy::default(), vec![Plain(5), Lease, Step::Pause], 4, 1),
    ] {
        let node = node_after(policy, &steps).await;
        tokio::time::sleep(UNATTENDED).await;
        let (by_state, found) = gauges(&node.broker);
        assert_eq!((by_state[0], found), (available, runnable), "{steps:?}");
        assert_eq!(by_state[1] + take_now(&node.broker).await.len() as u64, runnable, "{steps:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_gauge_shows_whether_a_queue_is_failing() {
    // A success, a failure and a pause are written as +, - and P.
    for (events, is_failing) in
        [("", false), ("+--", false), ("+---", true), ("---+", false), ("+---P", false)]
    {
        let node = node_after(Policy::default(), &[Plain(4)]).await;
        let broker = &node.broker;
        for event in events.chars() {
            match event {
                '+' => acknowledge(broker, &take(broker, 1).await).await,
                '-' => {
                    let failure =
                        Settlement { delay: Some(SOON), ..says(&take(broker, 1).await[0], Outcome::Retry) };
                    assert_eq!(settle(broker, failure).await, None);
                }
                _ => apply(&node, Step::Pause).await,
            }
        }
        tokio::time::sleep(UNATTENDED).await;
        let gauge =
            broker.metrics().queue_failing.get_or_create(&GroupLabel { group: group().to_string() }).get();
        let described = broker.get_queue_group(&context(), &group()).await.unwrap().unwrap();
        let status = described.status().is_failing(broker.core.clock.wall());
        assert_eq!((gauge, status), (i64::from(is_failing), is_failing), "{events}");
    }
}
