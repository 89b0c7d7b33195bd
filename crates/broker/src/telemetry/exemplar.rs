//! Latency histograms with exemplars: each bucket refers to the trace of one of its requests.

use flotilla_types::trace::TraceId;
use flotilla_types::{Clock, TimestampMs};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::exemplar::HistogramWithExemplars;
use prometheus_client::metrics::histogram::exponential_buckets;
use std::time::{Duration, SystemTime};

/// The labels of an exemplar.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct TraceLabel {
    /// As in a `traceparent`.
    pub trace_id: String,
}

/// The trace of a request, and when the request completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exemplar {
    /// The trace of a sampled request.
    pub trace: TraceId,
    /// The wall-clock time.
    pub at: TimestampMs,
}

impl Exemplar {
    /// The exemplar of a request that has just completed.
    pub fn now(trace: TraceId, clock: &dyn Clock) -> Self {
        Self { trace, at: clock.wall() }
    }
}

/// The bucket bounds in seconds, which double from 50 us to 26 s.
fn buckets() -> impl Iterator<Item = f64> {
    exponential_buckets(0.000_05, 2.0, 20)
}

/// A histogram of seconds. Each bucket refers to its newest traced request.
#[derive(Clone, Debug)]
pub struct Seconds(HistogramWithExemplars<TraceLabel>);

impl Default for Seconds {
    fn default() -> Self {
        Self(HistogramWithExemplars::new(buckets()))
    }
}

impl Seconds {
    /// Records an observation.
    pub fn note(&self, took: Duration, exemplar: Option<Exemplar>) {
        let at = exemplar.and_then(|exemplar| {
            SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(exemplar.at.max(0).unsigned_abs()))
        });
        let label = exemplar.map(|exemplar| TraceLabel { trace_id: exemplar.trace.to_string() });
        self.0.observe(took.as_secs_f64(), label, at);
    }
}

impl prometheus_client::encoding::EncodeMetric for Seconds {
    fn encode(&self, encoder: prometheus_client::encoding::MetricEncoder) -> Result<(), std::fmt::Error> {
        self.0.encode(encoder)
    }

    fn metric_type(&self) -> prometheus_client::metrics::MetricType {
        self.0.metric_type()
    }
}

impl prometheus_client::metrics::TypedMetric for Seconds {
    const TYPE: prometheus_client::metrics::MetricType = prometheus_client::metrics::MetricType::Histogram;
}

#[cfg(test)]
mod tests {
    use super::*;
    use prometheus_client::registry::{Registry, Unit};

    #[test]
    fn a_bucket_points_to_its_newest_trace_and_forgets_it_for_no_untraced_request() {
        let seconds = Seconds::default();
        let exemplar = |id: u128| TraceId::new(id).map(|trace| Exemplar { trace, at: 1_700_000_000_000 });
        seconds.note(Duration::from_millis(1), exemplar(0xabc));
        seconds.note(Duration::from_millis(1), exemplar(0xdef));
        seconds.note(Duration::from_millis(1), None);
        seconds.note(Duration::from_secs(1), None);
        let mut registry = Registry::default();
        registry.register_with_unit("it", "It", Unit::Seconds, seconds);
        let mut page = String::new();
        prometheus_client::encoding::text::encode(&mut page, &registry).unwrap();
        let pointing: Vec<&str> = page.lines().filter(|line| line.contains(" # ")).collect();
        let wanted = "it_seconds_bucket{le=\"0.0016\"} 3 # {trace_id=\"00000000000000000000000000000def\"} 0.001 17000";
        assert!(matches!(pointing.as_slice(), [one] if one.starts_with(wanted)), "{page}");
    }
}
