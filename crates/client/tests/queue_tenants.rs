//! A worker with handlers leaves the circuit breaking of tenants to the leaders.

use crate::mock::{Mock, TOPIC};
use crate::queue::{connect, fill, next};
use flotilla_client::queue::{BreakerOptions, HandlerError};
use flotilla_testkit::eventually;
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_tenant_does_not_pause_the_worker_and_manual_receiving_has_no_breaker() {
    let mock = Mock::start(1, 1);
    mock.with_queue(|q| (q.has_tenants, q.max_deliveries) = (true, 1));
    let client = connect(&mock).await;
    fill(&mock, &client, 0..10).await;
    let pause = Duration::from_secs(3_600);
    let breaker = BreakerOptions { failures: 2, pause, pause_max: pause };
    let mut worker = client.queue("billing").topics([TOPIC]).breaker(breaker).start().unwrap();
    let sent = || mock.with_queue(|q| q.opened.last().unwrap().tenant_breaker.map(|sent| sent.failures));

    let all_failed = eventually("all jobs have failed", || mock.with_queue(|q| q.dead.len()) == 10);
    worker.run_until(all_failed, |_| async { Err(HandlerError::retry("down")) }).await.unwrap();
    assert_eq!(sent(), Some(2));

    fill(&mock, &client, 10..11).await;
    next(&mut worker).await.ack().await.unwrap();
    eventually("a stream without a breaker", || sent().is_none()).await;
    worker.close().await.unwrap();
}
