//! What a queue consumer promises: each record is handled until it is done or a dead letter, in as many places as there
//! are, and nothing is kept by a worker that has stopped.

use crate::mock::queue::State;
use crate::mock::{Mock, PROGRESS, TOPIC};
use flotilla_client::queue::admin::{Cause, Chosen, Progress, QueuePolicy, ReplayTo};
use flotilla_client::queue::{HandlerError, LeasedRecord};
use flotilla_client::types::{Offset, PartitionId, Reason};
use flotilla_client::{Class, Client, Options, ProducerOptions, Record};
use flotilla_proto::v1::settle_request::Outcome;
use flotilla_testkit::eventually;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Barrier, Notify};

const SOON: Duration = Duration::from_millis(200);

pub async fn connect(mock: &Mock) -> Client {
    Client::connect(mock.endpoints(), Options::default()).await.unwrap()
}

/// Numbers as values, evenly over the partitions.
pub async fn fill(mock: &Mock, client: &Client, numbers: std::ops::Range<u32>) {
    let partitions = mock.cluster.partitions.lock().len() as u32;
    let producer = client.producer(ProducerOptions::default());
    for n in numbers {
        drop(producer.send_to(TOPIC, PartitionId(n % partitions), Record::new(n.to_string())).await.unwrap());
    }
    producer.close().await.unwrap();
}

pub fn number(record: &LeasedRecord) -> u32 {
    std::str::from_utf8(record.value.as_deref().unwrap()).unwrap().parse().unwrap()
}

