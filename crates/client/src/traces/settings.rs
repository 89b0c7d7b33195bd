//! What is sampled, and where spans go.

use flotilla_types::trace::SpanSink;
use std::sync::Arc;

/// The tracing options of a client. Tracing is disabled by default: no spans are created, no context is sent,
/// and the `traceparent` headers of records pass through unchanged.
///
/// When tracing is enabled, a record with a sampled context in its `traceparent` header or
/// [parent](crate::Record::parent) is always traced, by both producers and consumers. [`Traces::ratio`]
/// applies to everything else.
#[derive(Clone, Debug, Default)]
pub struct Traces {
    pub(super) sink: Option<Arc<dyn SpanSink>>,
    pub(super) ratio: f64,
    pub(super) per_record: bool,
    pub(super) client_id: Option<String>,
    pub(super) relays: bool,
}

impl Traces {
    /// Disables tracing.
    pub fn off() -> Self {
        Self::default()
    }

    /// Enables tracing and sends spans to `sink`. With the `otlp` feature, this is usually the sink of an
    /// `Exporter`.
    pub fn to(sink: Arc<dyn SpanSink>) -> Self {
        Self { sink: Some(sink), ..Self::default() }
    }

    /// For an application whose own tracer creates all spans and headers. The sink receives the `send` spans, which that
    /// tracer must record with the same IDs. Other calls carry the context of [`within`](super::within).
    pub fn relayed(sink: Arc<dyn SpanSink>) -> Self {
        Self { relays: true, ..Self::to(sink) }
    }

    /// Sets the sampling ratio, from 0 to 1, for batches, fetches, transactions and calls that have no trace
    /// context. The default of 0 defers to the sink's ratio, which is usually 0.
    pub fn ratio(mut self, ratio: f64) -> Self {
        self.ratio = ratio;
        self
    }

    /// If true, each record of a sampled batch has its own `create` span, whose context is propagated with
    /// the record. Default false: all records of a batch share the context of its `send` span.
    pub fn per_record(mut self, per_record: bool) -> Self {
        self.per_record = per_record;
        self
    }

    /// Sets the `messaging.client.id` attribute of all spans. Default: none.
    pub fn client_id(mut self, id: impl Into<String>) -> Self {
        self.client_id = Some(id.into());
        self
    }
}
