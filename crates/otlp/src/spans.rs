//! Spans on their way out: batches from a bounded queue, each given a while, none tried for ever.

use crate::convert::data;
use crate::{CALL_MAX, InvalidEndpoint, LAST_MAX, Service};
use flotilla_types::trace::Span;
use opentelemetry_otlp::{RetryPolicy, SpanExporter, WithExportConfig, WithTonicConfig};
use opentelemetry_sdk::trace::SpanExporter as _;
use std::fmt::Debug;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Spans of one call.
const BATCH_MAX_SPANS: usize = 512;
/// How long spans wait for company.
const LINGER: Duration = Duration::from_millis(200);
/// Pause after a call that failed; what comes meanwhile waits in the queue, or is dropped there.
const PAUSE: Duration = Duration::from_secs(1);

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
    }
}

/// The other end of the queue.
#[derive(Debug)]
pub struct Outgoing {
    spans: mpsc::Receiver<Arc<Span>>,
    counts: Arc<dyn Counts>,
}

/// A queue with room for so many spans, at least 1.
pub fn queue(spans: usize, counts: Arc<dyn Counts>) -> (Queue, Outgoing) {
    let (sender, receiver) = mpsc::channel(spans.max(1));
    (Queue { spans: sender, counts: Arc::clone(&counts) }, Outgoing { spans: receiver, counts })
}

/// A collector and the way to it; the connection is made with the first call.
#[derive(Debug)]
pub struct Collector {
    endpoint: String,
    exporter: SpanExporter,
}

impl Collector {
    /// The collector at `http://host:port`, which hears of spans as `service`'s. Must be called inside a tokio
    /// runtime.
    pub fn new(endpoint: &str, service: &Service) -> Result<Self, InvalidEndpoint> {
        InvalidEndpoint::check(endpoint)?;
        let exporter = SpanExporter::builder()
            .with_tonic()
            .with_endpoint(endpoint)
            .with_timeout(CALL_MAX)
            .with_retry_policy(RetryPolicy::default().with_max_retries(0))
            .build();
        let mut exporter = exporter.map_err(|error| InvalidEndpoint::new(endpoint, error.to_string()))?;
        exporter.set_resource(&service.resource());
        Ok(Self { endpoint: endpoint.to_owned(), exporter })
    }

    async fn take(&self, batch: &[Arc<Span>]) -> Result<(), String> {
        let spans = batch.iter().map(|span| data(span)).collect();
        // Its own deadline is not enough: connecting is not part of it.
        match tokio::time::timeout(CALL_MAX, self.exporter.export(spans)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(format!("no response within {CALL_MAX:?}")),
        }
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
    pub async fn run(mut self, collector: Collector, closing: impl Future<Output = ()>) {
        // A batch is kept until it is answered: one that was on its way when the end came is sent once more.
        let mut batch = Vec::new();
        let ended = {
            let forward = self.forward(&collector, &mut batch);
            tokio::select! {
                biased;
                () = closing => false,
                () = forward => true,
            }
        };
        self.spans.close();
        if !ended {
            let _ = tokio::time::timeout(LAST_MAX, self.drain(&collector, &mut batch)).await;
        }
        let left = batch.len() + self.spans.len();
        if left > 0 {
            self.counts.not_taken(left as u64);
        }
    }

    /// Until every queue is gone.
    async fn forward(&mut self, collector: &Collector, batch: &mut Vec<Arc<Span>>) {
        let mut failing = false;
        while self.spans.recv_many(batch, BATCH_MAX_SPANS).await > 0 {
            if batch.len() < BATCH_MAX_SPANS {
                tokio::time::sleep(LINGER).await;
                self.fill(batch);
            }
            self.counts.waiting(self.spans.len());
            let sent = self.send(collector, batch).await;
            let endpoint = &collector.endpoint;
            match &sent {
                Err(why) if !failing => {
                    tracing::warn!(endpoint, why, "cannot export traces to the collector; spans are dropped");
                }
                Ok(()) if failing => tracing::info!(endpoint, "trace export to the collector has recovered"),
                _ => {}
            }
            failing = sent.is_err();
            if failing {
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    /// Until nothing is left, or the collector does not take it.
    async fn drain(&mut self, collector: &Collector, batch: &mut Vec<Arc<Span>>) {
        loop {
            self.fill(batch);
            if batch.is_empty() || self.send(collector, batch).await.is_err() {
                return;
            }
        }
    }

    fn fill(&mut self, batch: &mut Vec<Arc<Span>>) {
        while batch.len() < BATCH_MAX_SPANS
            && let Ok(span) = self.spans.try_recv()
        {
            batch.push(span);
        }
    }

    async fn send(&self, collector: &Collector, batch: &mut Vec<Arc<Span>>) -> Result<(), String> {
        let sent = collector.take(batch).await;
        let count = batch.len() as u64;
        batch.clear();
        match &sent {
            Ok(()) => self.counts.exported(count),
            Err(_) => self.counts.not_taken(count),
        }
        sent
    }
}

#[cfg(test)]
mod tests;
