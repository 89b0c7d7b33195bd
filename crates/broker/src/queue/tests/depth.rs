//! Every report of a queue's depth agrees with what a worker gets, although no worker has run.

use super::backlogs::Step::{
    self, Aborted, Committed, Delayed, Expiring, FillDisk, Keyed, KeyedExpiring, Lease, Plain, Trim,
};
use super::backlogs::{HOUR_MS, by_key, node_after, summary};
use super::*;
use crate::groups::ListGroups;
use crate::telemetry::metrics::{GroupPartitionLabels, QueueDepthLabels};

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
        let gauges = STATES.map(|state| {
            let labels =
                QueueDepthLabels { group: name.clone(), topic: topic_name.clone(), partition: 0, state };
            broker.metrics().queue_depth.get_or_create(&labels).get() as u64
        });
        assert_eq!(gauges, expected, "metrics after {steps:?}");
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
