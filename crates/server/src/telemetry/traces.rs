//! What becomes of spans: a cap per second, a ring of recent ones, a bounded queue to the exporter.
//!
//! Recording a span never waits: one counter, one short lock, one attempt at the queue. A collector that
//! is slow, hangs or is not there costs spans, which are counted, and nothing else.

use crate::config::Traces;
use crate::metrics::{Metrics, TraceDropLabel, TraceLabels};
use crate::telemetry::conventions;
use flotilla_broker::telemetry::span_ring::Ring;
use flotilla_otlp::{Outgoing, Queue};
use flotilla_types::trace::{Origin, Span, SpanSink, Tracer};
use flotilla_types::{Clock, Random};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Spans that a trace is expected to have on one node: with less room than this under the cap, none is begun, so
/// that traces are whole or not there.
const TRACE_SPANS: u64 = 12;

/// The node's spans.
#[derive(Debug)]
pub struct Collected {
    settings: Traces,
    ring: Arc<Ring>,
    queue: Option<Queue>,
    rate: Rate,
    metrics: Metrics,
}

impl Collected {
    /// As `settings` say; with the exporter's end of the queue, if there is to be one.
    pub fn new(settings: &Traces, clock: Arc<dyn Clock>, metrics: Metrics) -> (Arc<Self>, Option<Outgoing>) {
        let exports = settings.collector.is_enabled();
        let made = || flotilla_otlp::spans::queue(settings.batching, Arc::new(metrics.clone()));
        let (queue, spans) = exports.then(made).unzip();
        let rate = Rate { clock, max: u64::from(settings.max_spans_per_second), window: AtomicU64::new(0) };
        let ring = Arc::new(Ring::new(settings.ring_spans as usize));
        (Arc::new(Self { settings: settings.clone(), ring, queue, rate, metrics }), spans)
    }

    /// The tracer whose spans come here; off if spans are neither exported nor kept.
    pub fn tracer(self: &Arc<Self>, clock: Arc<dyn Clock>, random: Arc<dyn Random>) -> Tracer {
        if self.queue.is_none() && self.settings.ring_spans == 0 {
            return Tracer::off();
        }
        Tracer::new(Arc::clone(self) as Arc<dyn SpanSink>, clock, random)
    }

    /// Recent spans.
    pub fn ring(&self) -> &Arc<Ring> {
        &self.ring
    }
}

impl SpanSink for Collected {
    fn admits(&self, origin: Origin) -> bool {
        let admitted = self.rate.has_room(TRACE_SPANS);
        let result = if admitted { "sampled" } else { "capped" };
        let labels = TraceLabels { origin: origin.name(), result };
        self.metrics.trace_requests.get_or_create(&labels).inc();
        admitted
    }

    fn record(&self, span: Span) {
        if !self.rate.take() {
            self.metrics.trace_dropped.get_or_create(&TraceDropLabel { reason: "rate" }).inc();
            return;
        }
        self.metrics.trace_spans.inc();
        let span = Arc::new(conventions::complete(span));
        self.ring.push(Arc::clone(&span), self.rate.clock.wall());
        if let Some(queue) = &self.queue {
            queue.push(span);
        }
    }

    fn malformed(&self) {
        self.metrics.trace_malformed.inc();
    }

    fn ratio(&self) -> f64 {
        self.settings.sample_ratio
    }

    fn slow(&self) -> Option<Duration> {
        (!self.settings.slow.is_zero()).then_some(self.settings.slow)
    }
}

/// At most so many in each second of the monotonic clock.
#[derive(Debug)]
struct Rate {
    clock: Arc<dyn Clock>,
    max: u64,
    /// Low 32 bits of the second in the upper half, what was taken in it in the lower.
    window: AtomicU64,
}

impl Rate {
    fn second(&self) -> u64 {
        self.clock.monotonic().0.as_secs() & u64::from(u32::MAX)
    }

    fn taken(window: u64, second: u64) -> u64 {
        if window >> 32 == second { window & u64::from(u32::MAX) } else { 0 }
    }

    fn has_room(&self, spans: u64) -> bool {
        let taken = Self::taken(self.window.load(Ordering::Relaxed), self.second());
        // Where the cap itself is smaller than a trace, the first of each second may begin.
        taken == 0 || taken + spans <= self.max
    }

    fn take(&self) -> bool {
        let second = self.second();
        let next = |window| {
            let taken = Self::taken(window, second);
            (taken < self.max).then_some(second << 32 | (taken + 1))
        };
        self.window.fetch_update(Ordering::Relaxed, Ordering::Relaxed, next).is_ok()
    }
}

#[cfg(test)]
mod tests;
