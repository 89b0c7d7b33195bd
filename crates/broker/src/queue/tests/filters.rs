//! A group with a filter delivers only matching records, and the others leave no trace.

use super::backlogs::{
    HOUR_MS, Step, add_partition_with, append_all, apply, by_key, first_shard, node_after, summary, timed,
};
use super::control::move_to;
use super::retention::replay_letter;
use super::sweeps::fill;
use super::*;
use crate::groups::SeekTo;
use crate::queue::partition::read_queue;
use crate::queue::types::run::RUNS_MAX;
use crate::testing::Cluster;
use flotilla_filter::Filter;
use flotilla_types::record::field::{DELIVER_AT_MS, EXPIRE_AT_MS};
use flotilla_types::{Clock, LevelRange};

const NONE: [u64; 0] = [];

pub(super) fn keyed(key: &str) -> Vec<u8> {
    let mut job = Vec::new();
    record::add_bytes(&mut job, 3, key.as_bytes());
    job
}

fn key_is(key: &str) -> Filter {
    Filter::parse(&format!("key == {key:?}")).unwrap()
}

fn only(key: &str) -> Setting {
    Setting::Filter(Some(key_is(key).to_string()))
}

pub(super) async fn set(broker: &Broker, change: Setting) {
    let updated =
        async || broker.queues.change_queue_settings(&context(), &group(), vec![change.clone()]).await.ok();
    until("an update", updated).await;
}

async fn describe(broker: &Broker) -> QueueGroup {
    until("the group", async || broker.get_queue_group(&context(), &group()).await.ok()?).await
}

/// Waits until the replicated state has this first unsettled offset and this many settled ranges.
async fn until_state(broker: &Broker, start: usize, pieces: usize) {
    let state = || read_queue(&first_shard(broker), &group(), |queue| (queue.start(), queue.pieces()));
    until("skipped records", async || state().filter(|state| *state == (Offset(start as u64), pieces))).await;
}

