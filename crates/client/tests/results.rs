//! Commits, acknowledgements and flushes depend on the records that the application has sent.

use crate::mock::{Fault, Mock, PROGRESS, TOPIC};
use crate::queue::{connect, fill, number};
use flotilla_client::queue::LeasedRecord;
use flotilla_client::types::{Failure, PartitionId, Reason};
use flotilla_client::{Client, Delivery, GroupConsumer, Producer, ProducerOptions, Record};
use flotilla_proto::v1::settle_request::Outcome;
use flotilla_testkit::eventually;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(10);
/// Covers many commit intervals.
const SOON: Duration = Duration::from_millis(200);

fn refusal() -> Fault {
    Fault::Refuse(Failure::new(Reason::PermissionDenied, "by script"))
}

async fn send(producer: &Producer) -> Delivery {
    producer.send(TOPIC, Record::new("100")).await.unwrap()
}

/// Returns a member that has received the only record.
async fn member(mock: &Mock, client: &Client, interval: Duration) -> GroupConsumer {
    fill(mock, client, 0..1).await;
    let mut consumer = client.group("billing").topics([TOPIC]).auto_commit(Some(interval)).start().unwrap();
    assert_eq!(consumer.poll(PROGRESS).await.unwrap().len(), 1);
    consumer
}

fn committed(mock: &Mock) -> Option<i64> {
    mock.with_group(|group| group.offsets.get(&0).copied())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flush_returns_each_unobserved_failure_of_its_own_producer_once() {
    let mock = Mock::start(1, 1);
    let client = connect(&mock).await;
    let [producer, other] = [(); 2].map(|()| client.producer(ProducerOptions::default()));
    mock.script([refusal(), refusal()]);
    send(&producer).await.await.unwrap_err();
    producer.try_flush().await.unwrap();
    drop(send(&producer).await);
    other.flush().await.unwrap();
    assert_eq!(producer.flush().await.unwrap_err().reason(), Some(Reason::PermissionDenied));
    producer.flush().await.unwrap();
    mock.script([refusal()]);
    drop(send(&producer).await);
    assert_eq!(producer.close().await.unwrap_err().reason(), Some(Reason::PermissionDenied));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn auto_commit_is_suspended_until_a_failure_is_seen() {
    let mock = Mock::start(1, 1);
    let client = connect(&mock).await;
    let mut consumer = member(&mock, &client, INTERVAL).await;
    let producer = client.producer(ProducerOptions::default());
    mock.script([refusal()]);
    let delivery = send(&producer).await;
    assert!(consumer.poll(SOON).await.unwrap().is_empty());
    assert_eq!(committed(&mock), None);
    delivery.await.unwrap_err();
    consumer.poll(Duration::ZERO).await.unwrap();
    eventually("the commit", || committed(&mock) == Some(1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closing_after_a_failed_flush_commits_nothing() {
    let mock = Mock::start(1, 1);
    let client = connect(&mock).await;
    let consumer = member(&mock, &client, PROGRESS).await;
    let producer = client.producer(ProducerOptions::default());
    mock.script([refusal()]);
    drop(send(&producer).await);
    consumer.mark_processed();
    producer.try_flush().await.unwrap_err();
    assert_eq!(consumer.close().await.unwrap_err().reason(), Some(Reason::PermissionDenied));
    assert_eq!(committed(&mock), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_waits_for_a_topic_that_it_consumes_unless_max_backlog_throttles_it() {
    let backlog = Failure::new(Reason::Overloaded, "by script").retry_after(SOON).with("max_backlog", 1);
    let throttling: Vec<_> = (0..10_000).map(|_| Fault::Refuse(backlog.clone())).collect();
    for (faults, stored) in [(vec![Fault::Delay(Duration::from_secs(2))], 2), (throttling, 1)] {
        let mock = Mock::start(1, 1);
        let client = connect(&mock).await;
        let consumer = member(&mock, &client, PROGRESS).await;
        let timeout = 10 * PROGRESS;
        let options =
            ProducerOptions { request_timeout: timeout, delivery_timeout: timeout, ..Default::default() };
        let producer = client.producer(options);
        mock.script(faults);
        drop(send(&producer).await);
        consumer.commit().await.unwrap();
        assert_eq!((committed(&mock), mock.values(0).len()), (Some(1), stored));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_fails_only_for_a_failure_that_its_handler_has_not_received() {
    for (awaits, outcome) in [(true, Outcome::Ack), (false, Outcome::Retry)] {
        let mock = Mock::start(1, 1);
        mock.with_queue(|queue| queue.max_deliveries = 1);
        let client = connect(&mock).await;
        fill(&mock, &client, 0..1).await;
        mock.script([refusal()]);
        let producer = Arc::new(client.producer(ProducerOptions::default()));
        let mut worker = client.queue("billing").topics([TOPIC]).start().unwrap();
        let (handle, sender) = (worker.handle(), Arc::clone(&producer));
        let handler = move |record: LeasedRecord| {
            let sender = Arc::clone(&sender);
            async move {
                assert_eq!(number(&record), 0);
                let delivery = sender.send_to(TOPIC, PartitionId(0), Record::new("100")).await?;
                if awaits {
                    delivery.await.unwrap_err();
                }
                Ok(())
            }
        };
        worker
            .run_until(eventually("a settlement", || handle.settlements().total() == 1), handler)
            .await
            .unwrap();
        assert_eq!(mock.with_queue(|queue| queue.with(outcome)), [0]);
        producer.try_flush().await.unwrap();
    }
}
