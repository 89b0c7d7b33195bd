//! The metrics, log line and span of a pass.

use super::Compactor;
use super::error::Error;
use super::goal::Scope;
use super::pass::{self, Totals};
use super::routing::Target;
use crate::context::{Traced, traced};
use crate::telemetry::metrics::OutcomeLabel;
use flotilla_types::trace::SpanKind;

impl Compactor {
    /// Runs a pass and reports its outcome. `cause` is the reason why it starts.
    pub(super) async fn run_reported(
        &self,
        target: &Target,
        scope: Scope,
        cause: &'static str,
    ) -> Result<(), Error> {
        let core = &self.core;
        let (started, trace) = (core.clock.monotonic(), core.tracer.begin(None, 0.0).map(Traced::new));
        let mut totals = Totals::default();
        let result = traced(trace.clone(), Box::pin(pass::run(self, target, scope, &mut totals))).await;
        let ended = core.clock.monotonic();
        let (Target { topic, partition, .. }, Totals { removed_records, written_bytes }) = (target, totals);
        let outcome = match &result {
            Ok(()) => {
                let duration_ms = ended.since(started).as_millis() as u64;
                tracing::info!(%topic, %partition, cause, removed_records, written_bytes, duration_ms, "partition compacted");
                "completed"
            }
            Err(error @ Error::Interrupted(_)) => {
                tracing::info!(%topic, %partition, cause, why = %error, "compaction interrupted");
                "interrupted"
            }
            Err(error) => {
                tracing::warn!(%topic, %partition, cause, %error, "compaction failed");
                "failed"
            }
        };
        core.metrics.compaction_passes.get_or_create(&OutcomeLabel { outcome }).inc();
        core.metrics.compaction_removed_records.inc_by(removed_records);
        core.metrics.compaction_written_bytes.inc_by(written_bytes);
        if let Some(trace) = trace {
            let span = core
                .span(format!("compact {topic}"), SpanKind::Internal, trace.begun.place, (started, ended))
                .with("messaging.destination.name", topic.to_string())
                .with("messaging.destination.partition.id", partition.to_string())
                .with("messaging.flotilla.origin", trace.begun.origin.name())
                .with("messaging.flotilla.compaction.cause", cause)
                .with("messaging.flotilla.compaction.removed_records", removed_records);
            core.tracer.record(match &result {
                Ok(()) => span,
                Err(error) => span.failed(outcome, error.to_string()),
            });
        }
        result
    }
}
