//! A record leaves a queue only by a settlement or as a dead letter; where a size limit wins, that is reported.

use super::*;
use crate::admin::{Trim, UpdateTopic};
use crate::core::{DropCause, ForcedTrim};
use crate::groups::ListGroups;
use crate::health::Status;
use crate::telemetry::metrics::{CauseLabel, GroupPartitionLabels};
use crate::{Config, produce};
use flotilla_machine::queue::DEAD_MAX;
use flotilla_store::DiskUsage;
use flotilla_types::Clock;
use flotilla_types::topic::Retention;
use tokio::time::sleep;

const RETENTION: Duration = Duration::from_secs(6);
/// Several rounds of retention after records have expired.
const LONGER: Duration = Duration::from_secs(15);
const HOUR: Duration = Duration::from_secs(3600);

fn by_time() -> TopicSettings {
    TopicSettings { retention: Some(Retention::For(RETENTION)), ..TopicSettings::default() }
}

fn by_size() -> TopicSettings {
    TopicSettings { retention_bytes: Some(2_000), ..TopicSettings::default() }
}

fn dead() -> TopicName {
    TopicName::new("dead").unwrap()
}

async fn node_keeping(kept: TopicSettings, policy: Policy) -> Node {
    let node = Node::start(Config { retention_interval: Duration::from_secs(1), ..config() }).await;
    node.topic("orders", 1, kept).await;
    configure(&node.broker, policy).await;
    node
}

fn log_start(node: &Node, topic: &TopicName, partition: usize) -> u64 {
    let shard = node.broker.routes().topics[topic].partitions[partition].shard;
    node.broker.core.shard(shard).unwrap().progress().log_start.get()
}

async fn summary(node: &Node) -> QueueSummary {
    node.broker.queue_stats(&context(), &group(), Some(&topic())).await.unwrap().remove(0).summary.unwrap()
}

async fn queues_check(node: &Node) -> (Status, String) {
    let checks = node.broker.health(&context()).await.unwrap().checks;
    let check = checks.into_iter().find(|check| check.name == "queues").unwrap();
    (check.status, check.detail)
}

async fn take_and(node: &Node, outcome: Outcome) -> Delivery {
    let delivery = take(&node.broker, 1).await.remove(0);
    assert_eq!(settle(&node.broker, says(&delivery, outcome)).await, None);
    delivery
}

/// Replays all dead letters. Returns how many were sent, and the causes of failures.
async fn replay(node: &Node, to: ReplayTo) -> (u64, Vec<(String, u64)>) {
    let all = LetterSelection { group: group(), topic: topic(), filter: String::new(), offsets: Vec::new() };
    let mut run = node.broker.replay_dead_letters(&context(), all, to, None, false).await.unwrap();
    let mut last = Progress::default();
    while let Some(progress) = run.next().await {
        last = progress.unwrap();
    }
    let failures: Vec<_> = run.failures().map(|(cause, count)| (cause.to_owned(), count)).collect();
    assert_eq!(
        failures.iter().map(|(_, count)| count).sum::<u64>(),
        last.failed,
        "every failure has a cause"
    );
    (last.done, failures)
}

async fn produce_kilobytes(node: &Node, count: usize) {
    for _ in 0..count {
        node.produce(batch(&topic(), &[&"x".repeat(1_000)], None)).await.unwrap();
    }
}

/// A node whose free space only [`set_disk_full`] changes.
async fn node_with_manual_disk(values: &[&str]) -> Node {
    let mut config = config();
    config.disk.interval = HOUR;
    let node = Node::start(config).await;
    node.topic("orders", 1, TopicSettings::default()).await;
    node.produce(batch(&topic(), values, None)).await.unwrap();
    node
}

/// A full disk accepts settlements and trims, but no dead letters.
fn set_disk_full(node: &Node, is_full: bool) {
    let free = if is_full { 9 << 30 } else { 90 << 30 };
    node.broker.core.disk.observe(DiskUsage { total: 100 << 30, free, used: 0, reserved: 0 });
}

pub(super) async fn replay_letter(node: &Node, offset: u64) {
    let offsets = vec![Offset(offset)];
    let selection = LetterSelection { group: group(), topic: topic(), filter: String::new(), offsets };
    let mut run =
        node.broker.replay_dead_letters(&context(), selection, ReplayTo::Group, None, false).await.unwrap();
    while let Some(progress) = run.next().await {
        assert_eq!(progress.unwrap().failed, 0);
    }
}