#[tokio::test(start_paused = true)]
async fn excluded_records_of_every_kind_are_settled_with_or_without_a_worker() {
    for (policy, has_worker) in
        [(Policy::default(), false), (Policy::default(), true), (by_key(), false), (by_key(), true)]
    {
        let node = node_after(policy, &[]).await;
        set(&node.broker, only("a")).await;
        let now = node.clock.wall();
        append(&node, &[keyed("b"), timed(EXPIRE_AT_MS, now + 1), timed(DELIVER_AT_MS, now + HOUR_MS)]).await;
        for step in [Step::Aborted(2), Step::Committed(2), Step::Plain(20_000)] {
            apply(&node, step).await;
        }
        append(&node, &[keyed("a"), keyed("b")]).await;
        if has_worker {
            assert_eq!(offsets(&take(&node.broker, 10).await), [20_007]);
        }
        until_state(&node.broker, 20_007, 1).await;
        let found = summary(&node.broker).await;
        assert_eq!((found.depth.total(), found.depth.unscanned, found.dead_letters), (1, 0, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn depth_and_dropped_records_count_only_matches() {
    let node = node_after(Policy::default(), &[]).await;
    set(&node.broker, only("a")).await;
    append(&node, &["b", "a", "b", "b"].map(keyed)).await;
    apply(&node, Step::Trim(4)).await;
    append(&node, &["b", "a", "b", "a"].map(keyed)).await;
    let found = summary(&node.broker).await;
    assert_eq!((found.dropped, found.depth.total()), (1, 2));

    let pairs = RUNS_MAX + 500;
    append_all(&node, &(0..pairs).flat_map(|_| ["b", "a"].map(keyed)).collect::<Vec<_>>()).await;
    let exact = async || Some(summary(&node.broker).await.depth).filter(|depth| depth.unscanned == 0);
    assert_eq!(until("an exact depth", exact).await.total(), pairs as u64 + 2);
}

#[tokio::test(start_paused = true)]
async fn a_new_filter_spares_leases_and_replays_and_a_seek_restores_skipped_records() {
    let node = node_after(Policy::default(), &[]).await;
    append(&node, &["b", "b", "b", "b", "b", "a"].map(keyed)).await;
    let held = take(&node.broker, 4).await;
    assert_eq!(settle(&node.broker, says(&held[3], Outcome::Retry)).await, None);
    set(&node.broker, only("a")).await;
    let matching = take(&node.broker, 10).await;
    assert_eq!(offsets(&matching), [5]);
    tokio::time::sleep(Duration::from_secs(10)).await;
    let depth = summary(&node.broker).await.depth;
    assert_eq!((depth.acquired, depth.total()), (4, 4));

    for (delivery, outcome) in [
        (&held[0], Outcome::Acknowledge),
        (&held[1], Outcome::Release),
        (&held[2], Outcome::Reject),
        (&matching[0], Outcome::Acknowledge),
    ] {
        assert_eq!(settle(&node.broker, says(delivery, outcome)).await, None);
    }
    assert_eq!(take_now(&node.broker).await, NONE);
    until_state(&node.broker, 6, 0).await;

    until_letters(&node.broker, 1).await;
    replay_letter(&node, 0).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(offsets(&take(&node.broker, 10).await), [2]);

    set(&node.broker, Setting::Filter(None)).await;
    assert_eq!(take_now(&node.broker).await, NONE);
    move_to(&node, SeekTo::Earliest).await;
    assert_eq!(offsets(&take(&node.broker, 10).await), [0, 1, 2, 3, 4, 5]);
}

#[tokio::test(start_paused = true)]
async fn a_worker_sets_the_filter_only_if_it_creates_the_group() {
    for (first, second, is_accepted) in [
        (Some("a"), Some("a"), true),
        (Some("a"), None, true),
        (Some("a"), Some("b"), false),
        (None, Some("b"), false),
    ] {
        for second_topic in ["orders", "other"] {
            let node = node_with(&[]).await;
            node.topic("other", 1, TopicSettings::default()).await;
            let join = async |name: &str, key: Option<&str>| {
                let partitions = vec![(TopicName::new(name).unwrap(), PartitionId(0))];
                let open = Open { partitions, filter: key.map(key_is), ..open("w", Vec::new()) };
                node.broker.receive(&context(), open).await
            };
            join("orders", first).await.unwrap();
            let refusal = join(second_topic, second).await.err().map(|error| error.describe());
            assert_eq!(refusal.is_none(), is_accepted, "{first:?}, {second:?}");
            let found = describe(&node.broker).await;
            assert_eq!(found.settings.filter, first.map(|key| key_is(key).to_string()));
            assert_eq!(found.warnings, []);
            if let Some(failure) = refusal {
                assert_eq!((failure.reason, found.partitions.len()), (Reason::InvalidArgument, 1));
                let is_named = |key| failure.message.contains(key_is(key).as_str());
                assert!(first.into_iter().chain(second).all(is_named), "{failure:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn new_partitions_and_topics_inherit_the_filter_and_a_policy_update_keeps_it() {
    let node = node_after(Policy::default(), &[]).await;
    set(&node.broker, only("a")).await;
    add_partition_with(&node, keyed("b")).await;
    let skipped = async || {
        describe(&node.broker).await.partitions.pop()?.summary.ok().filter(|last| last.start == Offset(1))
    };
    until("the new partition", skipped).await;

    node.topic("other", 1, TopicSettings::default()).await;
    let topics = vec![TopicName::new("other").unwrap()];
    let update = UpdateQueue { group: group(), topics, policy: by_key(), changes: Vec::new() };
    let updated = node.broker.update_queue_group(&context(), update).await.unwrap();
    assert_eq!(
        (updated.settings.entries(), updated.partitions.len(), updated.warnings),
        (vec![only("a")], 3, vec![])
    );

    // An update that reached only one partition.
    let settings = Settings::default().with(&[only("b")]);
    let definition = Box::new(Definition { policy: by_key(), settings, paused_until: None });
    let command = Command::Define { group: group(), definition, start: Offset(0), now: node.clock.wall() };
    crate::queue::partition::configure(&node.broker.core, &first_shard(&node.broker), command).await.unwrap();
    assert!(describe(&node.broker).await.warnings[0].message.contains("orders/1"));
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_applies_the_filter() {
    let mut cluster = Cluster::start(3, |_| ()).await;
    let leader = fill(&cluster, &["b", "a", "b"].map(keyed)).await;
    let other = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    assert_eq!(offsets(&take(cluster.broker(other), 1).await), [0]);
    set(cluster.broker(other), only("a")).await;
    cluster.restart(leader, LevelRange::SUPPORTED).await;
    assert_eq!(offsets(&take(cluster.broker(other), 10).await), [1]);
    // The remaining job may be open or parked once its lease has expired.
    let unsettled = |queue: &flotilla_machine::queue::Queue| {
        (queue.start(), queue.open(Offset(3)) + queue.parking().totals().jobs())
    };
    let shard = first_shard(cluster.broker(other));
    until("skipped records", async || read_queue(&shard, &group(), unsettled) == Some((Offset(1), 1))).await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_is_idle_only_after_a_complete_scan() {
    let node = node_with(&[]).await;
    configure(&node.broker, by_key()).await;
    set(&node.broker, only("a")).await;
    let mut excluded = keyed("b");
    record::add_bytes(&mut excluded, 4, &vec![0; 300 << 10]);
    // More than one request scans.
    for _ in 0..40 {
        append(&node, std::slice::from_ref(&excluded)).await;
    }
    append(&node, &[keyed("a"), keyed("a")]).await;
    let options = StreamOptions { report_idle: true, ..StreamOptions::default() };
    let stream = node.broker.receive(&context(), Open { options, ..open("one", Vec::new()) }).await.unwrap();
    let room = Room { records: 10, bytes: usize::MAX };
    for offset in [40, 41] {
        let Ok(Event::Records(records)) = stream.next(room).await else { panic!("expected record {offset}") };
        assert_eq!(offsets(&records), [offset]);
        assert_eq!(stream.next(room).await, Ok(Event::Idle(true)));
        assert_eq!(settle(&node.broker, says(&records[0], Outcome::Acknowledge)).await, None);
        stream.reset_idle();
    }
    assert_eq!(stream.next(room).await, Ok(Event::Idle(true)));
    append(&node, &[keyed("b")]).await;
    assert!(tokio::time::timeout(Duration::from_secs(5), stream.next(room)).await.is_err(), "it stays idle");
}
