//! Spans on their way out: batches from a bounded queue, each given a while, none tried for ever.
//!
//! The span processor of the OpenTelemetry SDK is not used. It reports dropped spans only in its own log, and expects spans
//! to be created while a request is in progress, whereas Flotilla builds them from timestamps afterwards.

mod encoder;

use crate::exporter::{Batch, Exporter, Outcome};
use crate::{Batching, Config, InvalidSetting, LAST_MAX, Service, Signal, WarningHandler};
use bytes::Bytes;
use encoder::Encoder;
use flotilla_types::trace::Span;
use std::fmt::Debug;
use std::future::Future;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// A batch that is still throttled after this time is dropped. Other retries end sooner, at the limit of attempts.
const RETRY_MAX: Duration = Duration::from_secs(900);

/// Hears what became of spans.
pub trait Counts: Send + Sync + Debug {
    /// The collector took so many.
    fn exported(&self, spans: u64);

    /// So many found no room in the queue.
    fn no_room(&self, spans: u64);

    /// So many were lost on their way: the collector refused them, did not answer, or the process ended first.
    fn not_taken(&self, spans: u64);

    /// So many wait.
    fn waiting(&self, _spans: usize) {}
}

/// Where spans are handed over. Clones are the same.
#[derive(Clone, Debug)]
pub struct Queue {
    spans: mpsc::Sender<Arc<Span>>,
    counts: Arc<dyn Counts>,
}

impl Queue {
    /// Takes a span, or counts it as lost if there is no room. Does not block.
    pub fn push(&self, span: Arc<Span>) {
        if self.spans.try_send(span).is_err() {
            self.counts.no_room(1);
        }
        // The queue also grows while the exporter is retrying.
        self.counts.waiting(self.spans.max_capacity() - self.spans.capacity());
    }
}

/// The other end of the queue.
#[derive(Debug)]
pub struct Outgoing {
    spans: mpsc::Receiver<Arc<Span>>,
    batching: Batching,
    counts: Arc<dyn Counts>,
}

/// Creates both ends of a queue.
pub fn queue(batching: Batching, counts: Arc<dyn Counts>) -> (Queue, Outgoing) {
    let (sender, receiver) = mpsc::channel(batching.queue_spans.max(1) as usize);
    (Queue { spans: sender, counts: Arc::clone(&counts) }, Outgoing { spans: receiver, batching, counts })
}

/// The destination of spans. It connects with the first request.
#[derive(Debug)]
pub struct Collector {
    exporter: Exporter,
    encoder: Encoder,
}

impl Collector {
    /// Exports the spans of `service`.
    pub fn new(config: &Config, service: &Service) -> Result<Self, InvalidSetting> {
        let exporter = Exporter::new(Signal::Traces, config)?;
        let encoder = Encoder::new(service).map_err(|why| InvalidSetting { key: "exporter", why })?;
        Ok(Self { exporter, encoder })
    }

    /// Passes warnings to `handler` instead of logging them.
    pub fn on_warning(&mut self, handler: WarningHandler) {
        self.exporter.reporter.handler = Some(handler);
    }
}

impl Outgoing {
    /// Spans that wait.
    pub fn len(&self) -> usize {
        self.spans.len()
    }

    /// Whether none does.
    pub fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    /// Sends what comes through the queue until `closing` is ready or every [`Queue`] is gone; then what is there
    /// gets [`LAST_MAX`] to leave, and what comes later comes too late.
    pub async fn run(mut self, mut collector: Collector, closing: impl Future<Output = ()>) {
        let is_closing = collector.exporter.closing.clone();
        // The request in flight continues, because sending it again would duplicate its spans.
        let deadline = async {
            closing.await;
            is_closing.send_replace(true);
            tokio::time::sleep(LAST_MAX).await;
        };
        tokio::select! {
            biased;
            () = deadline => collector.exporter.reporter.flush_timed_out(),
            () = self.forward(&mut collector) => {}
        }
        self.spans.close();
        if !self.is_empty() {
            self.counts.not_taken(self.len() as u64);
        }
    }

    /// Exports batches until the queue is closed and empty, or the collector is unavailable during shutdown.
    async fn forward(&mut self, collector: &mut Collector) {
        let Collector { exporter, encoder } = collector;
        let mut closing = exporter.closing.subscribe();
        loop {
            let counts = Arc::clone(&self.counts);
            let mut batch = SpanBatch { spans: Vec::new(), accepted: AtomicUsize::new(0), encoder, counts };
            self.fill(&mut batch.spans, 1, &mut closing).await;
            if batch.spans.is_empty() {
                return;
            }
            let Batching { batch_spans, batch_delay, .. } = self.batching;
            tokio::time::timeout(
                batch_delay,
                self.fill(&mut batch.spans, batch_spans as usize, &mut closing),
            )
            .await
            .ok();
            self.counts.waiting(self.len());
            if exporter.export(&batch, RETRY_MAX).await == Outcome::Abandoned && *closing.borrow() {
                return;
            }
        }
    }

    /// Receives spans until `batch` has `size` of them or the queue has ended. Closes the queue at shutdown.
    async fn fill(&mut self, batch: &mut Vec<Arc<Span>>, size: usize, closing: &mut watch::Receiver<bool>) {
        while batch.len() < size {
            if *closing.borrow_and_update() {
                self.spans.close();
            }
            let missing = size - batch.len();
            tokio::select! {
                received = self.spans.recv_many(batch, missing) => {
                    if received == 0 {
                        return;
                    }
                }
                _ = closing.changed() => {}
            }
        }
    }
}

/// Spans that have left the queue. Dropping the batch counts those that the collector has not accepted.
struct SpanBatch<'a> {
    spans: Vec<Arc<Span>>,
    accepted: AtomicUsize,
    encoder: &'a Encoder,
    counts: Arc<dyn Counts>,
}

impl Batch for SpanBatch<'_> {
    fn count(&self) -> usize {
        self.spans.len()
    }

    fn encode(&self, items: Range<usize>) -> impl Future<Output = Result<Bytes, String>> + Send {
        self.encoder.encode(&self.spans[items])
    }

    fn accepted(&self, count: usize) {
        self.accepted.fetch_add(count, Ordering::Relaxed);
        self.counts.exported(count as u64);
    }
}

impl Drop for SpanBatch<'_> {
    fn drop(&mut self) {
        let lost = self.spans.len() - *self.accepted.get_mut();
        if lost > 0 {
            self.counts.not_taken(lost as u64);
        }
    }
}

#[cfg(test)]
mod tests;
