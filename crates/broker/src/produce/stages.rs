//! The latency histograms of a batch's stages.

use crate::telemetry::exemplar::{Exemplar, Seconds};
use crate::telemetry::metrics::{Metrics, StageLabel};
use std::sync::OnceLock;
use std::time::Duration;

/// The values of the `stage` label.
#[derive(Clone, Copy, Debug)]
pub(super) enum Timed {
    Admit,
    Check,
    Join,
    Append,
    Fsync,
    Replicate,
    Apply,
    Commit,
    Answer,
    Total,
}

const LABELS: [&str; Timed::Total as usize + 1] =
    ["admit", "check", "join", "append", "fsync", "replicate", "apply", "commit", "answer", "total"];

/// Looks up each histogram only once, because every batch uses most of them.
#[derive(Debug, Default)]
pub(crate) struct StageHistograms([OnceLock<Seconds>; LABELS.len()]);

impl StageHistograms {
    fn get(&self, metrics: &Metrics, stage: Timed) -> &Seconds {
        let label = StageLabel { stage: LABELS[stage as usize] };
        self.0[stage as usize].get_or_init(|| metrics.produce_stage_seconds.get_or_create_owned(&label))
    }
}

impl super::Writer {
    /// Records the duration of a stage, and its trace if it is sampled.
    pub(super) fn record_stage(&self, stage: Timed, took: Duration, exemplar: Option<Exemplar>) {
        self.stages.get(&self.metrics, stage).note(took, exemplar);
    }
}
