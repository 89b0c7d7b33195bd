//! A worker passes its circuit breaker options to the leaders, and follows their reports.

use crate::mock::{Mock, TOPIC};
use crate::queue::{connect, fill, next};
use flotilla_client::queue::{BreakerOptions, BreakerState, HandlerError, Notice};
use flotilla_proto::v1::settle_request::Outcome;
use flotilla_testkit::eventually;
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_options_select_the_breaker_of_the_queue_an_own_one_or_none() {
    for (failures, expected) in [(10, (true, None)), (3, (true, Some(3))), (0, (false, None))] {
        let mock = Mock::start(1, 1);
        let client = connect(&mock).await;
        fill(&mock, &client, 0..1).await;
        let breaker = BreakerOptions { failures, ..BreakerOptions::default() };
        let mut worker = client.queue("billing").topics([TOPIC]).breaker(breaker).start().unwrap();
        next(&mut worker).await.ack().await.unwrap();
        let open = mock.with_queue(|q| q.opened[0].clone());
        assert_eq!((open.report_breaker, open.tenant_breaker.map(|own| own.failures)), expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_reports_a_pause_once_and_releases_the_jobs_that_it_has_not_started() {
    let mock = Mock::start(1, 2);
    mock.with_queue(|q| q.backoff = Duration::from_secs(3_600));
    let client = connect(&mock).await;
    fill(&mock, &client, 0..8).await;
    let mut worker = client.queue("billing").topics([TOPIC]).concurrency(8).start().unwrap();
    let handle = worker.handle();
    let (_, failed) = handle.next_job().await.unwrap();
    failed.settle(Err(HandlerError::retry("the bank is down"))).await.unwrap();
    let running = next(&mut worker).await;
    eventually("prefetched jobs", || handle.waiting() > 0).await;
    worker.take_notices();

    mock.with_queue(|q| q.is_breaker_open = true);
    eventually("the pause", || handle.breaker() == BreakerState::HalfOpen).await;
    eventually("the releases", || handle.waiting() == 0).await;
    running.release().await.unwrap();
    assert_eq!(handle.breaker(), BreakerState::Open);
    assert_eq!(mock.with_queue(|q| q.with(Outcome::Retry).len()), 1);

    mock.with_queue(|q| q.is_breaker_open = false);
    eventually("the end of the pause", || handle.breaker() == BreakerState::Closed).await;
    next(&mut worker).await.ack().await.unwrap();
    let paused =
        Notice::Paused { failures: 10, pause: Duration::ZERO, reason: "the bank is down".to_owned() };
    assert_eq!(worker.take_notices(), [paused, Notice::Resumed]);
}
