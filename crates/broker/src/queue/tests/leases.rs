//! Records that workers have, lose, keep and give back.

use super::*;
use crate::queue::state::reads::Found;
use crate::queue::table::Admission;
use flotilla_types::Clock;
use futures::FutureExt;

#[tokio::test(start_paused = true)]
async fn a_record_goes_to_one_worker_and_is_settled_once() {
    let node = node_with(&["a", "b", "c"]).await;
    let (first, second) = (take(&node.broker, 2).await, take(&node.broker, 10).await);
    assert_eq!((offsets(&first), offsets(&second)), (vec![0, 1], vec![2]));
    assert_eq!((first[0].delivery_count, first[0].acquire_count), (1, 1));
    assert_eq!(take_now(&node.broker).await, [0_u64; 0]);

    let stats = node.broker.queue_stats(&context(), &group(), Some(&topic())).await.unwrap();
    let summary = stats[0].summary.clone().unwrap();
    assert_eq!((summary.depth.acquired, summary.depth.available, summary.start.get()), (3, 0, 0));
    assert!(summary.is_there && summary.depth.oldest_age.is_some());

    for delivery in first.iter().chain(&second) {
        assert_eq!(settle(&node.broker, says(delivery, Outcome::Acknowledge)).await, None);
        let again = settle(&node.broker, says(delivery, Outcome::Acknowledge)).await;
        assert_eq!(again, None, "repeating an acknowledgement succeeds");
        let other = settle(&node.broker, says(delivery, Outcome::Retry)).await;
        assert_eq!(other, Some(Reason::InvalidRecordState));
    }
    let stats = node.broker.queue_stats(&context(), &group(), None).await.unwrap();
    let summary = stats[0].summary.clone().unwrap();
    assert_eq!((summary.depth, summary.start.get()), (Depth::default(), 3));
}

