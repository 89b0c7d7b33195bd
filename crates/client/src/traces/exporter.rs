//! Spans of a program to a collector.

mod builder;

pub use builder::ExporterBuilder;

use crate::error::{Error, Result};
use crate::task::Owned;
use flotilla_otlp::{Batching, Collector, Counts, Queue};
use flotilla_types::trace::{Origin, Span, SpanSink};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::watch;

/// Exports spans to a collector. Any number of clients can share its [sink](Exporter::sink).
///
/// The client never blocks on the collector. Transient failures are retried. Spans are dropped and counted if
/// the queue (8,192 spans by default) is full or the collector does not accept them. Dropping the exporter
/// without calling [`close`](Exporter::close) discards the queued spans.
#[derive(Debug)]
pub struct Exporter {
    sink: Arc<Sink>,
    closing: watch::Sender<bool>,
    closed: watch::Receiver<bool>,
    _task: Owned,
}

/// Counts of exported and dropped spans.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SpanCounts {
    /// Spans that the collector accepted.
    pub exported: u64,
    /// Spans that were dropped because the queue was full.
    pub no_room: u64,
    /// Spans that were dropped because the collector rejected them or did not respond, or the exporter was
    /// closed.
    pub not_taken: u64,
    /// Malformed trace contexts in records, which were ignored.
    pub malformed: u64,
}

#[derive(Debug)]
struct Sink {
    queue: Queue,
    counted: Arc<Counted>,
    ratio: Option<f64>,
}

#[derive(Debug, Default)]
struct Counted {
    exported: AtomicU64,
    no_room: AtomicU64,
    not_taken: AtomicU64,
    malformed: AtomicU64,
}

impl Exporter {
    /// Starts exporting to the collector at `http://host:port` or `https://host:port` using OTLP over gRPC.
    /// `service` is the service name; if it is empty, `OTEL_SERVICE_NAME` or else `flotilla-client` applies. The
    /// standard `OTEL_…` variables supply the other settings. Must be called inside a tokio runtime.
    pub fn start(endpoint: &str, service: &str) -> Result<Self> {
        let builder = Self::builder("flotilla-client").endpoint(endpoint);
        let builder = if service.is_empty() { builder } else { builder.service_name(service) };
        builder
            .start()?
            .ok_or_else(|| Error::invalid("the collector endpoint is empty, expected http://host:4317"))
    }

    /// Returns a builder for an exporter with TLS files, headers or an endpoint from the environment.
    /// `default_service` is the service name unless a variable or the builder sets another.
    pub fn builder(default_service: &str) -> ExporterBuilder {
        ExporterBuilder::new(default_service)
    }

    fn spawn(collector: Collector, batching: Batching, ratio: Option<f64>) -> Self {
        let counted = Arc::new(Counted::default());
        let (queue, outgoing) =
            flotilla_otlp::spans::queue(batching, Arc::clone(&counted) as Arc<dyn Counts>);
        let (closing, mut ordered) = watch::channel(false);
        let (ended, closed) = watch::channel(false);
        let task = Owned::spawn(async move {
            outgoing.run(collector, async move { drop(ordered.wait_for(|closing| *closing).await) }).await;
            ended.send_replace(true);
        });
        Self { sink: Arc::new(Sink { queue, counted, ratio }), closing, closed, _task: task }
    }

    /// Returns the sampling ratio that the builder or `OTEL_TRACES_SAMPLER` has set.
    pub fn ratio(&self) -> Option<f64> {
        self.sink.ratio
    }

    /// Returns the span sink to pass to [`Traces::to`](super::Traces::to).
    pub fn sink(&self) -> Arc<dyn SpanSink> {
        Arc::clone(&self.sink) as Arc<dyn SpanSink>
    }

    /// Returns the number of spans exported and dropped so far.
    pub fn counts(&self) -> SpanCounts {
        let Counted { exported, no_room, not_taken, malformed } = &*self.sink.counted;
        let [exported, no_room, not_taken, malformed] =
            [exported, no_room, not_taken, malformed].map(|count| count.load(Ordering::Relaxed));
        SpanCounts { exported, no_room, not_taken, malformed }
    }

    /// Stops accepting spans and waits up to one second for the queued spans to be exported.
    pub async fn close(&self) -> SpanCounts {
        self.closing.send_replace(true);
        let mut closed = self.closed.clone();
        drop(closed.wait_for(|closed| *closed).await);
        self.counts()
    }
}

impl SpanSink for Sink {
    fn admits(&self, _: Origin) -> bool {
        true
    }

    fn record(&self, span: Span) {
        self.queue.push(Arc::new(span));
    }

    fn ratio(&self) -> f64 {
        self.ratio.unwrap_or(0.0)
    }

    fn malformed(&self) {
        self.counted.malformed.fetch_add(1, Ordering::Relaxed);
    }
}

impl Counts for Counted {
    fn exported(&self, spans: u64) {
        self.exported.fetch_add(spans, Ordering::Relaxed);
    }

    fn no_room(&self, spans: u64) {
        self.no_room.fetch_add(spans, Ordering::Relaxed);
    }

    fn not_taken(&self, spans: u64) {
        self.not_taken.fetch_add(spans, Ordering::Relaxed);
    }
}
