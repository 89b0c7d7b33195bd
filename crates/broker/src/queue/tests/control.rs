//! An operator pauses, moves and explains a queue group with the requests of consumer groups.

use super::backlogs::Step::{self, Delayed, Expiring, FillDisk, Keyed, Lease, Pause, Plain};
use super::backlogs::{HOUR_MS, add_partition_with, apply, by_key, first_shard, node_after, pause, summary};
use super::leaders::{leader_and_others, start};
use super::*;
use crate::core::ForcedTrim;
use crate::groups::{ListGroups, Seek, SeekTo, Seeked, cause};
use crate::testing::offset_commit;
use flotilla_types::Clock;

const ROOM: Room = Room { records: 10, bytes: 1 << 20 };
const NONE: [u64; 0] = [];

fn named(name: &str) -> GroupId {
    GroupId::new(name).unwrap()
}

pub(super) fn at(offset: i64) -> SeekTo {
    SeekTo::Offsets(vec![offset_commit("orders", 0, offset)])
}

pub(super) fn seek_request(group: GroupId, to: SeekTo, validate_only: bool) -> Seek {
    Seek { group, partitions: Vec::new(), to, validate_only }
}

/// Sends a seek as soon as the coordinators have leaders.
pub(super) async fn seek(broker: &Broker, request: Seek) -> Seeked {
    until("a seek", async || broker.seek_group(&context(), request.clone()).await.ok()).await
}

pub(super) async fn move_to(node: &Node, to: SeekTo) {
    assert_eq!(seek(&node.broker, seek_request(group(), to, false)).await.errors, []);
}

