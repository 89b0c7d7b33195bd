//! The `[telemetry]` table, and the standard `OTEL_…` variables that supply its defaults.

use flotilla_otlp::{Batching, Signal, Variables};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Resource attributes that identify the node. Dashboards and alerts depend on them.
const IDENTITY: [&str; 2] = ["service.instance.id", "messaging.flotilla.cluster_id"];

//MOVED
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
