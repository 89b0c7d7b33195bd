//! Ordering, backpressure, telemetry and the ways in which a connection ends.

use super::*;
use crate::metrics::RequestLabels;
use flotilla_broker::testing::Cluster;
use flotilla_testkit::RecordedSpans;
use flotilla_types::trace::Value;

#[tokio::test(start_paused = true)]
async fn a_request_sees_the_pipelined_batches_before_it() {
    let (_node, mut client) = start().await;
    for (value, acks) in [("a", -1), ("b", 0), ("c", 1)] {
        client.send(9, &produce_request(0, batch(value)).with_acks(acks)).await;
    }
    client.send(12, &fetch_request(&[(0, 0)])).await;
    for (id, offset) in [(1, 0), (3, 2)] {
        let response = client.receive::<ProduceRequest>(9, id).await;
        assert_eq!(response.responses[0].partition_responses[0].base_offset, offset);
    }
    let fetched = client.receive::<FetchRequest>(12, 4).await;
    assert_eq!(values(&fetched.responses[0].partitions[0]), ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn batches_in_flight_without_a_majority_get_an_unknown_outcome_before_shutdown() {
    let cluster = Cluster::start(3, |_| {}).await;
    let (leader, mut client) = metadata::connect_to_cluster(&cluster, true).await;
    cluster.silence(leader);
    for _ in 0..5 {
        client.send(9, &produce_request(0, batch("a")).with_acks(1)).await;
    }
    eventually("the expected state", || {
        cluster.broker(leader).metrics().produce_in_flight_batches.get() == 5
    })
    .await;
    client.shutdown.notify_one();
    for id in 1..=5 {
        let response = client.receive::<ProduceRequest>(9, id).await;
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!((partition.error_code, partition.base_offset), (7, -1));
    }
    client.closed().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_failed_batch_without_acks_closes_the_connection() {
    let (_node, mut client) = start().await;
    client.send(9, &produce_request(9, batch("a")).with_acks(0)).await;
    assert_eq!(client.closed().await.unwrap_err().reason(), "produce_failed");
}

#[tokio::test(start_paused = true)]
async fn invalid_input_closes_the_connection_after_earlier_responses() {
    let (_node, idle) = start().await;
    let table: [(&[u8], &str); 10] = [
        (b"GET / HTTP/1.1\r\n", "received HTTP"),
        (b"PRI * HTTP/2.0\r\n", "received gRPC"),
        (b"\x16\x03\x01\x02\0", "received TLS"),
        (b"\x06\x40\0\x01", "104857601 bytes, limit 104857600"),
        (b"\xff\xff\xff\xff", "limit 104857600"),
        (b"\0\0\0\0", "too few for a header"),
        (b"\0\0\0\x08\0\0\0\x02\0\0\0\0", "version 2 of Produce"),
        (b"\0\0\0\x08\x01\0\0\0\0\0\0\0", "API key 256"),
        (b"\0\0", "did not send its request"),
        (b"\0\x10\0\0\0", "did not continue its request"),
    ];
    for (input, expected) in table {
        let mut client = idle.another();
        client.send(9, &produce_request(0, batch("a"))).await;
        client.stream.write_all(input).await.unwrap();
        client.receive::<ProduceRequest>(9, 1).await;
        let error = client.closed().await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(idle.service.metrics.request_buffer.get(), 0);
    idle.closed().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_ends_on_disconnect_and_on_drain() {
    let (node, first) = start().await;
    for is_drain in [false, true] {
        let mut client = first.another();
        let id = client.send(12, &fetch_request(&[(0, 0)]).with_max_wait_ms(20_000)).await;
        eventually("the expected state", || node.broker.metrics().fetch_waiting.get() == 1).await;
        assert_eq!(client.service.metrics.response_buffer.get(), 0);
        if is_drain {
            client.shutdown.notify_one();
        } else {
            client.stream.shutdown().await.unwrap();
        }
        let response = tokio::time::timeout(Duration::from_secs(1), client.receive::<FetchRequest>(12, id));
        assert_eq!(response.await.unwrap().responses[0].partitions[0].error_code, 0);
        client.closed().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_does_not_read_is_disconnected() {
    let (_node, mut client) = start().await;
    client.produce(&produce_request(0, batch(&"a".repeat(10_000)))).await;
    client.send(12, &fetch_request(&[(0, 0)])).await;
    assert_eq!(client.served.join_next().await.unwrap().unwrap().unwrap_err().reason(), "timeout");
}

#[tokio::test(start_paused = true)]
async fn a_throttled_connection_is_muted_after_the_response() {
    let (node, anonymous) = start().await;
    let reader = node.reader_ahead_by(Duration::from_secs(8)).await;
    let mut client = Client::connect(Arc::clone(&anonymous.service), reader);
    let before = client.service.clock.monotonic();
    let throttle_ms = client.call(12, &fetch_request(&[(0, 0)])).await.throttle_time_ms;
    assert!(throttle_ms > 0);
    assert_eq!(client.produce(&produce_request(0, batch("a"))).await, (29, -1));
    assert!(client.service.clock.monotonic().since(before) >= crate::ids::millis(throttle_ms));
}

#[tokio::test(start_paused = true)]
async fn a_failed_request_is_counted_and_traced() {
    let node = Node::start(testing::config()).await;
    let spans = Arc::new(RecordedSpans::default());
    let tracer =
        Tracer::new(spans.clone(), node.clock.clone(), Arc::new(flotilla_types::random::Seeded::new(1)));
    let mut client = Client::connect(Service { tracer, ..service(&node.broker).await }, testing::context());
    client.fetch(&fetch_request(&[(0, 0)])).await;
    let labels = RequestLabels { api: "Fetch", error: "UNKNOWN_TOPIC_OR_PARTITION".to_owned() };
    assert_eq!(client.service.metrics.requests.get_or_create(&labels).get(), 1);
    let span = spans.spans.lock().remove(0);
    assert_eq!((&*span.name, span.is_error()), ("kafka/Fetch", true));
    assert_eq!(span.attribute("messaging.client.id"), Some(&Value::from("billing".to_owned())));
}
