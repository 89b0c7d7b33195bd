//! Reports export problems when they start, change and end, instead of once per request.

use crate::LAST_MAX;
use crate::config::Signal;
use std::fmt;
use std::sync::Arc;

/// Receives the warnings of an exporter instead of the log.
pub type WarningHandler = Arc<dyn Fn(&str) + Send + Sync>;

pub(crate) struct Reporter {
    pub handler: Option<WarningHandler>,
    signal: Signal,
    endpoint: String,
    /// The summary of the current failure, without numbers.
    failure: Option<String>,
    /// Whether the last successful export had a warning.
    has_warned: bool,
}

impl Reporter {
    pub fn new(signal: Signal, endpoint: String) -> Self {
        Self { handler: None, signal, endpoint, failure: None, has_warned: false }
    }

    pub fn failed(&mut self, why: &str) {
        let summary: String = why.chars().take_while(|c| *c != ':').filter(|c| !c.is_ascii_digit()).collect();
        if self.failure.as_ref() == Some(&summary) {
            return;
        }
        self.failure = Some(summary);
        let (signal, endpoint) = (self.signal.name(), self.endpoint.as_str());
        match &self.handler {
            Some(handler) => handler(&format!("cannot export {signal} to {endpoint}: {why}")),
            None => tracing::warn!(endpoint, why, "cannot export {signal} to the collector"),
        }
    }

    pub fn rejected(&mut self, count: usize, reason: Option<&str>) {
        let items = if self.signal == Signal::Traces { "spans" } else { "data points" };
        self.failed(&format!("{count} {items} were rejected: {}", reason.unwrap_or("no reason given")));
    }

    /// Reports that the final flush timed out, unless the cause is already known.
    pub fn flush_timed_out(&mut self) {
        if self.failure.is_none() {
            self.failed(&format!("the final export did not complete within {LAST_MAX:?}"));
        }
    }

    pub fn succeeded(&mut self, warning: Option<&str>) {
        let (signal, endpoint) = (self.signal.name(), self.endpoint.as_str());
        if self.failure.take().is_some() {
            let export = if self.signal == Signal::Traces { "trace" } else { "metrics" };
            tracing::info!(endpoint, "{export} export to the collector has recovered");
        }
        if let Some(warning) = warning.filter(|_| !self.has_warned) {
            match &self.handler {
                Some(handler) => {
                    handler(&format!("{endpoint} accepted the {signal} with a warning: {warning}"));
                }
                None => {
                    tracing::warn!(endpoint, warning, "the collector accepted the {signal} with a warning");
                }
            }
        }
        self.has_warned = warning.is_some();
    }
}

impl fmt::Debug for Reporter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reporter").field("failure", &self.failure).finish_non_exhaustive()
    }
}