fn dropped_metric(node: &Node, cause: &'static str) -> u64 {
    node.broker.metrics().queue_dropped.get_or_create(&CauseLabel { cause }).get()
}

#[tokio::test(start_paused = true)]
async fn retention_by_time_waits_for_an_unsettled_record_in_every_state() {
    for state in ["available", "leased", "backing off", "delayed", "replayed"] {
        let policy = Policy { lease_ms: HOUR.as_millis() as u64, ..Policy::default() };
        let node = node_keeping(by_time(), policy).await;
        let mut job = Vec::new();
        if state == "delayed" {
            record::add_number(&mut job, record::field::DELIVER_AT_MS, node.clock.wall() + 60_000);
        }
        append(&node, &[Vec::new()]).await;
        take_and(&node, Outcome::Acknowledge).await;
        append(&node, &[job]).await;
        let mut leased = None;
        match state {
            "leased" => leased = take(&node.broker, 1).await.pop(),
            "backing off" => {
                let retry = says(&take(&node.broker, 1).await[0], Outcome::Retry);
                assert_eq!(settle(&node.broker, Settlement { delay: Some(4 * LONGER), ..retry }).await, None);
            }
            "replayed" => {
                take_and(&node, Outcome::Reject).await;
                until_letters(&node.broker, 1).await;
                assert_eq!(replay(&node, ReplayTo::Group).await.0, 1);
            }
            _ => {}
        }
        sleep(LONGER).await;

        assert_eq!(log_start(&node, &topic(), 0), 1, "{state}: only the settled record is removed");
        assert_eq!(summary(&node).await.past_retention, 1, "{state}");
        let (status, detail) = queues_check(&node).await;
        let is_late = state != "delayed";
        assert_eq!(
            (status == Status::Degraded, detail.contains("group workers keeps 1 record of orders")),
            (is_late, is_late),
            "{state}: {detail}"
        );
        let labels =
            GroupPartitionLabels { group: "workers".to_owned(), topic: "orders".to_owned(), partition: 0 };
        assert_eq!(
            node.broker.metrics().queue_past_retention.get_or_create(&labels).get(),
            i64::from(is_late),
            "{state}"
        );

        let delivery = match leased {
            Some(delivery) => delivery,
            None => take(&node.broker, 1).await.remove(0),
        };
        assert_eq!(delivery.offset, Offset(1), "{state}");
        assert_eq!(settle(&node.broker, says(&delivery, Outcome::Acknowledge)).await, None, "{state}");
        assert_eq!(queues_check(&node).await.0, Status::Healthy, "{state}");
        sleep(LONGER).await;
        assert_eq!((log_start(&node, &topic(), 0), summary(&node).await.dropped), (2, 0), "{state}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_slowest_group_decides_until_it_is_deleted() {
    let node = node_keeping(by_time(), Policy::default()).await;
    let slow = GroupId::new("slow").unwrap();
    let update = UpdateQueue {
        group: slow.clone(),
        topics: vec![topic()],
        changes: Vec::new(),
        policy: Policy::default(),
    };
    node.broker.update_queue_group(&context(), update).await.unwrap();
    append(&node, &[Vec::new()]).await;
    take_and(&node, Outcome::Acknowledge).await;
    sleep(LONGER).await;
    assert_eq!((log_start(&node, &topic(), 0), summary(&node).await.past_retention), (0, 0));
    node.broker.delete_queue_group(&context(), &slow, false).await.unwrap();
    sleep(LONGER).await;
    assert_eq!(log_start(&node, &topic(), 0), 1);
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_was_added_keeps_its_records_for_the_group() {
    let node = node_keeping(by_time(), Policy::default()).await;
    let update = UpdateTopic {
        name: topic(),
        id: None,
        fields: vec!["partition_count".to_owned()],
        config: TopicSettings::default(),
        labels: std::collections::BTreeMap::new(),
        partition_count: 2,
        replication_factor: 0,
        validate_only: false,
    };
    node.broker.update_topic(&context(), update).await.unwrap();
    let request = || produce::Request { partition: PartitionId(1), ..batch(&topic(), &["job"], None) };
    until("the new partition", async || node.produce(request()).await.ok()).await;
    sleep(LONGER).await;
    assert_eq!((log_start(&node, &topic(), 1), queues_check(&node).await.0), (0, Status::Degraded));
    assert_eq!(take_and(&node, Outcome::Acknowledge).await.partition, PartitionId(1));
    sleep(LONGER).await;
    assert_eq!(log_start(&node, &topic(), 1), 1);
}

#[tokio::test(start_paused = true)]
async fn records_that_a_size_limit_or_a_trim_drops_are_counted() {
    let node = node_keeping(by_size(), Policy::default()).await;
    produce_kilobytes(&node, 1).await;
    take_and(&node, Outcome::Acknowledge).await;
    produce_kilobytes(&node, 9).await;
    sleep(LONGER).await;
    assert_eq!(log_start(&node, &topic(), 0), 8);
    assert_eq!((summary(&node).await.dropped, dropped_metric(&node, "size")), (7, 7));

    let trim = Trim { topic: topic(), partition: PartitionId(0), before: Some(Offset(9)) };
    assert!(node.broker.trim(&context(), vec![trim]).await.unwrap().is_empty());
    assert_eq!((summary(&node).await.dropped, dropped_metric(&node, "trim")), (8, 1));
    assert_eq!(offsets(&take(&node.broker, 10).await), [9]);
}

#[tokio::test(start_paused = true)]
async fn a_replayed_record_that_a_size_limit_or_a_trim_reaches_is_a_dead_letter_again() {
    for cause in ["retention_bytes", "trimmed"] {
        let node = node_keeping(by_size(), Policy::default()).await;
        produce_kilobytes(&node, 1).await;
        take_and(&node, Outcome::Reject).await;
        until_letters(&node.broker, 1).await;
        assert_eq!(replay(&node, ReplayTo::Group).await.0, 1);
        if cause == "trimmed" {
            let trim = Trim { topic: topic(), partition: PartitionId(0), before: None };
            assert!(node.broker.trim(&context(), vec![trim]).await.unwrap().is_empty());
        } else {
            produce_kilobytes(&node, 2).await;
        }
        sleep(LONGER).await;
        assert_eq!((log_start(&node, &topic(), 0), summary(&node).await.dropped), (1, 0), "{cause}");
        let letter = until_letters(&node.broker, 1).await.remove(0);
        assert!(letter.is_copy && letter.record.len() > 1_000 && letter.reason.contains(cause), "{letter:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_operators_trim_waits_while_records_are_reopened() {
    let node = node_with(&["a"]).await;
    take_and(&node, Outcome::Reject).await;
    until_letters(&node.broker, 1).await;
    let suspended = node.broker.core.suspend_trims(node.broker.routes().topics[&topic()].partitions[0].shard);
    let resume = async {
        sleep(Duration::from_millis(500)).await;
        assert_eq!(replay(&node, ReplayTo::Group).await.0, 1);
        assert_eq!(log_start(&node, &topic(), 0), 0);
        drop(suspended);
    };
    let (context, trim) = (context(), Trim { topic: topic(), partition: PartitionId(0), before: None });
    let (failed, ()) = tokio::join!(node.broker.trim(&context, vec![trim]), resume);
    assert!(failed.unwrap().is_empty());
    assert_eq!((log_start(&node, &topic(), 0), summary(&node).await.dropped), (1, 0));
    sleep(LONGER).await;
    let letter = until_letters(&node.broker, 1).await.remove(0);
    assert!(letter.reason.contains("trimmed"), "{letter:?}");
}

#[tokio::test(start_paused = true)]
async fn a_size_limit_stops_at_a_record_that_was_replayed_after_its_save() {
    // Whether the save of record 0 fails, and whether record 1 is rejected again after its replay.
    for (save_fails, rejected) in [(false, false), (false, true), (true, false), (true, true)] {
        let node = node_with_manual_disk(&["a", "b", "c"]).await;
        take_and(&node, Outcome::Reject).await;
        take_and(&node, Outcome::Reject).await;
        until_letters(&node.broker, 2).await;
        replay_letter(&node, 0).await;
        set_disk_full(&node, save_fails);
        let shard =
            node.broker.core.shard(node.broker.routes().topics[&topic()].partitions[0].shard).unwrap();
        let by_size = node.broker.core.save_dead_letters(&shard, Offset(3), DropCause::Size).await;

        set_disk_full(&node, true);
        replay_letter(&node, 1).await;
        if rejected {
            let replayed =
                async || take(&node.broker, 2).await.into_iter().find(|taken| taken.offset.get() == 1);
            let delivery = until("the replayed record", replayed).await;
            assert_eq!(settle(&node.broker, says(&delivery, Outcome::Reject)).await, None);
        }
        assert!(node.broker.queues.propose_trim(&shard, Offset(0), by_size, node.clock.wall()));
        sleep(LONGER).await;
        let found = (log_start(&node, &topic(), 0), summary(&node).await.dropped);
        assert_eq!(found, (1, u64::from(save_fails)), "save fails: {save_fails}, rejected: {rejected}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_trim_passes_a_replayed_record_when_its_group_has_no_room_for_dead_letters() {
    let node = node_with_manual_disk(&["replayed"]).await;
    take_and(&node, Outcome::Reject).await;
    until_letters(&node.broker, 1).await;
    assert_eq!(replay(&node, ReplayTo::Group).await.0, 1);
    assert_eq!(offsets(&take(&node.broker, 1).await), [0]);
    append(&node, &vec![Vec::new(); DEAD_MAX]).await;
    set_disk_full(&node, true);
    let mut rejected = 0;
    while rejected < DEAD_MAX {
        let deliveries = take(&node.broker, 500).await;
        rejected += deliveries.len();
        let rejections = deliveries.iter().map(|delivery| says(delivery, Outcome::Reject)).collect();
        let failures = node.broker.settle(&context(), &group(), rejections).await.unwrap();
        assert!(failures.iter().all(Option::is_none));
    }
    let trim = Trim { topic: topic(), partition: PartitionId(0), before: Some(Offset(1)) };
    assert!(node.broker.trim(&context(), vec![trim]).await.unwrap().is_empty());
    assert_eq!((log_start(&node, &topic(), 0), dropped_metric(&node, "trim")), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn no_trim_is_proposed_while_records_are_reopened() {
    let node = node_with(&["a"]).await;
    take_and(&node, Outcome::Acknowledge).await;
    let (queues, id) = (&node.broker.queues, node.broker.routes().topics[&topic()].partitions[0].shard);
    let trims =
        || queues.propose_trim(&node.broker.core.shard(id).unwrap(), Offset(1), ForcedTrim::default(), 0);
    let (first, second) = (queues.suspend_trims(id), queues.suspend_trims(id));
    drop(first);
    assert!(!trims());
    drop(second);
    assert!(trims());
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_the_user_created_keeps_dead_letters_and_is_not_trimmed_by_a_replay() {
    let policy = Policy { dead_letter_topic: Some(dead()), ..Policy::default() };
    let node = node_keeping(TopicSettings::default(), policy).await;
    node.topic("dead", 1, by_time()).await;
    node.produce(batch(&dead(), &["no dead letter"], None)).await.unwrap();
    append(&node, &[Vec::new()]).await;
    take_and(&node, Outcome::Reject).await;
    sleep(LONGER).await;
    assert_eq!(log_start(&node, &dead(), 0), 1, "only the ordinary record expires");
    assert!(queues_check(&node).await.1.contains("dead letters keep 1 record of dead"));
    assert_eq!(replay(&node, ReplayTo::Group).await.0, 1);

    take_and(&node, Outcome::Reject).await;
    until_letters(&node.broker, 1).await;
    assert_eq!(replay(&node, ReplayTo::Group).await.0, 1);
    sleep(RETENTION / 2).await;
    assert_eq!(log_start(&node, &dead(), 0), 2, "its other readers have the whole retention time");
    sleep(LONGER).await;
    assert_eq!(log_start(&node, &dead(), 0), 3);
}

#[tokio::test(start_paused = true)]
async fn a_replay_names_the_cause_of_each_failure() {
    // What happens to the record, whether its letter has a copy, and why redelivery and republishing fail.
    let cases = [
        ("expired", true, "no longer in the topic: republish", None),
        ("expired", false, "has no copy", Some("has no copy")),
        ("recreated", true, "was deleted and created again: republish", None),
        ("recreated", false, "has no copy", Some("has no copy")),
        ("deleted", true, "does not exist: create it", Some("does not exist: create it")),
    ];
    for (event, copy_value, redelivery, republishing) in cases {
        let node = node_keeping(by_time(), Policy { copy_value, ..Policy::default() }).await;
        node.produce(batch(&topic(), &["job"], None)).await.unwrap();
        take_and(&node, Outcome::Reject).await;
        until_letters(&node.broker, 1).await;
        sleep(LONGER).await;
        if event != "expired" {
            node.broker.delete_topic(&context(), &topic(), None).await.unwrap();
        }
        if event == "recreated" {
            node.topic("orders", 1, TopicSettings::default()).await;
            // It has the offset of the dead letter's record.
            node.produce(batch(&topic(), &["other"], None)).await.unwrap();
            take_and(&node, Outcome::Acknowledge).await;
        }
        for (to, cause) in [(ReplayTo::Group, Some(redelivery)), (ReplayTo::Topic, republishing)] {
            let (done, failures) = replay(&node, to).await;
            let is_expected = match cause {
                Some(cause) => done == 0 && failures[0].0.contains(cause),
                None => done == 1 && take(&node.broker, 1).await[0].record.windows(3).any(|w| w == b"job"),
            };
            assert!(is_expected, "{event}, copy {copy_value}, to {to:?}: {done} sent, {failures:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn settings_that_contradict_each_other_are_reported_with_the_group() {
    let unlimited = || TopicSettings { retention: Some(Retention::Unlimited), ..TopicSettings::default() };
    let small = || TopicSettings { retention_bytes: Some(1 << 20), ..unlimited() };
    let to = |name| Policy { dead_letter_topic: Some(name), ..Policy::default() };
    let no_copy = || Policy { copy_value: false, ..Policy::default() };
    // The topic, the policy, the topic `dead` with its partitions, and the warning.
    let cases = [
        (by_time(), to(dead()), (unlimited(), 1), None),
        (unlimited(), no_copy(), (unlimited(), 1), None),
        (small(), Policy::default(), (unlimited(), 1), Some("topic orders has retention_bytes 1MiB")),
        (by_time(), no_copy(), (unlimited(), 1), Some("have no copy")),
        (by_time(), to(topic()), (unlimited(), 1), Some("go to orders.workers.dlq")),
        (by_time(), to(dead()), (by_time(), 1), Some("dead-letter topic dead has retention 6s")),
        (by_time(), to(dead()), (small(), 1), Some("dead-letter topic dead has retention_bytes 1MiB")),
        (by_time(), to(dead()), (unlimited(), 3), Some("only partition 0 is used")),
    ];
    for (source, policy, (letters, partitions), expected) in cases {
        let node = node_keeping(source, policy).await;
        node.topic("dead", partitions, letters).await;
        let warnings = node.broker.get_queue_group(&context(), &group()).await.unwrap().unwrap().warnings;
        let listed = node.broker.list_queue_groups(&context(), ListGroups::default()).await.unwrap();
        assert_eq!(listed.groups[0].warnings, warnings);
        assert_eq!(warnings.len(), usize::from(expected.is_some()), "{warnings:?}");
        assert!(expected.is_none_or(|text| warnings[0].message.contains(text)), "{warnings:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_delays_retention_by_at_most_max_retention_delay() {
    let node = Node::start(Config { retention_interval: Duration::from_secs(1), ..config() }).await;
    node.topic("orders", 1, TopicSettings { max_retention_delay: Some(LONGER), ..by_time() }).await;
    configure(&node.broker, Policy::default()).await;
    append(&node, &[Vec::new(), Vec::new()]).await;
    sleep(LONGER).await;
    assert_eq!((log_start(&node, &topic(), 0), queues_check(&node).await.0), (0, Status::Degraded));
    append(&node, &[Vec::new()]).await;
    sleep(LONGER).await;
    assert_eq!((log_start(&node, &topic(), 0), summary(&node).await.dropped), (2, 2));
    assert_eq!(node.broker.metrics().queue_dropped.get_or_create(&CauseLabel { cause: "delay" }).get(), 2);
}
