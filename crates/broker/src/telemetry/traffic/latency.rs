//! Latency histograms that can be merged across nodes.
//!
//! Bucket `n` counts the latencies from 2^(n/4) to 2^((n+1)/4) microseconds. Nodes exchange these numbers, so the bounds
//! never change.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

const BUCKETS_PER_DOUBLING: f64 = 4.0;
/// The last bucket ends at 18 minutes, and also counts anything longer.
const BUCKETS: usize = 120;

/// A histogram that requests update concurrently.
#[derive(Debug)]
pub(super) struct LatencyCounters([AtomicU64; BUCKETS]);

impl LatencyCounters {
    pub fn new() -> Self {
        Self(std::array::from_fn(|_| AtomicU64::new(0)))
    }

    pub fn record(&self, latency: Duration) {
        let bucket = (latency.as_secs_f64() * 1e6).max(1.0).log2() * BUCKETS_PER_DOUBLING;
        self.0[(bucket as usize).min(BUCKETS - 1)].fetch_add(1, Relaxed);
    }

    /// Returns the counts and resets them.
    pub fn take(&self) -> Latencies {
        let used = self.0.iter().enumerate().filter(|(_, count)| count.load(Relaxed) > 0);
        Latencies(used.map(|(bucket, count)| (bucket as u8, count.swap(0, Relaxed))).collect())
    }
}

/// The counts of the buckets that are not empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Latencies(BTreeMap<u8, u64>);

impl Latencies {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn merge(&mut self, other: &Self) {
        for (bucket, count) in &other.0 {
            *self.0.entry(*bucket).or_default() += count;
        }
    }

    /// Interpolates within the bucket, so the error is below 19%. `None` if the histogram is empty.
    pub fn quantile(&self, quantile: f64) -> Option<Duration> {
        let mut rank = (self.0.values().sum::<u64>() as f64 * quantile).ceil() as u64;
        for (&bucket, &count) in &self.0 {
            if rank <= count {
                let position = f64::from(bucket) + (rank as f64 - 0.5) / count as f64;
                return Duration::try_from_secs_f64((position / BUCKETS_PER_DOUBLING).exp2() / 1e6).ok();
            }
            rank -= count;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn histogram(count: u32, latency: Duration) -> Latencies {
        let counters = LatencyCounters::new();
        (0..count).for_each(|_| counters.record(latency));
        counters.take()
    }

    #[test]
    fn a_quantile_weighs_each_node_by_its_requests() {
        let (fast, slow) = (Duration::from_millis(2), Duration::from_millis(900));
        for (slow_count, quantile, expected) in
            [(5, 0.99, fast), (20, 0.99, slow), (20, 0.5, fast), (2_000, 0.5, slow)]
        {
            let mut merged = histogram(1_000, fast);
            merged.merge(&histogram(slow_count, slow));
            let ratio = merged.quantile(quantile).unwrap().div_duration_f64(expected);
            assert!((0.84..1.19).contains(&ratio), "{slow_count} slow, quantile {quantile}: {ratio}");
        }
    }

    #[test]
    fn extreme_latencies_fall_into_the_outer_buckets() {
        assert_eq!(Latencies::default().quantile(0.5), None);
        assert_eq!(histogram(1, Duration::ZERO).0, BTreeMap::from([(0, 1)]));
        assert_eq!(histogram(1, Duration::MAX).0, BTreeMap::from([(119, 1)]));
    }
}
