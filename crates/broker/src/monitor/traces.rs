//! Collects spans from the rings of all nodes. The results are not cached, so a new trace is visible immediately.

use super::{MissingNodes, Monitor, NODE_TIMEOUT};
use crate::forward::{Wire, declare_request};
use crate::telemetry::span_ring::{PRODUCE, Position, value_text};
use flotilla_types::text::abbreviate;
use flotilla_types::trace::{Event, Span, SpanKind, SpanStatus, TraceEvent, TraceId, TraceSpan, Value};
use flotilla_types::{NodeId, Offset, PartitionId, TimestampMs, TopicName};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// A node returns at most this many spans of a trace: first the failed ones, then the earliest.
pub const SPANS_PER_NODE: usize = 2_000;
const TEXT_MAX_BYTES: usize = 1024;
const BATCHES_PER_NODE: usize = 8;
const LIST_LENGTH: usize = 100;
/// A list considers only this many of a node's latest spans. A ring can have millions.
const LIST_SCAN_SPANS: usize = 65_536;

/// Identifies a record.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RecordLocation {
    pub topic: TopicName,
    pub partition: PartitionId,
    pub offset: Offset,
}

/// The spans that the nodes retain, and the reasons why others may be missing.
#[derive(Debug, Default)]
pub struct TraceSpans {
    /// Ordered by start time. The service is `node N`, because nodes can share a service name but not a clock.
    pub spans: Vec<TraceSpan>,
    /// The number of spans that were omitted because they belong to other records.
    pub unrelated: usize,
    /// The number of spans that were omitted because of [`SPANS_PER_NODE`].
    pub truncated: usize,
    /// Other traces whose produce requests contained records of these traces.
    pub batches: BTreeSet<TraceId>,
    /// The time of the oldest span on each node whose ring is full.
    pub evicted_before: BTreeMap<NodeId, TimestampMs>,
    /// The nodes that are configured to retain no spans.
    pub disabled: Vec<NodeId>,
    /// The nodes that returned no report.
    pub missing: MissingNodes,
}

/// The selection and order of a list of traces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TraceList {
    /// Requests and cluster events, newest first.
    Latest,
    /// Requests and cluster events, longest first.
    Slowest,
    /// Failed spans, newest first.
    Failed,
}

/// A list of traces.
#[derive(Debug)]
pub struct RecentTraces {
    /// For each trace, the span that determines its position in the list.
    pub spans: Vec<TraceSpan>,
    /// The nodes that returned no list.
    pub missing: MissingNodes,
}

declare_request! {
    /// Returns the start time and the trace of the request that appended a record on the node.
    struct FindAppend { record: RecordLocation }
    wire: Wire::new("FindAppend", "FoundAppend"),
    handle: |request, monitor: &Monitor| -> Option<(u64, TraceId)> { Ok(monitor.local_append(&request.record)) }
}

declare_request! {
    struct GetSpans { traces: Vec<TraceId>, record: Option<RecordLocation> }
    wire: Wire::new("Spans", "Spans"),
    handle: |request, monitor: &Monitor| -> SpanReport { Ok(monitor.span_report(&request)) }
}

declare_request! {
    struct ListTraces { list: TraceList }
    wire: Wire::new("Traces", "Traces"),
    handle: |request, monitor: &Monitor| -> Vec<TraceSpan> { Ok(monitor.local_traces(request.list)) }
}

/// One node's part of [`TraceSpans`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SpanReport {
    spans: Vec<TraceSpan>,
    unrelated: usize,
    truncated: usize,
    batches: Vec<TraceId>,
    evicted_before: Option<TimestampMs>,
    is_disabled: bool,
}

impl Monitor {
    pub async fn find_append(&self, record: &RecordLocation) -> (Option<TraceId>, MissingNodes) {
        let (appends, missing) =
            self.gather_all(self, NODE_TIMEOUT, FindAppend { record: record.clone() }).await.partial();
        (appends.into_values().flatten().max().map(|(_, trace)| trace), missing)
    }

    pub async fn trace_spans(&self, traces: &[TraceId], record: Option<&RecordLocation>) -> TraceSpans {
        let request = GetSpans { traces: traces.to_vec(), record: record.cloned() };
        let (reports, missing) = self.gather_all(self, NODE_TIMEOUT, request).await.partial();
        let (mut all, mut seen) = (TraceSpans { missing, ..TraceSpans::default() }, HashSet::new());
        for (node, report) in reports {
            all.spans.extend(report.spans.into_iter().filter(|span| seen.insert(span.span)));
            all.unrelated += report.unrelated;
            all.truncated += report.truncated;
            all.batches.extend(report.batches);
            all.evicted_before.extend(report.evicted_before.map(|time| (node, time)));
            all.disabled.extend(report.is_disabled.then_some(node));
        }
        all.spans.sort_by_key(|span| span.start);
        all
    }

    pub async fn recent_traces(&self, list: TraceList) -> RecentTraces {
        let (lists, missing) = self.gather_all(self, NODE_TIMEOUT, ListTraces { list }).await.partial();
        let mut spans: Vec<TraceSpan> = lists.into_values().flatten().collect();
        list.rank(&mut spans, |span| (span.trace, span.start, span.end));
        RecentTraces { spans, missing }
    }

