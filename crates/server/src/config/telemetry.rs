//! The `[telemetry]` table, and the standard `OTEL_…` variables that supply its defaults.

use flotilla_http_client::Url;
use flotilla_otlp::{Batching, Signal, Variables};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Resource attributes that identify the node. Dashboards and alerts depend on them.
const IDENTITY: [&str; 2] = ["service.instance.id", "messaging.flotilla.cluster_id"];

/// What the node tells collectors.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Telemetry {
    /// The `[telemetry.traces]` table.
    pub traces: Traces,
    /// The `[telemetry.metrics]` table.
    pub metrics: MetricsExport,
    /// The attributes from `OTEL_RESOURCE_ATTRIBUTES`.
    #[serde(skip)]
    pub resource: BTreeMap<String, String>,
    /// Warnings about the `OTEL_…` variables.
    #[serde(skip)]
    ignored: Vec<String>,
}

/// Where metrics are sent, besides the page at `/metrics`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)] // `load` rejects unknown keys, which serde cannot do with `flatten`.
pub struct MetricsExport {
    /// The connection to the collector.
    #[serde(flatten)]
    pub collector: flotilla_otlp::Config,
    /// Pause between two rounds. Default 15s, as often as lags are measured; 1s to 1h.
    #[serde(with = "flotilla_types::duration")]
    pub interval: Duration,
}

/// Which requests are traced, and where their spans go.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default)] // `load` rejects unknown keys, which serde cannot do with `flatten`.
pub struct Traces {
    /// The connection to the collector.
    #[serde(flatten)]
    pub collector: flotilla_otlp::Config,
    /// `service.name` of this node's spans and metrics. Default empty: `flotilla-node-` and its id, so that each node is
    /// a service of its own.
    pub service_name: String,
    /// Share of batches without a trace context that are sampled where their topic does not say it, 0 to 1.
    /// Default 0.
    pub sample_ratio: f64,
    /// Most spans recorded in any second; when it is reached, no more requests are sampled. Default 2000.
    pub max_spans_per_second: u32,
    /// A request that takes this long becomes a trace afterwards, and so does one that fails. Default 1s; 0s
    /// stands for no limit on time.
    #[serde(with = "flotilla_types::duration")]
    pub slow: Duration,
    /// Newest spans kept in memory for `flotilla trace`. Default 8192, some 8 MiB; 0 keeps none.
    pub ring_spans: u32,
    /// The URL at which browsers reach the Jaeger UI, for links from the console. Default empty: no links.
    pub jaeger_url: String,
    /// The export queue and its batches.
    #[serde(flatten)]
    pub batching: Batching,
}

impl Default for Traces {
    fn default() -> Self {
        Self {
            collector: flotilla_otlp::Config::default(),
            service_name: String::new(),
            sample_ratio: 0.0,
            max_spans_per_second: 2000,
            slow: Duration::from_secs(1),
            ring_spans: 8192,
            jaeger_url: String::new(),
            batching: Batching::default(),
        }
    }
}

impl Default for MetricsExport {
    fn default() -> Self {
        Self { collector: flotilla_otlp::Config::default(), interval: Duration::from_secs(15) }
    }
}

impl Traces {
    /// `jaeger_url` without a trailing slash, or the reason why it is invalid.
    pub fn jaeger_base(&self) -> Result<Option<&str>, &'static str> {
        match self.jaeger_url.as_str() {
            "" => Ok(None),
            url if url.contains(['?', '#']) => Err("has a query or a fragment"),
            url => Url::parse(url).map(|_| Some(url.trim_end_matches('/'))),
        }
    }

    /// What this node's spans and metrics are told apart by.
    pub fn service_name(&self, node: u32) -> String {
        if self.service_name.is_empty() { format!("flotilla-node-{node}") } else { self.service_name.clone() }
    }
}

impl Telemetry {
    /// Applies the `OTEL_…` variables to the settings that are not `explicit`, which lists dotted keys and their origins.
    pub(super) fn apply_variables<'a>(
        &mut self,
        environment: Vec<(String, String)>,
        explicit: impl Iterator<Item = (&'a str, &'a str)>,
    ) {
        let mut variables = Variables::new(environment);
        for (key, place) in explicit {
            if let Some(name) = key.strip_prefix("telemetry.") {
                variables.set_explicit(name, format!("{key} ({place})"));
            }
        }
        let Self { traces, metrics, .. } = self;
        variables.collector(Signal::Traces, &mut traces.collector);
        variables.collector(Signal::Metrics, &mut metrics.collector);
        variables.batching(&mut traces.batching);
        traces.sample_ratio = variables.sample_ratio().unwrap_or(traces.sample_ratio);
        metrics.interval = variables.interval().unwrap_or(metrics.interval);
        let (name, resource) = variables.resource(&IDENTITY);
        if let Some(name) = name {
            traces.service_name = name;
        }
        self.resource = resource;
        self.ignored = variables.warnings();
    }

    /// The collector settings of each signal, with the name of their table.
    pub(super) fn collectors(&self) -> [(&'static str, &flotilla_otlp::Config); 2] {
        [("telemetry.traces", &self.traces.collector), ("telemetry.metrics", &self.metrics.collector)]
    }

    /// Ignored variables and likely mistakes, none of which prevent a start.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = self.ignored.clone();
        for (table, collector) in self.collectors() {
            warnings.extend(collector.warnings().iter().map(|warning| format!("{table}: {warning}")));
        }
        warnings
    }
}

#[cfg(test)]
mod tests;
