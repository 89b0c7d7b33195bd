//! Metrics on their way out: now and then, what a registry shows.
//!
//! The Prometheus page is the only source: the registry is written down as that page, and the page is read again, so names,
//! units, labels and values are the page's. Nothing is kept for a collector that does not take them: what counts up says
//! the same in the next round.

mod convert;
mod page;

use crate::{CALL_MAX, InvalidEndpoint, LAST_MAX, Service};
use convert::{Times, resource};
use flotilla_types::Clock;
use opentelemetry_proto::tonic::collector::metrics::v1::metrics_service_client::MetricsServiceClient;
use opentelemetry_proto::tonic::collector::metrics::v1::{
    ExportMetricsPartialSuccess, ExportMetricsServiceRequest,
};
use opentelemetry_proto::tonic::metrics::v1::{Metric, ResourceMetrics, ScopeMetrics};
use opentelemetry_proto::tonic::resource::v1::Resource;
use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;
use std::fmt::Debug;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tonic::transport::{Channel, Endpoint};

/// Hears what became of each round.
pub trait Counts: Send + Sync + Debug {
    /// The collector took it.
    fn taken(&self);

    /// The collector refused it, or a part of it, or did not answer; or the page could not be read.
    fn failed(&self);
}

/// A collector and the way to it; the connection is made with the first round.
#[derive(Debug)]
pub struct Collector {
    endpoint: String,
    client: MetricsServiceClient<Channel>,
    resource: Resource,
    clock: Arc<dyn Clock>,
    /// When everything that counts up began at 0, in nanoseconds since 1970.
    started: u64,
    /// When the last round was made that the collector took: exemplars before it are told.
    told: u64,
}

impl Collector {
    /// The collector at `http://host:port`, which hears of metrics as `service`'s. What counts up began with this
    /// call. Must be called inside a tokio runtime.
    pub fn new(endpoint: &str, service: &Service, clock: Arc<dyn Clock>) -> Result<Self, InvalidEndpoint> {
        InvalidEndpoint::check(endpoint)?;
        let channel = Endpoint::from_shared(endpoint.to_owned())
            .map_err(|error| InvalidEndpoint::new(endpoint, error.to_string()))?
            .connect_timeout(CALL_MAX)
            .connect_lazy();
        let client = MetricsServiceClient::new(channel);
        let started = now(&*clock);
        Ok(Self {
            endpoint: endpoint.to_owned(),
            client,
            resource: resource(service),
            clock,
            started,
            told: 0,
        })
    }

    /// Sends what `registry` shows every so often until `closing` is ready; then once more, for up to [`LAST_MAX`].
    /// A round that takes longer than the interval delays the next one: no two are under way.
    pub async fn run(
        mut self,
        registry: Arc<Registry>,
        every: Duration,
        counts: Arc<dyn Counts>,
        closing: impl Future<Output = ()>,
    ) {
        tokio::select! {
            biased;
            () = closing => {}
            () = self.forward(&registry, every, &*counts) => {}
        }
        let last = timeout(LAST_MAX, self.export(&registry)).await;
        count(&*counts, matches!(last, Ok(Ok(()))));
    }

    /// For ever.
    async fn forward(&mut self, registry: &Registry, every: Duration, counts: &dyn Counts) {
        let mut ticks = interval(every);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // The first comes at once, when there is nothing to say yet.
        ticks.tick().await;
        let mut failing = false;
        loop {
            ticks.tick().await;
            let sent = self.export(registry).await;
            count(counts, sent.is_ok());
            let endpoint = &self.endpoint;
            match &sent {
                Err(why) if !failing => {
                    tracing::warn!(endpoint, why, "cannot export metrics to the collector");
                }
                Ok(()) if failing => {
                    tracing::info!(endpoint, "metrics export to the collector has recovered");
                }
                _ => {}
            }
            failing = sent.is_err();
        }
    }

    /// One round, which ends within [`CALL_MAX`].
    async fn export(&mut self, registry: &Registry) -> Result<(), String> {
        let times = Times { started: self.started, told: self.told, now: now(&*self.clock) };
        let metrics = shown(registry, times)?;
        let scope = ScopeMetrics { scope: Some(convert::scope()), metrics, schema_url: String::new() };
        let of_process = ResourceMetrics {
            resource: Some(self.resource.clone()),
            scope_metrics: vec![scope],
            schema_url: String::new(),
        };
        let request = ExportMetricsServiceRequest { resource_metrics: vec![of_process] };
        let answer = timeout(CALL_MAX, self.client.export(request))
            .await
            .map_err(|_| format!("no response within {CALL_MAX:?}"))?
            .map_err(|status| status.to_string())?;
        self.told = times.now;
        match answer.into_inner().partial_success {
            Some(ExportMetricsPartialSuccess { rejected_data_points, error_message })
                if rejected_data_points > 0 =>
            {
                Err(format!("{rejected_data_points} data points were rejected: {error_message}"))
            }
            _ => Ok(()),
        }
    }
}

/// What a registry shows on its page.
fn shown(registry: &Registry, times: Times) -> Result<Vec<Metric>, String> {
    let mut page = String::new();
    encode(&mut page, registry).map_err(|_| "a metric cannot be encoded".to_owned())?;
    page::read(&page).and_then(|families| convert::families(&families, times)).map_err(|why| why.to_string())
}

fn count(counts: &dyn Counts, taken: bool) {
    if taken { counts.taken() } else { counts.failed() }
}

fn now(clock: &dyn Clock) -> u64 {
    clock.wall().max(0).unsigned_abs().saturating_mul(1_000_000)
}

#[cfg(test)]
mod tests;
