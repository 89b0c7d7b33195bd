//! `Subscribe` delivers each record at least once, and commits only what is acknowledged.

use super::*;
use crate::groups::{FetchOffsets, Heartbeat, Seek, SeekTo, Subscription};
use crate::testing::group_heartbeat;
use futures::StreamExt;
use futures::channel::mpsc;
use std::collections::VecDeque;

/// Long enough for a rebalance or an election.
const QUIET: Duration = Duration::from_secs(20);

struct Caller {
    acks: mpsc::UnboundedSender<Result<Vec<u64>, Failure>>,
    updates: Subscribed,
    partitions: Vec<u32>,
}

pub(super) fn request() -> Subscribe {
    Subscribe {
        group: group(),
        topics: vec![orders()],
        member: None,
        client_id: "test".to_owned(),
        start_at_end: false,
        filter: None,
        max_unacknowledged: 0,
        ack_timeout: None,
        limits: ReadLimits::default(),
    }
}

async fn subscribe(broker: &Arc<Broker>, request: Subscribe) -> Result<Caller, Failure> {
    let (acks, stream) = mpsc::unbounded();
    let updates = Arc::clone(broker).subscribe(&context(), request, stream.boxed()).await;
    Ok(Caller { acks, updates: updates.map_err(|error| error.describe())?, partitions: Vec::new() })
}

impl Caller {
    /// The IDs and the numbers of the records that arrive until the stream is quiet.
    async fn drain(&mut self) -> Result<(Vec<u64>, Vec<u32>), Failure> {
        let mut records = Vec::new();
        while let Ok(Some(update)) = tokio::time::timeout(QUIET, self.updates.recv()).await {
            let update = update?;
            if let Some(assignment) = update.assignment {
                self.partitions = assignment.iter().map(|(_, partition)| partition.get()).collect();
            }
            records.extend(update.records.iter().map(|(id, _, record)| (*id, number(record))));
        }
        Ok(records.into_iter().unzip())
    }

    fn ack(&self, ids: &[u64]) {
        self.acks.unbounded_send(Ok(ids.to_vec())).unwrap();
    }
}

async fn committed(broker: &Broker) -> Vec<i64> {
    let fetch =
        FetchOffsets { group: group(), partitions: Vec::new(), member_epoch: None, require_stable: false };
    let fetched = broker.fetch_offsets(&context(), fetch).await.unwrap();
    fetched.offsets.iter().map(|commit| commit.offset).collect()
}

#[tokio::test(start_paused = true)]
async fn delivery_is_bounded_and_the_commit_stops_at_the_first_gap() {
    let cluster = start(1).await;
    let (_, broker) = leader_and_other(&cluster);
    send_numbers(&broker, 0..10, 1).await;
    let mut caller = subscribe(&broker, Subscribe { max_unacknowledged: 4, ..request() }).await.unwrap();
    let (ids, numbers) = caller.drain().await.unwrap();
    assert_eq!((numbers, &caller.partitions[..]), (vec![0, 1, 2, 3], &[0][..]));
    caller.ack(&[ids[0], ids[2], ids[3], ids[3]]);
    assert_eq!(caller.drain().await.unwrap().1, [4, 5, 6]);
    assert_eq!(committed(&broker).await, [1]);
    caller.ack(&[ids[1]]);
    assert_eq!(caller.drain().await.unwrap().1, [7]);
    assert_eq!(committed(&broker).await, [4]);
}

#[tokio::test(start_paused = true)]
async fn the_next_member_continues_after_the_last_acknowledgement() {
    let cluster = start(1).await;
    send_numbers(cluster.broker(NodeId(1)), 0..6, 1).await;
    for (first, broker) in (0..).step_by(2).zip(cluster.brokers()) {
        let mut caller = subscribe(broker, request()).await.unwrap();
        let (ids, numbers) = caller.drain().await.unwrap();
        assert_eq!(numbers, (first..6).collect::<Vec<_>>());
        caller.ack(&ids[..2]);
        if first == 0 {
            // The end of the stream confirms the commit.
            caller.acks.close_channel();
            assert!(caller.updates.recv().await.is_none());
            assert_eq!(committed(broker).await, [2]);
        }
    }
    cluster
        .until("the members end", |cluster| cluster.brokers().all(|of| of.metrics().subscriptions.get() == 0))
        .await;
    assert_eq!(committed(cluster.broker(NodeId(1))).await, [6]);
}