/// The next record, which has to come.
pub async fn next(worker: &mut flotilla_client::queue::QueueConsumer) -> LeasedRecord {
    tokio::time::timeout(PROGRESS, worker.receive()).await.unwrap().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_record_is_handled_by_one_worker() {
    let mock = Mock::start(2, 3);
    let client = connect(&mock).await;
    fill(&mock, &client, 0..300).await;
    let seen = Arc::new(Mutex::new(Vec::new()));
    let stop = Arc::new(Notify::new());
    let workers = [1, 8].map(|places| {
        let mut worker = client.queue("billing").topics([TOPIC]).concurrency(places).start().unwrap();
        let (seen, stop) = (Arc::clone(&seen), Arc::clone(&stop));
        tokio::spawn(async move {
            let handler = move |record: LeasedRecord| {
                seen.lock().push(number(&record));
                async { Ok(()) }
            };
            worker.run_until(stop.notified(), handler).await.unwrap();
            worker.close().await.unwrap();
        })
    });
    eventually("300 records are done", || mock.with_queue(|q| q.with(Outcome::Ack).len()) == 300).await;
    stop.notify_waiters();
    for worker in workers {
        worker.await.unwrap();
    }
    let mut seen = seen.lock().clone();
    seen.sort_unstable();
    assert_eq!(seen, (0..300).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_fails_comes_again_and_poison_becomes_a_dead_letter_with_its_reason() {
    let mock = Mock::start(1, 1);
    mock.with_queue(|q| q.max_deliveries = 3);
    let client = connect(&mock).await;
    fill(&mock, &client, 0..8).await;
    let tries = Arc::new(Mutex::new(Vec::new()));
    let mut worker = client.queue("billing").topics([TOPIC]).start().unwrap();
    let seen = Arc::clone(&tries);
    let running = tokio::spawn(async move {
        let handler = move |record: LeasedRecord| {
            let (number, attempt) = (number(&record), record.attempt());
            seen.lock().push((number, attempt));
            async move {
                match number {
                    3 => Err(HandlerError::retry("three is odd")),
                    4 => Err(HandlerError::reject("four is not wanted")),
                    5 => panic!("five is right out"),
                    6 if attempt == 1 => Err(std::io::Error::other("not yet"))?,
                    _ => Ok(()),
                }
            }
        };
        worker.run(handler).await
    });
    eventually("three dead letters", || mock.with_queue(|q| q.dead.len()) == 3).await;
    eventually("five records are done", || mock.with_queue(|q| q.with(Outcome::Ack).len()) == 5).await;
    running.abort();
    let tries = tries.lock().clone();
    let of =
        |number| tries.iter().filter(|(n, _)| *n == number).map(|(_, attempt)| *attempt).collect::<Vec<_>>();
    assert_eq!((of(3), of(4), of(5), of(6)), (vec![1, 2, 3], vec![1], vec![1, 2, 3], vec![1, 2]));

    let admin = client.admin();
    let found = admin.dead_letters("billing", TOPIC, "", 100).await.unwrap();
    let mut told: Vec<_> =
        found.dead_letters.iter().map(|d| (d.offset.get(), d.cause, d.reason.as_str())).collect();
    told.sort_by_key(|(offset, ..)| *offset);
    assert_eq!(
        told,
        [
            (3, Cause::MaxDeliveries, "three is odd"),
            (4, Cause::Rejected, "four is not wanted"),
            (5, Cause::MaxDeliveries, "handler panicked: five is right out"),
        ]
    );
    assert_eq!(found.total_count, 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn as_many_handlers_run_as_there_are_places() {
    let mock = Mock::start(1, 2);
    let client = connect(&mock).await;
    fill(&mock, &client, 0..30).await;
    let mut worker = client.queue("billing").topics([TOPIC]).concurrency(3).start().unwrap();
    let (now, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    // No handler passes it before three are there.
    let barrier = Arc::new(Barrier::new(3));
    let seen = Arc::clone(&most);
    let running = tokio::spawn(async move {
        let handler = move |_| {
            let (now, most, barrier) = (Arc::clone(&now), Arc::clone(&seen), Arc::clone(&barrier));
            async move {
                most.fetch_max(now.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
                barrier.wait().await;
                now.fetch_sub(1, Ordering::SeqCst);
                Ok(())
            }
        };
        worker.run(handler).await
    });
    eventually("30 records are done", || mock.with_queue(|q| q.with(Outcome::Ack).len()) == 30).await;
    running.abort();
    assert_eq!(most.load(Ordering::SeqCst), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_by_hand_end_as_they_are_told_to() {
    let mock = Mock::start(1, 1);
    let client = connect(&mock).await;
    fill(&mock, &client, 0..5).await;
    let mut worker = client.queue("billing").topics([TOPIC]).concurrency(5).start().unwrap();
    let mut records = Vec::new();
    while records.len() < 5 {
        records.extend(worker.receive_up_to(5, SOON).await.unwrap());
    }
    assert_eq!(records.iter().map(number).collect::<Vec<_>>(), [0, 1, 2, 3, 4]);
    assert!(worker.receive_up_to(1, SOON).await.unwrap().is_empty(), "all places are taken");
    let hour = Duration::from_secs(3_600);
    for (place, record) in records.into_iter().enumerate() {
        match place {
            0 => record.ack().await.unwrap(),
            1 => record.retry_after(hour, "at another time").await.unwrap(),
            2 => record.reject("never").await.unwrap(),
            3 => record.release().await.unwrap(),
            _ => drop(record),
        }
    }
    // The released one comes at once and counts no attempt; the dropped one has failed.
    let mut again = [next(&mut worker).await, next(&mut worker).await];
    again.sort_by_key(number);
    assert_eq!(again.each_ref().map(|record| (number(record), record.attempt())), [(3, 1), (4, 2)]);
    let states =
        mock.with_queue(|q| q.entries.values().take(3).map(|entry| entry.state.clone()).collect::<Vec<_>>());
    assert_eq!(states, [State::Settled, State::Available, State::Dead]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_that_closes_gives_back_what_it_has_not_begun() {
    let mock = Mock::start(1, 3);
    let client = connect(&mock).await;
    fill(&mock, &client, 0..3).await;
    let mut worker = client.queue("billing").topics([TOPIC]).concurrency(3).start().unwrap();
    let record = next(&mut worker).await;
    eventually("a record from each partition", || mock.with_queue(|q| q.entries.len()) == 3).await;
    let begun = record.offset;
    let closing = tokio::spawn(worker.close());
    record.ack().await.unwrap();
    closing.await.unwrap().unwrap();
    assert_eq!(mock.with_queue(|q| q.with(Outcome::Ack)), [begun.get() as i64]);
    let left = mock.with_queue(|q| q.entries.values().map(|entry| entry.state.clone()).collect::<Vec<_>>());
    assert_eq!(left.iter().filter(|state| **state == State::Available).count(), 2, "{left:?}");
    assert!(mock.with_queue(|q| q.entries.values().all(|entry| entry.failures == 0)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_handler_that_does_not_end_is_dropped_and_its_record_was_not_tried() {
    let mock = Mock::start(1, 1);
    let client = connect(&mock).await;
    fill(&mock, &client, 0..1).await;
    let mut worker =
        client.queue("billing").topics([TOPIC]).close_timeout(Duration::from_millis(50)).start().unwrap();
    let begun = Arc::new(Notify::new());
    let begins = Arc::clone(&begun);
    let hangs = move |_| {
        begins.notify_one();
        std::future::pending()
    };
    worker.run_until(begun.notified(), hangs).await.unwrap();
    eventually("the record is given back", || mock.with_queue(|q| q.with(Outcome::Release).contains(&0)))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_cannot_be_is_an_error_that_names_it() {
    let mock = Mock::start(1, 1);
    let client = connect(&mock).await;
    let refused = |group: &str, topics: &[&str]| {
        client.queue(group).topics(topics.iter().copied()).start().unwrap_err().message().to_owned()
    };
    assert!(refused("a\nb", &[TOPIC]).starts_with("group id: "));
    assert!(refused("billing", &["a/b"]).starts_with("topic: "));
    assert_eq!(refused("billing", &[]), "no topics were given");

    let mut nowhere = client.queue("billing").topics(["ordres"]).start().unwrap();
    let error = tokio::time::timeout(PROGRESS, nowhere.receive()).await.unwrap().unwrap_err();
    assert_eq!((error.reason(), error.class()), (Some(Reason::UnknownTopicOrPartition), Class::Fatal));
    let mut consumers = client.queue("consumers").topics([TOPIC]).start().unwrap();
    let error =
        tokio::time::timeout(PROGRESS, consumers.run(|_| async { Ok(()) })).await.unwrap().unwrap_err();
    assert_eq!(error.reason(), Some(Reason::GroupTypeMismatch));

    fill(&mock, &client, 0..1).await;
    let mut worker = client.queue("billing").topics([TOPIC]).start().unwrap();
    let decade = Duration::from_secs(10 * 365 * 24 * 3_600);
    let error = next(&mut worker).await.retry_after(decade, "later").await.unwrap_err();
    assert_eq!(error.reason(), Some(Reason::InvalidArgument));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letters_are_counted_sent_again_and_deleted() {
    let mock = Mock::start(1, 1);
    let client = connect(&mock).await;
    fill(&mock, &client, 0..120).await;
    let mut worker = client.queue("billing").topics([TOPIC]).concurrency(120).start().unwrap();
    let mut left = 120;
    while left > 0 {
        for record in worker.receive_up_to(120, SOON).await.unwrap() {
            record.reject("by hand").await.unwrap();
            left -= 1;
        }
    }
    let admin = client.admin();
    let found = admin.dead_letters("billing", TOPIC, "cause=REJECTED", 110).await.unwrap();
    assert_eq!((found.dead_letters.len(), found.total_count), (110, 120), "over several pages");
    let letter = &found.dead_letters[7];
    assert_eq!(letter.record.as_ref().unwrap().value.as_deref(), Some(&b"7"[..]));
    assert_eq!(admin.dead_letters("billing", TOPIC, "cause=EXPIRED", 9).await.unwrap().total_count, 0);
    assert_eq!(admin.dead_letter("billing", TOPIC, Offset(119)).await.unwrap().offset, Offset(119));
    let missing = admin.dead_letter("billing", TOPIC, Offset(120)).await.unwrap_err();
    assert_eq!(missing.reason(), Some(Reason::NotFound));

    let replay = async |chosen: &Chosen, only_count: bool| {
        let run = admin.replay_dead_letters("billing", TOPIC, chosen, ReplayTo::Group, 0, only_count);
        run.await.unwrap().finish().await.unwrap()
    };
    let two = Chosen::Offsets(vec![Offset(7), Offset(9)]);
    assert_eq!(replay(&two, true).await, Progress { matched: 2, done: 0, failed: 0 });
    assert_eq!(replay(&two, false).await, Progress { matched: 2, done: 2, failed: 0 });
    let mut again = [next(&mut worker).await, next(&mut worker).await];
    again.sort_by_key(number);
    assert_eq!(again.each_ref().map(number), [7, 9]);

    let all = Chosen::Filter(String::new());
    let purged =
        admin.purge_dead_letters("billing", TOPIC, &all, false).await.unwrap().finish().await.unwrap();
    assert_eq!((purged.done, mock.with_queue(|q| q.dead.len())), (118, 0));
    let nothing = Chosen::Offsets(Vec::new());
    let refused = admin.purge_dead_letters("billing", TOPIC, &nothing, false).await.unwrap_err();
    assert_eq!(refused.reason(), Some(Reason::InvalidArgument), "none are not all");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_is_created_once_and_an_update_changes_only_the_given_fields() {
    let mock = Mock::start(1, 1);
    let client = connect(&mock).await;
    let (admin, topics) = (client.admin(), [TOPIC.to_owned()]);
    assert_eq!(admin.queue_group("billing").await.unwrap_err().reason(), Some(Reason::NotFound));
    let policy = QueuePolicy { max_deliveries: Some(9), ..QueuePolicy::default() };
    let made = admin.create_queue_group("billing", &topics, &policy).await.unwrap();
    assert_eq!((&made.topics[..], made.policy.max_deliveries), (&topics[..], Some(9)));
    let again = admin.create_queue_group("billing", &topics, &policy).await.unwrap_err();
    assert_eq!(again.reason(), Some(Reason::AlreadyExists));
    let policy = QueuePolicy { order_by_key: Some(true), ..QueuePolicy::default() };
    admin.update_queue_group("billing", &[], &policy).await.unwrap();
    let policy = admin.queue_group("billing").await.unwrap().policy;
    assert_eq!((policy.max_deliveries, policy.order_by_key), (Some(9), Some(true)));
    let ordered = QueuePolicy { order_by_key: Some(true), ..QueuePolicy::default() };
    let missing = admin.update_queue_group("new", &[], &ordered).await.unwrap_err();
    assert_eq!(missing.reason(), Some(Reason::NotFound));
    assert_eq!(admin.update_queue_group("new", &topics, &ordered).await.unwrap().policy, ordered);
    let zero = QueuePolicy { max_deliveries: Some(0), ..policy };
    let refused = admin.update_queue_group("billing", &[], &zero).await.unwrap_err();
    assert_eq!(refused.reason(), Some(Reason::InvalidArgument));
    mock.with_group(|group| group.epoch = 1);
    assert_eq!(admin.queue_group("readers").await.unwrap_err().reason(), Some(Reason::GroupTypeMismatch));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stats_tell_what_is_left_and_where_that_is_not_known() {
    let mock = Mock::start(1, 2);
    let client = connect(&mock).await;
    fill(&mock, &client, 0..10).await;
    let mut worker = client.queue("billing").topics([TOPIC]).start().unwrap();
    let done = next(&mut worker).await;
    let expected = if done.partition == PartitionId(0) { 4 } else { 5 };
    done.ack().await.unwrap();
    mock.lead(1, None);
    let stats = client.admin().queue_stats("billing", Some(TOPIC)).await.unwrap();
    let depth = stats[0].depth.clone().unwrap();
    assert_eq!((depth.total(), depth.oldest_age), (expected, Some(Duration::from_secs(90))));
    assert_eq!(stats[1].depth.as_ref().unwrap_err().reason(), Some(Reason::NotLeader));
    let missing = client.admin().queue_stats("billing", Some("ordres")).await.unwrap_err();
    assert_eq!(missing.reason(), Some(Reason::NotFound));
}
