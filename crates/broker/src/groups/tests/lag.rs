//! For how long a group lags, as its metrics say.

use super::*;
use crate::telemetry::metrics::{GroupLabel, GroupPartitionLabels};

async fn produce(node: &Node, records: &[&str]) {
    let topic = TopicName::new("orders").unwrap();
    node.produce(batch(&topic, records, None)).await.unwrap();
}

async fn commit_of(node: &Node, group: &str, next: i64) {
    let request = CommitOffsets {
        group: GroupId::new(group).unwrap(),
        member: None,
        number: 0,
        transaction: None,
        offsets: vec![offset("orders", 0, next)],
    };
    assert_eq!(node.broker.commit_offsets(&context(), request).await.unwrap(), []);
}

/// Whole seconds that a group lags, after another round.
async fn seconds(node: &Node, group: &str) -> Option<u64> {
    node.broker.groups.measure_groups().await;
    let label = GroupLabel { group: group.to_owned() };
    let found = node.broker.core.metrics.group_lag_seconds.get(&label).map(|gauge| gauge.get());
    found.map(|seconds| seconds as u64)
}

/// The same of partition 0: records and seconds.
fn place(node: &Node, group: &str) -> Option<(i64, u64)> {
    let label = GroupPartitionLabels { group: group.to_owned(), topic: "orders".to_owned(), partition: 0 };
    let metrics = &node.broker.core.metrics;
    let records = metrics.group_partition_lag.get(&label).map(|gauge| gauge.get())?;
    let seconds = metrics.group_partition_lag_seconds.get(&label).map(|gauge| gauge.get())?;
    Some((records, seconds as u64))
}

/// Counted from the append of the first record that was not consumed; clocks of tests are set ahead by whole
/// minutes, so that what a test itself takes does not show.
#[tokio::test(start_paused = true)]
async fn a_group_that_stands_still_lags_ever_longer_until_it_has_caught_up() {
    let node = with_topic(1).await;
    let minute = Duration::from_secs(60);
    let minutes = |seconds: Option<u64>| seconds.map(|seconds| seconds / 60);
    produce(&node, &["a"]).await;
    node.clock.advance(minute);
    produce(&node, &["b", "c"]).await;
    node.clock.advance(minute);
    produce(&node, &["d"]).await;

    assert_eq!(seconds(&node, "g").await, None, "nobody has heard of the group");
    commit_of(&node, "g", 0).await;
    assert_eq!(minutes(seconds(&node, "g").await), Some(2));
    assert_eq!(place(&node, "g").map(|(records, seconds)| (records, seconds / 60)), Some((4, 2)));
    node.clock.advance(minute);
    assert_eq!(minutes(seconds(&node, "g").await), Some(3), "it stands still");
    commit_of(&node, "g", 2).await;
    assert_eq!(minutes(seconds(&node, "g").await), Some(2), "the second half of the second batch is next");
    // What is no longer in memory is looked up.
    node.forget_tail();
    commit_of(&node, "g", 3).await;
    assert_eq!(minutes(seconds(&node, "g").await), Some(1));
    commit_of(&node, "g", 4).await;
    assert_eq!(seconds(&node, "g").await, Some(0), "it has caught up");
    assert_eq!(place(&node, "g"), Some((0, 0)));
    node.clock.advance(minute);
    assert_eq!(seconds(&node, "g").await, Some(0), "and nothing waits for it");

    node.broker.delete_group(&context(), group(), true).await.unwrap();
    assert_eq!((seconds(&node, "g").await, place(&node, "g")), (None, None), "it is gone");
}

/// Each has its own place, and so its own time, though the partition is the same.
#[tokio::test(start_paused = true)]
async fn groups_that_stand_at_different_records_of_a_partition_lag_differently() {
    let node = with_topic(1).await;
    for n in 0..5 {
        produce(&node, &["x"]).await;
        commit_of(&node, &format!("g{n}"), n).await;
        node.clock.advance(Duration::from_secs(60));
    }
    node.broker.groups.measure_groups().await;
    let places: Vec<_> = (0..5).map(|n| place(&node, &format!("g{n}")).unwrap()).collect();
    let minutes: Vec<_> = places.into_iter().map(|(records, seconds)| (records, seconds / 60)).collect();
    assert_eq!(minutes, [(5, 5), (4, 4), (3, 3), (2, 2), (1, 1)]);
}

/// Retention passes a group by: the first record that is left is the next it can read.
#[tokio::test(start_paused = true)]
async fn records_that_are_gone_keep_nobody_waiting() {
    let node = with_topic(1).await;
    produce(&node, &["a"]).await;
    commit_of(&node, "g", 0).await;
    node.clock.advance(Duration::from_secs(600));
    produce(&node, &["b"]).await;
    let trim = crate::admin::Trim {
        topic: TopicName::new("orders").unwrap(),
        partition: PartitionId(0),
        before: Some(flotilla_types::Offset(1)),
    };
    assert!(node.broker.trim(&context(), vec![trim]).await.unwrap().is_empty());
    assert_eq!(seconds(&node, "g").await.map(|seconds| seconds < 60), Some(true));
    assert_eq!(place(&node, "g").map(|(records, _)| records), Some(1));
}

/// Partition 0 is read to its end, one record of partition 1, nothing of partition 2; of `bills` nothing is known.
#[tokio::test(start_paused = true)]
async fn records_of_partitions_without_an_offset_count_too() {
    let node = with_topic(3).await;
    node.topic("bills", 2, TopicSettings::default()).await;
    let topic = TopicName::new("orders").unwrap();
    for (partition, count) in [(0, 1), (1, 3), (2, 4)] {
        let mut request = batch(&topic, &["a", "b", "c", "d"][..count], None);
        request.partition = PartitionId(partition);
        node.produce(request).await.unwrap();
    }
    assert_eq!(commit(&node, None, vec![offset("orders", 0, 1), offset("orders", 1, 1)]).await, []);
    let expected = [(0, Some(1), Some(0)), (1, Some(1), Some(2)), (2, None, Some(4))];
    let look = async || {
        let described = node.broker.get_group(&context(), group()).await.unwrap();
        let at = |p: &Position| (p.partition.get(), p.committed, p.lag);
        assert_eq!(described.positions.iter().map(at).collect::<Vec<_>>(), expected);
        assert_eq!(described.lag, Some(6));
        let filter = "lag>5".to_owned();
        let listed =
            node.broker.list_groups(&context(), ListGroups { filter, ..ListGroups::default() }).await;
        assert_eq!(listed.unwrap().groups[0].lag, Some(6));
        node.broker.groups.measure_groups().await;
        let label = GroupLabel { group: "g".to_owned() };
        assert_eq!(node.broker.core.metrics.group_lag.get(&label).map(|gauge| gauge.get()), Some(6));
    };
    look().await;
    send(&node, join("a", &["orders"])).await.unwrap();
    look().await;
    // What is to be moved is what has an offset.
    let seek = Seek { group: group(), partitions: Vec::new(), to: SeekTo::ShiftBy(-1), validate_only: true };
    let plan = node.broker.seek_group(&context(), seek).await.unwrap();
    assert_eq!((plan.moves.len(), plan.errors.len()), (2, 0));
}
