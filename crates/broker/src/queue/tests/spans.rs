//! The spans of a queue record: their start and their correlation id.

use super::*;
use flotilla_store::MemoryStore;
use flotilla_testkit::RecordedSpans;
use flotilla_types::Clock;
use flotilla_types::trace::{CONVERSATION_ID, CORRELATION_ID, Span, SpanSink, TRACEPARENT, Value};

pub(super) const CONTEXT: &[u8] = b"00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
const HOUR_MS: i64 = 3_600_000;

pub(super) async fn traced_node(store: MemoryStore) -> (Node, Arc<RecordedSpans>) {
    let recorded = Arc::new(RecordedSpans::default());
    let sink: Arc<dyn SpanSink> = recorded.clone();
    (Node::start_traced(config(), store, Some(sink)).await, recorded)
}

/// A sampled record with one more field.
fn sampled_with(field: u64, number: i64) -> Vec<u8> {
    let mut bytes = Vec::new();
    record::add_number(&mut bytes, field, number);
    record::add_header(&mut bytes, TRACEPARENT, CONTEXT);
    bytes
}

fn queue_ms(span: &Span) -> i64 {
    match span.attributes.iter().find(|(key, _)| *key == "messaging.flotilla.queue_ms") {
        Some((_, Value::Number(number))) => *number,
        other => panic!("queue_ms is {other:?}"),
    }
}

/// Two records whose producers' clocks are wrong, a delayed record, and a redelivery.
#[tokio::test(start_paused = true)]
async fn every_delivery_starts_at_the_commit() {
    let (node, recorded) = traced_node(Node::new_store()).await;
    node.topic("orders", 1, TopicSettings::default()).await;
    let records = [
        sampled_with(record::field::TIMESTAMP_DELTA, -HOUR_MS),
        sampled_with(record::field::TIMESTAMP_DELTA, HOUR_MS),
        sampled_with(record::field::DELIVER_AT_MS, node.clock.wall() + 10_000),
    ];
    append(&node, &records).await;
    let appended = node.broker.core.tracer.unix(node.clock.monotonic());
    tokio::time::sleep(Duration::from_secs(2)).await;

    let first = take(&node.broker, 10).await;
    assert_eq!(offsets(&first), [0, 1]);
    assert_eq!(settle(&node.broker, says(&first[0], Outcome::Release)).await, None);
    assert_eq!(offsets(&take(&node.broker, 10).await), [0]);
    assert_eq!(offsets(&take(&node.broker, 10).await), [2]);

    let spans = recorded.named("deliver orders");
    assert_eq!(spans.len(), 4);
    for span in &spans {
        // The paused clock stands still during the append. The wall clock has a resolution of 1 ms.
        assert!(span.start.abs_diff(appended) <= 1_000_000, "appended at {appended}: {span:?}");
        assert!(queue_ms(span) >= 2_000, "{span:?}");
        assert!(queue_ms(span).unsigned_abs().abs_diff((span.end - span.start) / 1_000_000) <= 1, "{span:?}");
    }
    assert!(queue_ms(&spans[3]) >= 9_000, "{:?}", spans[3]);
}

#[tokio::test(start_paused = true)]
async fn a_delivery_has_no_duration_if_the_leader_did_not_see_the_commit() {
    let (node, _) = traced_node(Node::new_store()).await;
    node.topic("orders", 1, TopicSettings::default()).await;
    append(&node, &[sampled_with(record::field::TIMESTAMP_DELTA, -HOUR_MS)]).await;
    node.broker.shutdown().await;
    let Node { store, .. } = node;
    store.crash();

    let (node, recorded) = traced_node(store).await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(offsets(&take(&node.broker, 1).await), [0]);
    let spans = recorded.named("deliver orders");
    assert_eq!(spans.len(), 1);
    assert_eq!(spans[0].start, spans[0].end);
    assert!((1..HOUR_MS).contains(&queue_ms(&spans[0])), "{:?}", spans[0]);
}

#[tokio::test(start_paused = true)]
async fn the_correlation_id_is_in_deliveries_and_dead_letters() {
    let (node, recorded) = traced_node(Node::new_store()).await;
    node.topic("orders", 1, TopicSettings::default()).await;
    let records = ["a", "b"].map(|id| {
        let mut bytes = sampled_with(record::field::TIMESTAMP_DELTA, 0);
        record::add_header(&mut bytes, CORRELATION_ID, id.as_bytes());
        bytes
    });
    append(&node, &records).await;
    node.fetch(&topic(), 0, Duration::ZERO).await;
    for delivery in take(&node.broker, 2).await {
        assert_eq!(settle(&node.broker, says(&delivery, Outcome::Reject)).await, None);
    }
    let dead = until_letters(&node.broker, 2).await;
    assert_eq!(letters(&node.broker, "correlation_id=b").await.unwrap().letters, dead[1..]);
    // The spans of dead letters are recorded after they are stored.
    tokio::time::sleep(Duration::from_secs(1)).await;
    for (name, ids) in [("deliver orders", "abab"), ("dead-letter orders", "ab")] {
        let found: Vec<_> =
            recorded.named(name).iter().map(|span| span.attribute(CONVERSATION_ID).cloned()).collect();
        assert_eq!(
            found,
            ids.chars().map(|id| Some(Value::from(id.to_string()))).collect::<Vec<_>>(),
            "{name}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_settlement_in_a_transaction_names_the_transactional_id() {
    let (node, recorded) = traced_node(Node::new_store()).await;
    node.topic("orders", 1, TopicSettings::default()).await;
    append(&node, &[sampled_with(record::field::TIMESTAMP_DELTA, 1)]).await;
    transactions::ack_next(&node.broker, &transactions::init(&node.broker, "t").await).await;
    let span = recorded.named("ack orders").remove(0);
    assert!(span.attributes.contains(&("messaging.flotilla.transactional_id", Value::from("t".to_owned()))));
}