#[tokio::test(start_paused = true)]
async fn a_record_that_is_settled_while_the_leader_looks_at_it_goes_to_nobody() {
    let node = node_with(&["a"]).await;
    let held = take(&node.broker, 1).await.remove(0);
    let shard = node.broker.routes().topics[&topic()].partitions[0].shard;
    let queue = node.broker.queues.serve(shard, &group()).await.unwrap();
    assert_eq!(settle(&node.broker, says(&held, Outcome::Acknowledge)).await, None);
    let as_read_before = Found { offset: held.offset, ..Found::default() };
    queue.lock().learn(vec![as_read_before], &Vec::new(), Admission::Always, None).unwrap();
    assert_eq!(take_now(&node.broker).await, [0_u64; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_record_that_the_leader_has_lost_sight_of_is_found_again() {
    let node = node_with(&["a"]).await;
    let first = take(&node.broker, 1).await.remove(0);
    let shard = node.broker.routes().topics[&topic()].partitions[0].shard;
    let queue = node.broker.queues.serve(shard, &group()).await.unwrap();
    queue.table().settled(first.offset, 0);
    let found = take(&node.broker, 1).await.remove(0);
    assert_eq!((found.offset, found.delivery_count), (first.offset, 1));
    assert_ne!(found.id, first.id, "two workers never have it under one name");
}

/// Retention removes the records below an offset.
async fn trim(node: &Node, log_start: Offset) {
    let shard = node.broker.routes().topics[&topic()].partitions[0].shard;
    let queue = node.broker.queues.serve(shard, &group()).await.unwrap();
    let trim = Entry::Trim { log_start, now: 0 };
    queue.shard.propose(trim, bytes::Bytes::new()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn records_that_retention_has_removed_go_to_no_worker() {
    let node = node_with(&["a", "b", "c"]).await;
    let held = take(&node.broker, 1).await.remove(0);
    trim(&node, Offset(2)).await;
    assert_eq!(offsets(&take(&node.broker, 10).await), [2]);
    let late = settle(&node.broker, says(&held, Outcome::Acknowledge)).await;
    assert_eq!(late, Some(Reason::InvalidRecordState), "there is nothing left to settle");
}

#[tokio::test(start_paused = true)]
async fn a_waiting_worker_gets_a_new_record() {
    let node = node_with(&[]).await;
    let (taken, appended) =
        tokio::join!(take(&node.broker, 10), node.produce(batch(&topic(), &["a", "b"], None)));
    assert_eq!(appended.unwrap().base_offset, Offset(0));
    assert_eq!(offsets(&taken), [0, 1]);
    assert_eq!(node.broker.metrics().queue_waiting.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_lease_that_ends_is_a_failed_attempt_and_its_worker_comes_too_late() {
    let node = node_with(&["a"]).await;
    let short = Pull { lease: Some(Duration::from_secs(1)), ..pull(1) };
    let late = node.broker.pull(&context(), short).await.unwrap().remove(0);
    let next = take(&node.broker, 1).await.remove(0);
    assert!(node.clock.wall() >= late.lease_expires);
    assert_eq!((next.offset, next.delivery_count, next.acquire_count), (late.offset, 2, 2));
    for outcome in [Outcome::Acknowledge, Outcome::Extend, Outcome::Retry, Outcome::Reject, Outcome::Release]
    {
        assert_eq!(settle(&node.broker, says(&late, outcome)).await, Some(Reason::LeaseExpired));
    }
    assert_eq!(settle(&node.broker, says(&next, Outcome::Acknowledge)).await, None);
    assert_eq!(node.broker.metrics().queue_leases_expired.get(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_worker_holds_a_record_for_longer_than_its_lease() {
    let node = node_with(&["a"]).await;
    let short = Pull { lease: Some(Duration::from_secs(1)), ..pull(1) };
    let held = node.broker.pull(&context(), short).await.unwrap().remove(0);
    let longer = Settlement { delay: Some(Duration::from_secs(60)), ..says(&held, Outcome::Extend) };
    assert_eq!(settle(&node.broker, longer).await, None);
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!(take_now(&node.broker).await, [0_u64; 0]);
    assert_eq!(settle(&node.broker, says(&held, Outcome::Acknowledge)).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_released_record_has_not_failed_and_a_retried_one_waits() {
    let node = node_with(&["a"]).await;
    let backoff = Backoff { initial_ms: 10_000, max_ms: 15_000, multiplier: 2.0, jitter: 0.0 };
    configure(&node.broker, Policy { backoff, ..Policy::default() }).await;
    let first = take(&node.broker, 1).await.remove(0);
    assert_eq!(settle(&node.broker, says(&first, Outcome::Release)).await, None);
    let second = take(&node.broker, 1).await.remove(0);
    assert_eq!((second.delivery_count, second.acquire_count), (1, 2));

    let mut held = second;
    // As the policy says, then as the worker says.
    for (delay, least) in [(None, 10_000), (None, 15_000), (Some(Duration::from_secs(20)), 20_000)] {
        let failed_at = node.clock.wall();
        let retry = Settlement { delay, ..says(&held, Outcome::Retry) };
        assert_eq!(settle(&node.broker, retry).await, None);
        let next = take(&node.broker, 1).await.remove(0);
        assert!(node.clock.wall() - failed_at >= least, "handed out before {least} ms were over");
        assert_eq!(next.delivery_count, held.delivery_count + 1);
        held = next;
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_does_not_wait_for_records_that_retention_has_removed() {
    let node = node_with(&["a", "b", "c", "d", "e", "f"]).await;
    // The leader has looked at all of them.
    take(&node.broker, 1).await;
    trim(&node, Offset(5)).await;
    let stream = node.broker.receive(&context(), open("a", Vec::new())).await.unwrap();
    let begun = node.clock.monotonic();
    let one = Room { records: 1, bytes: 1 << 20 };
    let Event::Records(records) = stream.next(one).await.unwrap() else { panic!("nothing is lost yet") };
    assert_eq!(offsets(&records), [5]);
    assert!(node.clock.monotonic().since(begun) < Duration::from_secs(1));
}

/// Two records for a worker that may have no more.
const TWO: Room = Room { records: 2, bytes: 1 << 20 };

async fn first_two(stream: &Receiver) -> Vec<Delivery> {
    let Event::Records(held) = stream.next(TWO).await.unwrap() else { panic!("nothing is lost yet") };
    assert_eq!(offsets(&held), [0, 1]);
    held
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_opens_its_stream_again_keeps_what_it_names_and_frees_the_rest() {
    let node = node_with(&["a", "b", "c"]).await;
    let stream = node.broker.receive(&context(), open("a", Vec::new())).await.unwrap();
    let held = first_two(&stream).await;
    drop(stream);

    let unknown = bytes::Bytes::from_static(b"no id");
    let named = vec![held[0].id.clone(), unknown.clone()];
    let stream = node.broker.receive(&context(), open("a", named)).await.unwrap();
    assert_eq!(stream.next(TWO).await.unwrap(), Event::Lost(vec![unknown]));
    let free = take(&node.broker, 10).await;
    let counts: Vec<_> = free.iter().map(|one| (one.delivery_count, one.acquire_count)).collect();
    assert_eq!((offsets(&free), counts), (vec![1, 2], vec![(1, 2), (1, 1)]), "no attempt has failed");
    assert_eq!(settle(&node.broker, says(&held[0], Outcome::Acknowledge)).await, None);
    assert_eq!(settle(&node.broker, says(&held[1], Outcome::Acknowledge)).await, Some(Reason::LeaseExpired));
}

#[tokio::test(start_paused = true)]
async fn leases_outlive_their_stream_and_their_end_is_told_to_the_next_one() {
    let node = node_with(&["a", "b"]).await;
    let stream = node.broker.receive(&context(), open("a", Vec::new())).await.unwrap();
    let held = first_two(&stream).await;
    drop(stream);
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert_eq!(take_now(&node.broker).await, [0_u64; 0], "both are still its own");

    let ids: Vec<_> = held.iter().map(|delivery| delivery.id.clone()).collect();
    let stream = node.broker.receive(&context(), open("a", ids.clone())).await.unwrap();
    let nothing = Room { records: 0, bytes: 0 };
    let lost = tokio::time::timeout(SOON, stream.next(nothing)).await.expect("word of its loss").unwrap();
    assert_eq!(lost, Event::Lost(ids));
    let again = take(&node.broker, 10).await;
    assert_eq!((offsets(&again), again[0].delivery_count), (vec![0, 1], 2));
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_stops_reading_its_stream_holds_up_no_other() {
    let node = node_with(&["a", "b"]).await;
    let stream = node.broker.receive(&context(), open("a", Vec::new())).await.unwrap();
    let mut next = Box::pin(stream.next(Room { records: 1, bytes: 1 << 20 }));
    // From here on nobody asks for what it was about to get.
    assert!((&mut next).now_or_never().is_none());
    let is_on_its_way = async || {
        let stats = node.broker.queue_stats(&context(), &group(), None).await.unwrap();
        let acquired = stats.first()?.summary.as_ref().ok()?.depth.acquired;
        (acquired == 1).then_some(())
    };
    until("a record on its way", is_on_its_way).await;
    assert_eq!(offsets(&take(&node.broker, 10).await), [1]);
    drop(next);
    let back = take(&node.broker, 10).await;
    assert_eq!((offsets(&back), back[0].delivery_count), (vec![0], 1), "it never had the record");
}

#[tokio::test(start_paused = true)]
async fn of_two_streams_of_a_worker_the_later_one_counts() {
    let node = node_with(&["a", "b"]).await;
    let first = node.broker.receive(&context(), open("a", Vec::new())).await.unwrap();
    let second = node.broker.receive(&context(), open("a", Vec::new())).await.unwrap();
    assert_eq!(first.next(TWO).await.unwrap_err().describe().reason, Reason::FencedMemberEpoch);
    drop(first);
    first_two(&second).await;
}
