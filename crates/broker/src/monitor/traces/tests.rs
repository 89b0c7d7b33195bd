//! A trace with one span on each of three nodes.

use super::*;
use crate::forward::wire::{encode_failure, unreadable_request};
use crate::monitor::{NODE_TIMEOUT, NodeFailure, STEP};
use crate::testing::{Cluster, Script, context};
use flotilla_types::trace::{SpanId, SpanIds, TraceContext};
use std::sync::Arc;

const VIEWER: NodeId = NodeId(1);
const TRACE: TraceId = TraceId::new(7).unwrap();

async fn start() -> Cluster {
    let cluster = Cluster::start(3, |_| {}).await;
    for node in 1..=3 {
        let context =
            TraceContext { trace: TRACE, span: SpanId::new(u64::from(node)).unwrap(), sampled: true };
        let span = Span::new(
            PRODUCE,
            SpanKind::Server,
            SpanIds { context, parent: None },
            (u64::from(9 - node), 10),
        )
        .with("messaging.destination.name", "orders")
        .with("messaging.destination.partition.id", node.to_string())
        .with("messaging.batch.message_count", 1u32)
        .with("messaging.flotilla.offset", 0u32);
        cluster.broker(NodeId(node)).span_ring().push(Arc::new(span), 0);
    }
    tokio::time::sleep(STEP).await;
    cluster
}

/// The record that node 3 appended.
fn record() -> RecordLocation {
    RecordLocation { topic: TopicName::new("orders").unwrap(), partition: PartitionId(3), offset: Offset(0) }
}

fn services(spans: &[TraceSpan]) -> Vec<&str> {
    spans.iter().map(|span| span.service.as_str()).collect()
}

#[tokio::test(start_paused = true)]
async fn spans_come_from_all_nodes_that_respond() {
    let cluster = start().await;
    let (broker, context) = (cluster.broker(VIEWER), context());
    assert_eq!(broker.find_append(&context, &record()).await.unwrap(), (Some(TRACE), MissingNodes::new()));
    let all = broker.trace_spans(&context, &[TRACE], None).await.unwrap();
    assert_eq!(services(&all.spans), ["node 3", "node 2", "node 1"]);
    assert_eq!(
        services(&broker.recent_traces(&context, TraceList::Slowest).await.unwrap().spans),
        ["node 3"]
    );

    cluster.silence(NodeId(3));
    let rest = tokio::time::timeout(NODE_TIMEOUT * 2, broker.trace_spans(&context, &[TRACE], None));
    let rest = rest.await.unwrap().unwrap();
    assert_eq!(services(&rest.spans), ["node 2", "node 1"]);
    assert_eq!(rest.missing, MissingNodes::from([(NodeId(3), NodeFailure::NoResponse)]));
}

#[tokio::test(start_paused = true)]
async fn every_request_reports_outdated_nodes() {
    let cluster = start().await;
    let (broker, context) = (cluster.broker(VIEWER), context());
    let unknown = unreadable_request("unknown request");
    for name in ["FindAppend", "Spans", "Traces"] {
        let replies = vec![Some(Ok(encode_failure(&unknown)))];
        cluster.replace_script(Some(Script { from: VIEWER, name: name.to_owned(), replies, attempts: 0 }));
        let missing = match name {
            "FindAppend" => broker.find_append(&context, &record()).await.unwrap().1,
            "Spans" => broker.trace_spans(&context, &[TRACE], None).await.unwrap().missing,
            _ => broker.recent_traces(&context, TraceList::Latest).await.unwrap().missing,
        };
        assert_eq!(
            missing,
            MissingNodes::from([2, 3].map(|node| (NodeId(node), NodeFailure::NeedsUpgrade))),
            "{name}"
        );
    }
}
