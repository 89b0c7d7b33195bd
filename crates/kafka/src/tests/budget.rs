//! Slow clients cannot keep memory from others.

use super::*;
use crate::budget::BUDGET_BYTES;
use crate::frame::FRAME_MAX_BYTES;
use tokio::time::timeout;

#[tokio::test(start_paused = true)]
async fn slow_large_requests_do_not_delay_others_and_lose_their_memory() {
    let (_node, mut client) = start().await;
    let mut slow = [client.another(), client.another(), client.another()];
    for other in &mut slow {
        other.stream.write_u32(FRAME_MAX_BYTES as u32).await.unwrap();
    }
    let reserved = client.service.metrics.request_buffer.clone();
    until(|| reserved.get() > 0).await;
    assert_eq!(client.produce(&produce_request(0, batch(&"a".repeat(100_000)))).await, (0, 0));
    assert_eq!(reserved.get(), 2 * FRAME_MAX_BYTES as i64);
    let largest = timeout(Duration::from_secs(3), client.service.budget.reserve(FRAME_MAX_BYTES));
    drop(largest.await.unwrap());
    for other in slow {
        assert_eq!(other.closed().await.unwrap_err().reason(), "timeout");
    }
    assert_eq!(reserved.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_stalled_reader_is_disconnected_when_another_fetch_needs_its_memory() {
    let (_node, mut client) = start().await;
    let value = "a".repeat(600_000);
    client.produce(&produce_request(0, batch(&value))).await;
    let mut others = Vec::new();
    for _ in 1..(BUDGET_BYTES >> 20) {
        others.push(client.service.fetch_budget.reserve(1 << 20).await);
    }
    let (mut stalled, request) = (client.another(), fetch_request(&[(0, 0)]));
    stalled.send(12, &request).await;
    assert!(timeout(Duration::from_secs(20), stalled.served.join_next()).await.is_err());
    let fetched = timeout(Duration::from_secs(3), client.fetch(&request)).await.unwrap();
    assert_eq!(values(&fetched[0]), [value]);
    let result = stalled.served.join_next().await.unwrap().unwrap();
    assert!(matches!(result, Err(ConnectionError::TooSlow(_))), "{result:?}");
    drop(others);
    assert_eq!(client.service.metrics.response_buffer.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_producer_that_reads_no_responses_holds_no_broker_permits() {
    let (node, mut client) = start().await;
    let request = produce_request(0, batch("a"));
    while timeout(Duration::from_secs(5), client.send(9, &request)).await.is_ok() {}
    assert!(client.correlation_id > 64);
    assert_eq!(node.broker.metrics().produce_in_flight_batches.get(), 0);
}
