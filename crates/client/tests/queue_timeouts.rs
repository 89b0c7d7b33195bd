//! The time limits of a queue worker: its handlers, its leases and its last settlements.

use crate::mock::queue::QueueFault;
use crate::mock::{Mock, PROGRESS, TOPIC};
use crate::queue::{connect, fill, next};
use flotilla_client::queue::admin::QueuePolicy;
use flotilla_testkit::eventually;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3_600);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_handler_that_times_out_fails_its_attempts_with_that_reason() {
    let mock = Mock::start(1, 1);
    let client = connect(&mock).await;
    fill(&mock, &client, 0..1).await;
    let start = |timeout: Duration| client.queue("billing").topics([TOPIC]).handler_timeout(timeout).start();
    for (timeout, text) in [(Duration::ZERO, "0ms"), (13 * HOUR, "13h")] {
        let expected = format!("handler_timeout is {text}, expected 1ms to 12h");
        assert_eq!(start(timeout).unwrap_err().message(), expected);
    }
    let mut worker = start(Duration::from_millis(20)).unwrap();
    let handle = worker.handle();
    let failed = eventually("five failed attempts", || handle.settlements().retried == 5);
    worker.run_until(failed, |_| std::future::pending()).await.unwrap();
    assert_eq!(mock.with_queue(|q| q.dead[0].reason.clone()), "timed out after 20ms");
    assert_eq!((handle.settlements().exhausted, handle.settlements().total()), (1, 5));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disconnected_worker_loses_its_lease_after_the_duration_of_the_group() {
    let mut mock = Mock::start(1, 1);
    let client = connect(&mock).await;
    let lease = Duration::from_millis(1_500);
    let policy = QueuePolicy { lease_duration: Some(lease), ..QueuePolicy::default() };
    client.admin().create_queue_group("billing", &[TOPIC.to_owned()], &policy).await.unwrap();
    fill(&mock, &client, 0..1).await;
    let mut worker = client.queue("billing").topics([TOPIC]).start().unwrap();
    let record = next(&mut worker).await;
    eventually("an extension", || mock.with_queue(|q| !q.extensions.is_empty())).await;
    assert_eq!(mock.with_queue(|q| q.extensions[0]), Some(lease));
    mock.kill(0);
    tokio::time::timeout(PROGRESS, record.lost()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_settlement_that_is_pending_when_the_worker_closes_is_counted_as_unknown() {
    let mock = Mock::start(1, 1);
    let client = connect(&mock).await;
    fill(&mock, &client, 0..1).await;
    let builder = client.queue("billing").topics([TOPIC]);
    let mut worker = builder.close_timeout(Duration::from_millis(20)).start().unwrap();
    let (handle, record) = (worker.handle(), next(&mut worker).await);
    mock.with_queue(|q| q.faults.push_back(QueueFault::Late(HOUR)));
    drop(record.ack());
    assert!(worker.close().await.unwrap_err().is_outcome_unknown());
    assert_eq!((handle.settlements().unknown, handle.settlements().total()), (1, 1));
    assert!(handle.settlement_error().unwrap().is_outcome_unknown());
}
