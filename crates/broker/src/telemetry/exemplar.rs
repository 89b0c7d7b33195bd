//! Histograms of seconds whose buckets point to a trace of a request that fell into them.

use flotilla_types::trace::TraceId;
use flotilla_types::{Clock, TimestampMs};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::exemplar::HistogramWithExemplars;
use prometheus_client::metrics::histogram::exponential_buckets;
use std::time::{Duration, SystemTime};

/// What an exemplar says.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct TraceLabel {
    /// As in a `traceparent`.
    pub trace_id: String,
}

/// A trace to point to, and when its request was over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exemplar {
    /// Of a request that is sampled.
    pub trace: TraceId,
    /// Time of day.
    pub at: TimestampMs,
}

impl Exemplar {
    /// Of a request that is over now.
    pub fn now(trace: TraceId, clock: &dyn Clock) -> Self {
        Self { trace, at: clock.wall() }
    }
}

/// Bounds of latencies in seconds: 50 us to 26 s, each twice the one before.
fn buckets() -> impl Iterator<Item = f64> {
    exponential_buckets(0.000_05, 2.0, 20)
}

/// Seconds. Each bucket points to the newest traced request in it.
#[derive(Clone, Debug)]
pub struct Seconds(HistogramWithExemplars<TraceLabel>);

impl Default for Seconds {
    fn default() -> Self {
        Self(HistogramWithExemplars::new(buckets()))
    }
}

impl Seconds {
    /// One more.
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