#[tokio::test(start_paused = true)]
async fn a_partition_moves_only_after_its_records_are_acknowledged() {
    let cluster = start(2).await;
    let (one, two) = (cluster.broker(NodeId(1)), cluster.broker(NodeId(2)));
    send_numbers(one, 0..4, 2).await;
    let mut first = subscribe(one, request()).await.unwrap();
    let (ids, _) = first.drain().await.unwrap();
    let mut second = subscribe(two, request()).await.unwrap();
    assert_eq!((second.drain().await.unwrap().1, second.partitions.len()), (vec![], 0));
    first.ack(&ids);
    send_numbers(one, 4..6, 2).await;
    for caller in [&mut first, &mut second] {
        let (_, numbers) = caller.drain().await.unwrap();
        assert_eq!(caller.partitions.len(), 1);
        assert_eq!(numbers, [4 + caller.partitions[0]]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_is_shared_with_the_members_of_a_library() {
    let cluster = start(2).await;
    let broker = cluster.broker(NodeId(1));
    let mut caller = subscribe(broker, request()).await.unwrap();
    caller.drain().await.unwrap();
    let subscription = Some(Subscription { topics: vec![orders()], ..Subscription::default() });
    let mut epoch = 0;
    let entries = until("an assignment", async || {
        let heartbeat =
            Heartbeat { subscription: subscription.clone(), ..group_heartbeat(group(), "library", epoch) };
        let response = broker.heartbeat(&context(), heartbeat).await.unwrap();
        epoch = response.member_epoch;
        response.assignment.map(|assignment| assignment.entries).filter(|entries| !entries.is_empty())
    })
    .await;
    let assignment = caller.updates.recv().await.unwrap().unwrap().assignment.unwrap();
    assert_eq!(
        (entries.len(), assignment),
        (1, vec![(orders(), PartitionId(1 - entries[0].partition.get()))])
    );
}

#[tokio::test(start_paused = true)]
async fn a_subscription_survives_the_loss_of_the_leader_or_the_coordinator() {
    for is_coordinator in [false, true] {
        let mut cluster = start(1).await;
        let dead =
            if is_coordinator { cluster.coordinator(&group()).await } else { leader_and_other(&cluster).0 };
        let broker = Arc::clone(cluster.brokers().find(|broker| broker.node() != dead).unwrap());
        send_numbers(&broker, 0..2, 1).await;
        let mut caller = subscribe(&broker, request()).await.unwrap();
        let (ids, _) = caller.drain().await.unwrap();
        cluster.kill(dead);
        caller.ack(&ids);
        send_numbers(&broker, 2..4, 1).await;
        assert_eq!(caller.drain().await.unwrap().1, [2, 3]);
        assert_eq!(committed(&broker).await, [2]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_seek_is_not_undone_by_an_earlier_delivery() {
    let cluster = start(1).await;
    let broker = cluster.broker(NodeId(1));
    send_numbers(broker, 0..3, 1).await;
    let mut caller = subscribe(broker, request()).await.unwrap();
    let (ids, _) = caller.drain().await.unwrap();
    caller.ack(&ids[..2]);
    caller.drain().await.unwrap();
    let seek = Seek { group: group(), partitions: Vec::new(), to: SeekTo::Earliest, validate_only: false };
    broker.seek_group(&context(), seek).await.unwrap();
    caller.ack(&ids[2..]);
    assert_eq!(caller.drain().await.unwrap().1, [0, 1, 2]);
    assert_eq!(committed(broker).await, [0]);
}

#[tokio::test(start_paused = true)]
async fn a_new_group_starts_at_the_end_on_request_and_deleted_records_are_reported() {
    let cluster = start(1).await;
    let broker = cluster.broker(NodeId(1));
    send_numbers(broker, 0..2, 1).await;
    let mut caller = subscribe(broker, Subscribe { start_at_end: true, ..request() }).await.unwrap();
    assert!(caller.drain().await.unwrap().1.is_empty());
    caller.acks.close_channel();
    assert!(caller.updates.recv().await.is_none());
    send_numbers(broker, 2..5, 1).await;
    trim(broker, 4).await;
    let mut caller = subscribe(broker, request()).await.unwrap();
    assert_fails(caller.drain().await, Reason::OffsetOutOfRange, "offsets 2 to 3 were deleted");
    let limits = ReadLimits { skip_deleted: true, max_bytes: 0 };
    assert_eq!(
        subscribe(broker, Subscribe { limits, ..request() }).await.unwrap().drain().await.unwrap().1,
        [4]
    );
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_misbehaves_loses_its_stream_and_no_record() {
    let cluster = start(1).await;
    let broker = cluster.broker(NodeId(1));
    send_numbers(broker, 0..2, 1).await;
    let ack_timeout = Some(Duration::from_secs(5));
    let mut caller = subscribe(broker, Subscribe { ack_timeout, ..request() }).await.unwrap();
    assert_fails(caller.drain().await, Reason::RequestTimedOut, "offset 0 is not acknowledged");
    let mut caller = subscribe(broker, request()).await.unwrap();
    assert_eq!(caller.drain().await.unwrap().1, [0, 1]);
    caller.ack(&[99]);
    assert_fails(caller.drain().await, Reason::InvalidArgument, "contains 99");
    for (request, reason, text) in [
        (Subscribe { topics: Vec::new(), ..request() }, Reason::InvalidArgument, "has 0 topics"),
        (Subscribe { topics: vec![TopicName::new("typo").unwrap()], ..request() }, Reason::NotFound, "typo"),
        (Subscribe { max_unacknowledged: 10_001, ..request() }, Reason::InvalidArgument, "at most 10000"),
        (Subscribe { ack_timeout: Some(Duration::ZERO), ..request() }, Reason::InvalidArgument, "1s to 12h"),
    ] {
        assert_fails(subscribe(broker, request).await, reason, text);
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_stream_fences_its_predecessor_and_ignores_its_ids() {
    let cluster = start(1).await;
    let (one, two) = (cluster.broker(NodeId(1)), cluster.broker(NodeId(2)));
    let named = || Subscribe { member: flotilla_types::MemberId::new("m").ok(), ..request() };
    send_numbers(one, 0..10, 1).await;
    let mut old = subscribe(one, named()).await.unwrap();
    let (ids, _) = old.drain().await.unwrap();
    old.ack(&ids[..5]);
    old.drain().await.unwrap();
    let mut new = subscribe(two, named()).await.unwrap();
    let fenced = old.drain().await.unwrap_err();
    assert_eq!((fenced.reason, fenced.action), (Reason::FencedMemberEpoch, Action::Fail), "{fenced}");
    send_numbers(one, 10..20, 1).await;
    let (own, numbers) = new.drain().await.unwrap();
    assert_eq!(numbers, (5..20).collect::<Vec<_>>());
    new.ack(&[&own[..5], &ids[5..]].concat());
    assert_eq!((new.drain().await.unwrap().1, committed(one).await), (vec![], vec![10]));
}

#[tokio::test(start_paused = true)]
async fn missing_acknowledgements_are_explained_and_their_records_delivered_again() {
    let cluster = start(1).await;
    let broker = cluster.broker(NodeId(1));
    let mut caller = subscribe(broker, Subscribe { ack_timeout: Some(Duration::from_secs(5)), ..request() })
        .await
        .unwrap();
    let (mut explained, mut dropped, mut repeated) = (String::new(), Vec::new(), Vec::new());
    for next in 0..40 {
        send_numbers(broker, next..next + 1, 1).await;
        tokio::time::sleep(Duration::from_millis(500)).await;
        while let Ok(update) = caller.updates.try_recv() {
            for (id, _, record) in update.unwrap().records {
                match (id, number(&record)) {
                    delivery if dropped.contains(&delivery) => repeated.push((delivery, next)),
                    delivery @ (_, 3..=5) => {
                        dropped.push(delivery);
                        continue;
                    }
                    _ => {}
                }
                caller.ack(&[id]);
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let causes = broker.explain_group(&context(), group()).await.unwrap();
        explained.extend(causes.into_iter().map(|found| found.detail));
    }
    assert_eq!(repeated.iter().map(|(delivery, _)| *delivery).collect::<Vec<_>>(), dropped);
    assert!(repeated.iter().all(|((_, number), round)| *round >= number + 9), "too early: {repeated:?}");
    assert!(explained.contains("has not acknowledged offset 3"), "{explained}");
    assert_eq!((caller.drain().await.unwrap().1, committed(broker).await), (vec![], vec![40]));
}

#[tokio::test(start_paused = true)]
async fn copies_of_a_slow_record_do_not_fail_the_stream_of_a_pool() {
    // The workers, the seconds that record 0 takes, its expected deliveries, and whether the stream survives.
    for (workers, slow, deliveries, survives) in
        [(2, 16_u32, 2, true), (3, 80, 3, true), (8, 80, 3, true), (2, 80, 2, false)]
    {
        let cluster = start(1).await;
        let broker = cluster.broker(NodeId(1));
        let ack_timeout = Some(Duration::from_secs(2));
        let mut caller = subscribe(broker, Subscribe { ack_timeout, ..request() }).await.unwrap();
        let (mut waiting, mut running) = (VecDeque::new(), Vec::<(flotilla_types::Monotonic, u64)>::new());
        let (mut copies, mut failure) = (0, None);
        for next in 0..2 * (slow + 10) {
            send_numbers(broker, next..next + 1, 1).await;
            tokio::time::sleep(Duration::from_millis(500)).await;
            while let Ok(update) = caller.updates.try_recv() {
                match update {
                    Ok(update) => waiting.extend(update.records.iter().map(|(id, _, of)| (*id, number(of)))),
                    Err(error) => failure = Some(error.reason),
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            if failure.is_some() {
                break;
            }
            let now = broker.core.clock.monotonic();
            for (_, id) in running.extract_if(.., |(end, _)| *end <= now) {
                caller.ack(&[id]);
            }
            while running.len() < workers
                && let Some((id, record)) = waiting.pop_front()
            {
                if record == 0 {
                    copies += 1;
                    running.push((now.plus(Duration::from_secs(slow.into())), id));
                } else {
                    caller.ack(&[id]);
                }
            }
        }
        let expected = (deliveries, (!survives).then_some(Reason::RequestTimedOut));
        assert_eq!((copies, failure), expected, "{workers} workers, {slow} s");
        assert_eq!(committed(broker).await.first().is_some_and(|offset| *offset > 0), survives);
    }
}

#[tokio::test(start_paused = true)]
async fn an_overdue_record_that_was_deleted_fails_the_stream() {
    for skip_deleted in [false, true] {
        let cluster = start(1).await;
        let broker = cluster.broker(NodeId(1));
        send_numbers(broker, 0..3, 1).await;
        let (limits, ack_timeout) = (ReadLimits { skip_deleted, max_bytes: 0 }, Some(QUIET * 3 / 2));
        let mut caller = subscribe(broker, Subscribe { ack_timeout, limits, ..request() }).await.unwrap();
        let (ids, _) = caller.drain().await.unwrap();
        trim(broker, 1).await;
        caller.ack(&ids[1..]);
        let reason = if skip_deleted { Reason::RequestTimedOut } else { Reason::OffsetOutOfRange };
        assert_fails(caller.drain().await, reason, "deleted");
    }
}

#[tokio::test(start_paused = true)]
async fn the_default_window_suits_sequential_batching_and_concurrent_callers() {
    // The records that the caller handles at a time, how long that takes, and the bounds on those that then wait at it.
    for (count, millis, waiting) in [(1, 100, 1..40), (500, 10, 500..1001), (200, 10_000, 200..1001)] {
        let cluster = start(1).await;
        let broker = cluster.broker(NodeId(1));
        send_numbers(broker, 0..4000, 1).await;
        let (mut caller, mut ids) = (subscribe(broker, request()).await.unwrap(), Vec::new());
        for _ in 0..if count == 1 { 100 } else { 5 } {
            let (work, mut is_done) = (Duration::from_millis(millis), false);
            while !is_done || ids.len() < count {
                match tokio::time::timeout(work, caller.updates.recv()).await {
                    Ok(update) => ids.extend(update.unwrap().unwrap().records.iter().map(|(id, ..)| *id)),
                    Err(_) => is_done = true,
                }
            }
            assert!(waiting.contains(&ids.len()), "{count} at a time: {}", ids.len());
            caller.ack(ids.drain(..count).as_slice());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn streams_and_long_polls_fail_soon_after_their_node_is_cut_off() {
    let cluster = start(1).await;
    let (_, broker) = leader_and_other(&cluster);
    let mut caller = subscribe(&broker, request()).await.unwrap();
    caller.drain().await.unwrap();
    let both = futures::future::join(caller.drain(), read(&broker, Read { max_wait: QUIET, ..after("") }));
    let (ended, ()) = tokio::join!(tokio::time::timeout(Duration::from_secs(6), both), async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        cluster.silence(broker.node());
    });
    let (subscribed, page) = ended.unwrap();
    assert_fails(subscribed, Reason::LeaderNotAvailable, "use another node");
    assert_fails(page, Reason::LeaderNotAvailable, "partition orders/0");
}

#[tokio::test(start_paused = true)]
async fn a_backlog_delays_other_partitions_by_a_few_windows() {
    let cluster = start(6).await;
    let broker = cluster.broker(NodeId(1));
    send_numbers(broker, 0..2000, 1).await;
    let mut caller = subscribe(broker, Subscribe { max_unacknowledged: 20, ..request() }).await.unwrap();
    let mut ids = caller.drain().await.unwrap().0;
    send(broker, &[1, 2, 3, 4, 5].map(|partition| record(partition, 9999))).await.unwrap();
    let mut quiet = 0;
    for _ in 0..7 {
        caller.ack(&ids);
        let numbers;
        (ids, numbers) = caller.drain().await.unwrap();
        quiet += numbers.iter().filter(|number| **number == 9999).count();
    }
    assert_eq!(quiet, 5);
}

#[tokio::test(start_paused = true)]
async fn after_a_lack_of_memory_a_large_response_waits_for_the_previous_acknowledgement() {
    use crate::memory::Stage;
    let cluster = start(1).await;
    let broker = cluster.broker(NodeId(1));
    let mut caller = subscribe(broker, request()).await.unwrap();
    let held = broker.core.memory.exceed(Stage::Response, 64 << 20);
    broker.core.memory.await_capacity(64 << 20).await.unwrap_err();
    drop(held);
    let records = [0, 1, 2, 3].map(|number| record(0, format!("{}{number}", "0".repeat(700_000))));
    send(broker, &records).await.unwrap();
    let (ids, numbers) = caller.drain().await.unwrap();
    assert_eq!(numbers, [0]);
    caller.ack(&ids);
    assert_eq!(caller.drain().await.unwrap().1, [1]);
    // A caller that collects a batch gets the rest before its first record times out.
    tokio::time::sleep(Duration::from_secs(150)).await;
    assert_eq!(caller.drain().await.unwrap().1, [2, 3]);
}
