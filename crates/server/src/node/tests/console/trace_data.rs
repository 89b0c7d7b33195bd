//! Spans with exact times, added directly to a node's ring.

use super::site::Site;
use flotilla_broker::telemetry::span_ring::PRODUCE;
use flotilla_types::trace::{Span, SpanId, SpanIds, SpanKind, TraceContext, TraceId};
use std::sync::Arc;

pub(super) fn context(trace: u128, id: u64) -> TraceContext {
    TraceContext { trace: TraceId::new(trace).unwrap(), span: SpanId::new(id).unwrap(), sampled: true }
}

/// A span of trace 1, with times in milliseconds. Parent 0 makes it a root.
pub(super) fn span(id: u64, parent: u64, name: &'static str, (start, end): (u64, u64)) -> Span {
    let kind = if name == PRODUCE { SpanKind::Server } else { SpanKind::Internal };
    let ids = SpanIds { context: context(1, id), parent: SpanId::new(parent) };
    Span::new(name, kind, ids, (start * 1_000_000, end * 1_000_000))
}

/// Assigns the span to a record of `jobs/0`.
pub(super) fn at(offset: u64, span: Span) -> Span {
    span.with("messaging.destination.name", "jobs")
        .with("messaging.destination.partition.id", "0")
        .with("messaging.flotilla.offset", offset)
}

pub(super) fn add(site: &Site, spans: impl IntoIterator<Item = Span>) {
    for span in spans {
        let recorded = (span.end / 1_000_000) as i64;
        site.broker().span_ring().push(Arc::new(span), recorded);
    }
}
