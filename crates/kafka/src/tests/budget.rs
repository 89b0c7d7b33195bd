//! Requests wait for memory, and slow clients cannot keep it from others.

use super::*;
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
    eventually("the expected state", || reserved.get() > 0).await;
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
    let mut others = testing::exhaust_read_memory(&client.service.broker);
    others.pop();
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

#[tokio::test(start_paused = true)]
async fn pipelined_batches_wait_for_their_partition_in_order() {
    for acks in [0, -1] {
        let (_node, mut client) =
            start_with(Config { produce_in_flight_shard_batches: 1, ..testing::config() }).await;
        for [first, second] in [["a", "b"], ["c", "d"]] {
            // The second batch needs the permit of the first.
            let mut request = produce_request(0, batch(first)).with_acks(acks);
            request.topic_data.extend(produce_request(0, batch(second)).topic_data);
            client.send(9, &request).await;
        }
        if acks != 0 {
            for id in 1..=2 {
                let topics = client.receive::<ProduceRequest>(9, id).await.responses;
                assert_eq!(topics[1].partition_responses[0].base_offset, i64::from(2 * id - 1));
            }
        }
        assert_eq!(values(&client.fetch(&fetch_request(&[(0, 0)])).await[0]), ["a", "b", "c", "d"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_fetch_that_waits_for_memory_is_charged_once() {
    let (node, mut producer) = start().await;
    let value = "a".repeat(60_000);
    producer.produce(&produce_request(0, batch(&value))).await;
    let reader = node.reader_ahead_by(Duration::ZERO).await;
    let quota = flotilla_types::Quota { fetch_bytes: 10_000, ..Default::default() };
    node.broker.set_quota(&testing::administrator(), "billing".to_owned(), quota).await.unwrap();
    let others = testing::exhaust_read_memory(&node.broker);
    let mut client = Client::connect(Arc::clone(&producer.service), reader);
    let id = client.send(12, &fetch_request(&[(0, 0)])).await;
    eventually("the expected state", || node.broker.metrics().fetch_requests.get() == 1).await;
    drop(others);
    let response = client.receive::<FetchRequest>(12, id).await;
    assert_eq!(node.broker.metrics().fetch_requests.get(), 1);
    assert_eq!(values(&response.responses[0].partitions[0]), [value]);
    // Six seconds of the quota, less the burst of one second.
    assert_eq!(response.throttle_time_ms / 1000, 5);
}
