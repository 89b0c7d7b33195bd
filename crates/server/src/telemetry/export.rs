//! The node's side of the OTLP export: its name for the collector, and the metrics of the export itself.

use crate::config::{MetricsExport, Telemetry};
use crate::metrics::{Metrics, ResultLabel, TraceDropLabel};
use crate::shutdown::{Phase, Phases};
use flotilla_otlp::{Collector, Config, Counts, Outgoing, Service, metrics};
use flotilla_types::Clock;
use prometheus_client::registry::Registry;
use std::sync::Arc;

/// How this process is named to a collector.
pub fn service(settings: &Telemetry, node: u32, cluster: &str) -> Service {
    let mut service = Service::new(settings.traces.service_name(node), node.to_string());
    service.attributes.extend(settings.resource.clone());
    service.with("messaging.flotilla.cluster_id", cluster)
}

/// Sends what comes through the queue until the node closes.
pub async fn run(config: Config, service: Service, spans: Outgoing, phases: Phases) {
    match Collector::new(&config, &service) {
        Ok(collector) => spans.run(collector, async { phases.reached(Phase::Closing).await }).await,
        Err(error) => tracing::error!(%error, "traces are not exported"),
    }
}

/// Sends what the page shows, now and then, until the node closes.
pub async fn send_metrics(
    settings: MetricsExport,
    service: Service,
    registry: Arc<Registry>,
    counts: Metrics,
    clock: Arc<dyn Clock>,
    phases: Phases,
) {
    match metrics::Collector::new(&settings.collector, &service, clock) {
        Ok(collector) => {
            let closing = async { phases.reached(Phase::Closing).await };
            collector.run(registry, settings.interval, Arc::new(counts), closing).await;
        }
        Err(error) => tracing::error!(%error, "metrics are not exported"),
    }
}

impl metrics::Counts for Metrics {
    fn taken(&self) {
        self.metrics_exports.get_or_create(&ResultLabel { result: "taken" }).inc();
    }

    fn failed(&self) {
        self.metrics_exports.get_or_create(&ResultLabel { result: "failed" }).inc();
    }
}

impl Counts for Metrics {
    fn exported(&self, spans: u64) {
        self.trace_exported.inc_by(spans);
    }

    fn no_room(&self, spans: u64) {
        self.trace_dropped.get_or_create(&TraceDropLabel { reason: "queue" }).inc_by(spans);
    }

    fn not_taken(&self, spans: u64) {
        self.trace_dropped.get_or_create(&TraceDropLabel { reason: "export" }).inc_by(spans);
    }

    fn waiting(&self, spans: usize) {
        self.trace_queue.set(spans as i64);
    }
}