#[tokio::test(start_paused = true)]
async fn a_pause_stops_deliveries_but_not_settlements_until_it_ends() {
    for is_resumed in [false, true] {
        let node = node_after(Policy::default(), &[Plain(2)]).await;
        let held = take(&node.broker, 1).await.remove(0);
        let stream = node.broker.receive(&context(), open("a", Vec::new())).await.unwrap();
        let end = node.clock.wall() + 60_000;
        assert_eq!(pause(&node.broker, Some(end)).await.paused_until(), Some(end));
        let page = node.broker.list_queue_groups(&context(), ListGroups::default()).await.unwrap();
        assert_eq!(page.groups[0].paused_until, Some(end));

        assert_eq!(take_now(&node.broker).await, NONE);
        assert!(tokio::time::timeout(Duration::from_secs(10), stream.next(ROOM)).await.is_err());
        assert_eq!(settle(&node.broker, says(&held, Outcome::Acknowledge)).await, None);
        if is_resumed {
            assert_eq!(pause(&node.broker, None).await.paused_until(), None);
        }
        let event = tokio::time::timeout(SOON, stream.next(ROOM)).await.unwrap().unwrap();
        let Event::Records(records) = event else { panic!("expected records: {event:?}") };
        assert_eq!((offsets(&records), node.clock.wall() < end), (vec![1], is_resumed));
        assert_eq!(summary(&node.broker).await.paused_until, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_pause_covers_partitions_and_topics_that_are_added_later() {
    let node = node_after(Policy::default(), &[Pause]).await;
    add_partition_with(&node, Vec::new()).await;
    assert_eq!(take_now(&node.broker).await, NONE);
    let mut topics = vec![topic()];
    for (name, is_configured) in [("payments", true), ("refunds", false)] {
        let added = node.topic(name, 1, TopicSettings::default()).await;
        node.produce(batch(&added, &["a"], None)).await.unwrap();
        topics.push(added.clone());
        if is_configured {
            let update = UpdateQueue {
                group: group(),
                topics: vec![added],
                changes: Vec::new(),
                policy: Policy::default(),
            };
            node.broker.update_queue_group(&context(), update).await.unwrap();
        }
    }
    for (is_resumed, expected) in [(false, 0), (true, 1)] {
        if is_resumed {
            pause(&node.broker, None).await;
        }
        for name in &topics {
            let request = Pull { topic: name.clone(), max_wait: Duration::from_secs(1), ..pull(10) };
            assert_eq!(node.broker.pull(&context(), request).await.unwrap().len(), expected, "{name}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_pause_and_a_seek_outlast_their_leader() {
    let mut cluster = start(&["a", "b", "c"]).await;
    let (leader, others) = leader_and_others(&cluster);
    for delivery in take(&others[0], 3).await {
        assert_eq!(settle(&others[0], says(&delivery, Outcome::Acknowledge)).await, None);
    }
    let end = cluster.clock(leader).wall() + HOUR_MS;
    pause(&others[0], Some(end)).await;
    assert_eq!(seek(&others[1], seek_request(group(), at(1), false)).await.errors, []);
    cluster.kill(leader);
    let found = summary(&others[0]).await;
    assert_eq!((found.paused_until, found.start, found.depth.available), (Some(end), Offset(1), 2));
    let request = || Pull { max_wait: Duration::from_secs(5), ..pull(10) };
    let pulled = until("a response", async || others[0].pull(&context(), request()).await.ok()).await;
    assert_eq!(offsets(&pulled), NONE);
    pause(&others[1], None).await;
    assert_eq!(offsets(&take(&others[0], 10).await), [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn every_target_of_a_seek_moves_a_queue_group() {
    // The target, its offset, and the records that are delivered afterwards. `Time` is between records 3 and 4.
    let cases = [
        (SeekTo::Earliest, 0, vec![0, 1, 2, 3, 4, 5, 6, 7]),
        (SeekTo::Latest, 8, vec![]),
        (SeekTo::Time(0), 4, vec![4, 5, 6, 7]),
        (SeekTo::ShiftBy(1), 4, vec![4, 6, 7]),
        (SeekTo::ShiftBy(99), 8, vec![]),
        (SeekTo::ShiftBy(-2), 1, vec![1, 2, 3, 4, 5, 6, 7]),
        (at(3), 3, vec![3, 4, 5, 6, 7]),
        (at(7), 7, vec![7]),
        (SeekTo::LikeGroup(named("new-queue")), 0, vec![0, 1, 2, 3, 4, 5, 6, 7]),
        (SeekTo::LikeGroup(named("consumers")), 6, vec![6, 7]),
    ];
    for (to, offset, expected) in cases {
        let node = node_after(Policy::default(), &[Plain(4)]).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let to = if matches!(to, SeekTo::Time(_)) { SeekTo::Time(node.clock.wall()) } else { to };
        apply(&node, Plain(4)).await;
        for delivery in take(&node.broker, 8).await {
            let is_done = [0, 1, 2, 5].contains(&delivery.offset.get());
            let outcome = if is_done { Outcome::Acknowledge } else { Outcome::Release };
            assert_eq!(settle(&node.broker, says(&delivery, outcome)).await, None);
        }
        let update = UpdateQueue {
            group: named("new-queue"),
            topics: vec![topic()],
            changes: Vec::new(),
            policy: Policy::default(),
        };
        node.broker.update_queue_group(&context(), update).await.unwrap();
        seek(&node.broker, seek_request(named("consumers"), at(6), false)).await;

        let planned = seek(&node.broker, seek_request(group(), to.clone(), true)).await;
        assert_eq!((planned.moves[0].from, planned.moves[0].to), (Some(3), offset), "{to:?}");
        assert_eq!(summary(&node.broker).await.depth.total(), 4, "a dry run changes nothing");
        assert_eq!(seek(&node.broker, seek_request(group(), to.clone(), false)).await, planned, "{to:?}");
        let found = summary(&node.broker).await;
        assert_eq!((found.depth.available, found.dropped), (expected.len() as u64, 0), "{to:?}");
        assert_eq!(take_now(&node.broker).await, expected, "{to:?}");

        let copied =
            seek(&node.broker, seek_request(named("consumers"), SeekTo::LikeGroup(group()), false)).await;
        assert_eq!(copied.moves[0].to, offset, "a consumer group can follow the queue group");
    }
}

#[tokio::test(start_paused = true)]
async fn a_seek_revokes_leases_and_keeps_the_order_of_a_key() {
    let node = node_after(by_key(), &[Keyed(3)]).await;
    let stream = node.broker.receive(&context(), open("a", Vec::new())).await.unwrap();
    let Event::Records(skipped) = stream.next(ROOM).await.unwrap() else { panic!("expected records") };
    move_to(&node, SeekTo::ShiftBy(1)).await;
    assert_eq!(stream.next(ROOM).await.unwrap(), Event::Lost(vec![skipped[0].id.clone()]));
    let Event::Records(held) = stream.next(ROOM).await.unwrap() else { panic!("expected records") };
    assert_eq!(offsets(&held), [1]);

    move_to(&node, SeekTo::Earliest).await;
    assert!(stream.next(ROOM).await.is_err(), "the worker must reopen its stream");
    let stream = node.broker.receive(&context(), open("a", vec![held[0].id.clone()])).await.unwrap();
    assert_eq!(stream.next(ROOM).await.unwrap(), Event::Lost(vec![held[0].id.clone()]));
    for (offset, stale) in [(0, &skipped[0]), (1, &held[0])] {
        let next = take(&node.broker, 10).await;
        assert_eq!(offsets(&next), [offset]);
        assert_eq!(settle(&node.broker, says(stale, Outcome::Acknowledge)).await, Some(Reason::LeaseExpired));
        assert_eq!(settle(&node.broker, says(&next[0], Outcome::Acknowledge)).await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_seek_keeps_a_pending_dead_letter_and_moves_the_hold_on_retention() {
    let node = node_after(Policy::default(), &[Plain(4), FillDisk]).await;
    let taken = take(&node.broker, 2).await;
    assert_eq!(settle(&node.broker, says(&taken[1], Outcome::Reject)).await, None);
    move_to(&node, SeekTo::Latest).await;
    let found = summary(&node.broker).await;
    assert_eq!((found.start, found.depth.total(), found.depth.archiving), (Offset(1), 1, 1));

    let shard = first_shard(&node.broker);
    let trims = || node.broker.queues.propose_trim(&shard, Offset(4), ForcedTrim::default(), 0);
    move_to(&node, SeekTo::Earliest).await;
    assert!(!trims(), "the reopened records are retained");
    assert_eq!(take_now(&node.broker).await, [0, 2, 3]);
    let usage = flotilla_store::DiskUsage { total: 100 << 30, free: 90 << 30, used: 0, reserved: 0 };
    node.broker.core.disk.observe(usage);
    assert_eq!(until_letters(&node.broker, 1).await[0].offset, Offset(1));
    move_to(&node, SeekTo::Latest).await;
    assert!(trims());
}

#[tokio::test(start_paused = true)]
async fn a_seek_does_not_add_a_topic_to_the_group() {
    let node = node_after(Policy::default(), &[]).await;
    node.topic("payments", 1, TopicSettings::default()).await;
    let partitions = vec![("payments".to_owned(), 0)];
    let seeked =
        seek(&node.broker, Seek { partitions, ..seek_request(group(), SeekTo::Latest, false) }).await;
    assert_eq!(seeked.moves, []);
    assert!(
        seeked.errors[0].failure.message.contains("`flotilla queue update payments -g workers`"),
        "{seeked:?}"
    );
}

async fn causes(node: &Node) -> Vec<String> {
    let findings =
        until("findings", async || node.broker.explain_group(&context(), group()).await.ok()).await;
    for finding in findings.iter().filter(|finding| finding.cause == cause::OPEN_TRANSACTION) {
        assert!(finding.detail.starts_with("transaction open is") && finding.since.is_some(), "{finding:?}");
    }
    findings.into_iter().map(|finding| finding.cause).collect()
}

#[tokio::test(start_paused = true)]
async fn explain_reports_each_reason_why_records_are_not_delivered() {
    let (plain, one_at_a_time) = (Policy::default, Policy { max_in_flight: 1, ..Policy::default() });
    for (policy, steps, expected) in [
        (plain(), vec![Plain(2), Lease], vec![]),
        (plain(), vec![Plain(1)], vec![cause::NO_MEMBERS]),
        (plain(), vec![Plain(2), Lease, Pause], vec![cause::PAUSED]),
        (one_at_a_time, vec![Plain(2), Lease], vec![cause::MAX_IN_FLIGHT]),
        (by_key(), vec![Keyed(2), Lease], vec![cause::KEY_BLOCKED]),
        (plain(), vec![Delayed(1, HOUR_MS)], vec![cause::NO_MEMBERS, cause::DELAYED]),
        (plain(), vec![Step::Open(1)], vec![cause::NO_MEMBERS, cause::OPEN_TRANSACTION]),
        (plain(), vec![Expiring(1, -1), FillDisk], vec![cause::NO_MEMBERS, cause::ARCHIVING]),
    ] {
        assert_eq!(causes(&node_after(policy, &steps).await).await, expected, "{steps:?}");
    }

    let node = node_after(Policy::default(), &[Plain(1)]).await;
    let _stream = node.broker.receive(&context(), open("a", Vec::new())).await.unwrap();
    assert_eq!(causes(&node).await, [cause::NO_CREDIT]);
    add_partition_with(&node, Vec::new()).await;
    assert_eq!(causes(&node).await, [cause::NO_CREDIT, cause::NOT_SUBSCRIBED]);
}