    pub(crate) fn local_append(&self, record: &RecordLocation) -> Option<(u64, TraceId)> {
        let (topic, partition) = (record.topic.as_str(), record.partition.get());
        let trace = self.spans.appended(Position { topic, partition, offset: record.offset.get() as i64 })?;
        let mut spans = self.spans.trace(trace);
        // A deleted topic of the same name had the same offsets, but other shards.
        if let Some(route) = self.routes().topics.get(&record.topic) {
            let shard = Value::from(route.partitions.get(partition as usize)?.shard.get());
            spans.retain(|span| span.attribute("messaging.flotilla.shard") == Some(&shard));
        }
        Some((spans.last()?.start, trace))
    }

    fn span_report(&self, GetSpans { traces, record }: &GetSpans) -> SpanReport {
        let is_member = |span: &Span| traces.contains(&span.context.trace);
        let is_linked_batch = |span: &Span| {
            span.name == PRODUCE && span.links.iter().any(|link| traces.contains(&link.context.trace))
        };
        let selected = self.spans.select(|span| is_member(span) || is_linked_batch(span));
        let (mut spans, batches): (Vec<_>, Vec<_>) = selected.into_iter().partition(|span| is_member(span));
        let total = spans.len();
        if let Some(record) = record {
            spans.retain(|span| !is_unrelated(span, record));
        }
        spans.sort_by_key(|span| !span.is_error());
        SpanReport {
            unrelated: total - spans.len(),
            truncated: spans.len().saturating_sub(SPANS_PER_NODE),
            spans: spans.iter().take(SPANS_PER_NODE).map(|span| convert(span, self.info.id)).collect(),
            batches: batches.iter().take(BATCHES_PER_NODE).map(|span| span.context.trace).collect(),
            evicted_before: self.spans.kept_since(),
            is_disabled: self.spans.is_disabled(),
        }
    }

    fn local_traces(&self, list: TraceList) -> Vec<TraceSpan> {
        let mut spans = self.spans.latest(LIST_SCAN_SPANS);
        spans.retain(|span| list.includes(span));
        list.rank(&mut spans, |span| (span.context.trace, span.start, span.end));
        spans.iter().map(|span| convert(span, self.info.id)).collect()
    }
}

impl TraceList {
    fn includes(self, span: &Span) -> bool {
        match self {
            Self::Latest | Self::Slowest => {
                span.parent.is_none()
                    || ["rpc.method", "http.route"].iter().any(|key| span.attribute(key).is_some())
            }
            Self::Failed => span.is_error(),
        }
    }

    /// Sorts the spans and keeps the first of each trace. `describe` returns a span's trace, start and end.
    fn rank<T>(self, spans: &mut Vec<T>, describe: impl Fn(&T) -> (TraceId, u64, u64)) {
        spans.sort_by_key(|span| {
            let (_, start, end) = describe(span);
            Reverse(if self == Self::Slowest { end.saturating_sub(start) } else { end })
        });
        let mut seen = HashSet::new();
        spans.retain(|span| seen.len() < LIST_LENGTH && seen.insert(describe(span).0));
    }
}

/// Whether the span is a delivery, settlement or dead-lettering of another record of the topic. These have no children.
fn is_unrelated(span: &Span, record: &RecordLocation) -> bool {
    let has =
        |key: &str, expected: &str| span.attribute(key).is_some_and(|value| value_text(value) == expected);
    let Some(offset) = span.attribute("messaging.flotilla.offset") else { return false };
    let is_same_position = *offset == Value::from(record.offset.get())
        && has("messaging.destination.partition.id", &record.partition.to_string());
    span.kind == SpanKind::Internal
        && has("messaging.destination.name", record.topic.as_str())
        && !is_same_position
}

fn convert(span: &Span, node: NodeId) -> TraceSpan {
    let event = |event: &Event| TraceEvent {
        name: event.name.to_string(),
        time: event.at,
        attributes: convert_attributes(&event.attributes),
    };
    TraceSpan {
        trace: span.context.trace,
        span: span.context.span,
        parent: span.parent,
        name: span.name.to_string(),
        kind: Some(span.kind),
        service: format!("node {node}"),
        start: span.start,
        end: span.end,
        attributes: convert_attributes(&span.attributes),
        events: span.events.iter().map(event).collect(),
        links: span.links.iter().map(|link| (link.context.trace, link.context.span)).collect(),
        failed: span.is_error(),
        status_message: match &span.status {
            SpanStatus::Unset => String::new(),
            SpanStatus::Error(message) => abbreviate(message, TEXT_MAX_BYTES),
        },
    }
}

fn convert_attributes(attributes: &[(&'static str, Value)]) -> Vec<(String, String)> {
    attributes
        .iter()
        .map(|(key, value)| ((*key).to_owned(), abbreviate(&value_text(value), TEXT_MAX_BYTES)))
        .collect()
}

#[cfg(test)]
mod tests;
