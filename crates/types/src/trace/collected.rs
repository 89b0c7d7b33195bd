//! Spans that were collected from nodes or from a tracing backend, for display.

use super::{CONVERSATION_ID, SpanId, SpanKind, TraceId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A completed span.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceSpan {
    /// The trace ID.
    pub trace: TraceId,
    /// The span ID.
    pub span: SpanId,
    /// The parent span ID, or `None` for a root span.
    pub parent: Option<SpanId>,
    /// The span name.
    pub name: String,
    /// The span kind, or `None` if it was not recorded.
    pub kind: Option<SpanKind>,
    /// The service that recorded the span, such as `flotilla-node-1`.
    pub service: String,
    /// The start time in nanoseconds since the Unix epoch, by the service's clock.
    pub start: u64,
    /// The end time in nanoseconds since the Unix epoch. Never earlier than `start`.
    pub end: u64,
    /// The span attributes, as strings.
    pub attributes: Vec<(String, String)>,
    /// The span events, in chronological order.
    pub events: Vec<TraceEvent>,
    /// Links to related spans other than the parent.
    pub links: Vec<(TraceId, SpanId)>,
    /// Whether the span has an error status.
    pub failed: bool,
    /// A human-readable description of the error.
    pub status_message: String,
}

/// An event within a span.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceEvent {
    /// The event name.
    pub name: String,
    /// The event time in nanoseconds since the Unix epoch.
    pub time: u64,
    /// The event attributes, as strings.
    pub attributes: Vec<(String, String)>,
}

impl TraceSpan {
    /// The error type and message of a failed span.
    pub fn error_text(&self) -> String {
        let error_type =
            self.attributes.iter().find(|(key, _)| key == "error.type").map(|(_, value)| &**value);
        let message = Some(&*self.status_message).filter(|message| !message.is_empty());
        let parts: Vec<_> = error_type.into_iter().chain(message).collect();
        if parts.is_empty() { "failed".to_owned() } else { parts.join(": ") }
    }
}

/// The distinct correlation ids of the spans.
pub fn correlation_ids(spans: &[TraceSpan]) -> BTreeSet<&str> {
    let attributes = spans.iter().flat_map(|span| &span.attributes);
    attributes.filter(|(key, _)| key == CONVERSATION_ID).map(|(_, id)| id.as_str()).collect()
}
