//! What a queue consumer promises while workers die, leaders move, leases end and responses are lost.

use crate::mock::queue::QueueFault;
use crate::mock::{Mock, TOPIC};
use crate::queue::{connect, fill, next, number};
use flotilla_client::queue::Notice;
use flotilla_client::queue::admin::QueuePolicy;
use flotilla_client::types::{Offset, Reason, TopicName};
use flotilla_proto::v1::settle_request::Outcome;
use flotilla_proto::v1::{ErrorAction, ErrorReason};
use flotilla_testkit::eventually;
use std::time::Duration;

/// Records that are ready come within this, many times over.
const TIME_TO_COME: Duration = Duration::from_millis(200);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_of_a_worker_that_dies_come_to_another_as_the_next_attempt() {
    let mock = Mock::start(1, 1);
    mock.with_queue(|q| q.lease = Duration::from_millis(500));
    let client = connect(&mock).await;
    fill(&mock, &client, 0..1).await;
    // Its runtime stands for its process.
    let process = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let endpoints = mock.endpoints();
    let dying = process.spawn(async move {
        let client = flotilla_client::Client::connect(endpoints, Default::default()).await.unwrap();
        let mut worker =
            client.queue("billing").topics([TOPIC]).lease(Duration::from_secs(1)).start().unwrap();
        let record = next(&mut worker).await;
        (worker, record)
    });
    let (_dead, first) = dying.await.unwrap();
    assert_eq!(first.attempt(), 1);
    process.shutdown_background();
    let mut worker = client.queue("billing").topics([TOPIC]).start().unwrap();
    let second = next(&mut worker).await;
    assert_eq!((second.offset, second.attempt(), second.hand_outs()), (first.offset, 2, 2));
    second.ack().await.unwrap();
    assert_eq!(mock.with_queue(|q| q.with(Outcome::Ack)), [0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_ack_survives_a_leader_that_moves_and_one_that_dies() {
    for dies in [false, true] {
        let mut mock = Mock::start(2, 1);
        let client = connect(&mock).await;
        fill(&mock, &client, 0..2).await;
        let mut worker = client.queue("billing").topics([TOPIC]).start().unwrap();
        let record = next(&mut worker).await;
        if dies {
            mock.kill(0);
        }
        mock.lead(0, Some(1));
        eventually("a stream to the next leader", || mock.with_queue(|q| q.opened.len()) >= 2).await;
        let held = mock.with_queue(|q| q.opened.last().unwrap().held.clone());
        assert!(held.contains(record.delivery_id()), "the next leader hears what is in work: {held:?}");
        record.ack().await.unwrap();
        assert_eq!(mock.with_queue(|q| q.with(Outcome::Ack)), [0]);
        let next = next(&mut worker).await;
        assert_eq!((next.offset, next.attempt()), (Offset(1), 1));
        next.ack().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_settlement_counts_once_whatever_becomes_of_its_answer() {
    let mock = Mock::start(1, 1);
    let client = connect(&mock).await;
    let faults = [
        QueueFault::SettleAndBreak,
        QueueFault::Break,
        QueueFault::Late(Duration::from_millis(300)),
        QueueFault::Refuse(ErrorReason::Overloaded, ErrorAction::Retry),
    ];
    fill(&mock, &client, 0..4).await;
    let mut worker = client.queue("billing").topics([TOPIC]).prefetch(0).start().unwrap();
    for (number, fault) in faults.into_iter().enumerate() {
        let record = next(&mut worker).await;
        assert_eq!(record.offset, Offset(number as u64));
        mock.with_queue(|q| q.faults.push_back(fault.clone()));
        record.ack().await.unwrap_or_else(|error| panic!("{fault:?}: {error}"));
    }
    let (done, faults) = mock.with_queue(|q| (q.with(Outcome::Ack), q.faults.len()));
    assert_eq!((done, faults), (vec![0, 1, 2, 3], 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_hears_that_its_lease_is_lost_and_its_late_ack_counts_for_nothing() {
    let mock = Mock::start(1, 1);
    let client = connect(&mock).await;
    fill(&mock, &client, 0..1).await;
    let mut slow = client.queue("billing").topics([TOPIC]).start().unwrap();
    let first = next(&mut slow).await;
    assert!(!first.is_lost());
    mock.with_queue(|q| q.take_back(0, 0));
    first.lost().await;
    let mut quick = client.queue("billing").topics([TOPIC]).start().unwrap();
    let second = next(&mut quick).await;
    assert_eq!((second.offset, second.attempt()), (first.offset, 2));
    let late = first.ack().await.unwrap_err();
    assert_eq!((late.reason_name(), late.is_outcome_unknown()), ("LEASE_EXPIRED", false));
    second.ack().await.unwrap();
    assert_eq!(mock.with_queue(|q| q.with(Outcome::Ack)), [0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_does_not_wait_for_a_slow_worker_while_another_is_idle() {
    let mock = Mock::start(1, 2);
    let client = connect(&mock).await;
    fill(&mock, &client, 0..2).await;
    let mut slow = client.queue("billing").topics([TOPIC]).start().unwrap();
    let in_work = next(&mut slow).await;
    let mut idle = client.queue("billing").topics([TOPIC]).start().unwrap();
    let other = next(&mut idle).await;
    assert_eq!(number(&in_work) + number(&other), 1);
    assert_eq!(other.attempt(), 1, "waiting was no attempt");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_closing_worker_gives_back_does_not_come_to_it_again() {
    let mock = Mock::start(1, 1);
    let client = connect(&mock).await;
    fill(&mock, &client, 0..3).await;
    // Far more places than records: most of the credit is left.
    let mut worker = client.queue("billing").topics([TOPIC]).concurrency(300).start().unwrap();
    let record = next(&mut worker).await;
    let closing = tokio::spawn(worker.close());
    tokio::time::sleep(TIME_TO_COME).await;
    record.ack().await.unwrap();
    closing.await.unwrap().unwrap();
    let hand_outs = mock.with_queue(|q| q.entries.values().map(|entry| entry.hand_outs).collect::<Vec<_>>());
    assert_eq!((mock.with_queue(|q| q.with(Outcome::Release)), hand_outs), (vec![1, 2], vec![1, 1, 1]));
    assert_eq!(mock.with_queue(|q| q.with(Outcome::Ack)), [0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_reports_that_it_creates_its_group_and_fails_once_that_is_deleted() {
    let created = Notice::GroupCreated { topic: TopicName::new(TOPIC).unwrap() };
    // The group's max_deliveries, and the notices at the start.
    for (max_deliveries, at_start) in [(None, vec![created]), (Some(50), vec![])] {
        let mock = Mock::start(2, 1);
        let client = connect(&mock).await;
        let admin = client.admin();
        if max_deliveries.is_some() {
            let policy = QueuePolicy { max_deliveries, ..QueuePolicy::default() };
            admin.create_queue_group("billing", &[TOPIC.to_owned()], &policy).await.unwrap();
        }
        fill(&mock, &client, 0..1).await;
        let mut worker = client.queue("billing").topics([TOPIC]).start().unwrap();
        next(&mut worker).await.ack().await.unwrap();
        assert_eq!(worker.take_notices(), at_start);

        mock.with_queue(|q| {
            q.policies.clear();
            q.opened.clear();
        });
        mock.lead(0, Some(1));
        fill(&mock, &client, 1..2).await;
        assert_eq!(worker.receive().await.unwrap_err().reason(), Some(Reason::NotFound));
        assert!(mock.with_queue(|q| q.group("billing").is_none()));
    }
}
