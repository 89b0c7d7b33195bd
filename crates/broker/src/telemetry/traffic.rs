//! The recent throughput and produce latency of this node.
//!
//! The history has no timer of its own. The periodic disk check and every query take a sample, which stores nothing if no
//! counter has changed. It uses only monotonic time, so clock skew between nodes does not matter.

mod latency;

pub(crate) use latency::Latencies;

use super::metrics::Metrics;
use flotilla_types::Monotonic;
use latency::LatencyCounters;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The resolution of the history.
pub const STEP: Duration = Duration::from_secs(5);
/// The length of the history: 15 minutes.
pub(crate) const STEPS: u32 = 180;
/// A shorter interval is extended by the next sample, which bounds the number of intervals.
const INTERVAL_MIN: Duration = Duration::from_millis(500);

/// Produced records, produced bytes, consumed records and consumed bytes.
type Counts<T> = [T; 4];

/// The traffic in a period of time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Volume {
    /// Fractional, because an interval between samples is divided among the steps that it overlaps.
    pub counts: Counts<f64>,
    pub latencies: Latencies,
}

impl Volume {
    pub fn add(&mut self, other: &Self) {
        self.add_counts(other, 1.0);
        self.latencies.merge(&other.latencies);
    }

    fn add_counts(&mut self, other: &Self, share: f64) {
        for (sum, count) in self.counts.iter_mut().zip(other.counts) {
            *sum += count * share;
        }
    }
}

#[derive(Debug)]
pub(crate) struct TrafficRecorder {
    metrics: Metrics,
    /// Bytes delivered to queue workers, which no metric counts.
    delivered_bytes: AtomicU64,
    /// Since the last sample. The metric's histogram is coarser, and its buckets cannot be read.
    latencies: LatencyCounters,
    started_at: Monotonic,
    history: Mutex<History>,
}

#[derive(Debug)]
struct History {
    sampled_at: Monotonic,
    totals: Counts<u64>,
    /// The intervals with traffic, oldest first.
    intervals: VecDeque<Interval>,
}

#[derive(Debug)]
struct Interval {
    from: Monotonic,
    to: Monotonic,
    volume: Volume,
}

impl TrafficRecorder {
    pub fn new(metrics: Metrics, now: Monotonic) -> Self {
        // The metrics may be older than this broker.
        let history = History { sampled_at: now, totals: totals(&metrics, 0), intervals: VecDeque::new() };
        Self {
            metrics,
            delivered_bytes: AtomicU64::new(0),
            latencies: LatencyCounters::new(),
            started_at: now,
            history: Mutex::new(history),
        }
    }

    pub fn record_produce(&self, latency: Duration) {
        self.latencies.record(latency);
    }

    pub fn record_delivery(&self, bytes: usize) {
        self.delivered_bytes.fetch_add(bytes as u64, Relaxed);
    }

    pub fn sample(&self, now: Monotonic) {
        let mut history = self.history.lock();
        if now <= history.sampled_at {
            return;
        }
        let current = totals(&self.metrics, self.delivered_bytes.load(Relaxed));
        let previous = std::mem::replace(&mut history.totals, current);
        let from = std::mem::replace(&mut history.sampled_at, now);
        let intervals = &mut history.intervals;
        while intervals.front().is_some_and(|oldest| now.since(oldest.to) > STEP * (STEPS + 2)) {
            intervals.pop_front();
        }
        let latencies = self.latencies.take();
        if current == previous && latencies.is_empty() {
            return;
        }
        let counts = std::array::from_fn(|index| current[index].saturating_sub(previous[index]) as f64);
        let volume = Volume { counts, latencies };
        match intervals.back_mut() {
            Some(last) if from.since(last.from) < INTERVAL_MIN => {
                last.to = now;
                last.volume.add(&volume);
            }
            _ => intervals.push_back(Interval { from, to: now, volume }),
        }
    }

    /// The steps since this node started, newest first. The newest one ended `age` ago.
    pub fn steps(&self, now: Monotonic, age: Duration) -> Vec<Volume> {
        self.sample(now);
        // Positions are in steps before the end of the newest step.
        let position = |at: Monotonic| (now.since(at).as_secs_f64() - age.as_secs_f64()) / STEP.as_secs_f64();
        let mut steps = vec![Volume::default(); (position(self.started_at) as usize).min(STEPS as usize)];
        for interval in &self.history.lock().intervals {
            let (newest, oldest) = (position(interval.to), position(interval.from));
            for (index, step) in
                steps.iter_mut().enumerate().take(oldest.ceil() as usize).skip(newest as usize)
            {
                let bounds = index as f64..(index + 1) as f64;
                let overlap = oldest.min(bounds.end) - newest.max(bounds.start);
                step.add_counts(&interval.volume, overlap / (oldest - newest));
                if bounds.contains(&f64::midpoint(newest, oldest)) {
                    step.latencies.merge(&interval.volume.latencies);
                }
            }
        }
        steps
    }
}

fn totals(metrics: &Metrics, delivered_bytes: u64) -> Counts<u64> {
    [
        metrics.produce_records.get(),
        metrics.produce_bytes.get(),
        metrics.fetch_records.get() + metrics.queue_deliveries.get(),
        metrics.fetch_bytes.get() + delivered_bytes,
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Monotonic {
        Monotonic(Duration::from_millis(ms))
    }

    fn records(steps: &[Volume]) -> Vec<u64> {
        steps.iter().map(|step| step.counts[0].round() as u64).collect()
    }

    #[test]
    fn a_steady_rate_is_steady_for_any_sampling_interval() {
        for interval_ms in [10, 1_000, 3_000, 7_000, 21_000] {
            let metrics = Metrics::default();
            metrics.produce_records.inc_by(1_000_000);
            let recorder = TrafficRecorder::new(metrics.clone(), at(0));
            for sample in 1..=21_000 / interval_ms {
                metrics.produce_records.inc_by(interval_ms);
                recorder.sample(at(sample * interval_ms));
            }
            let steps = recorder.steps(at(21_000), Duration::from_millis(700));
            assert_eq!(records(&steps), [5_000; 4], "every {interval_ms} ms");
        }
    }

    #[test]
    fn an_idle_node_stores_nothing_and_a_burst_stays_in_its_step() {
        let recorder = TrafficRecorder::new(Metrics::default(), at(0));
        (1..=12).for_each(|second| recorder.sample(at(second * 1_000)));
        assert_eq!(recorder.history.lock().intervals.capacity(), 0);
        recorder.metrics.produce_records.inc_by(40);
        recorder.record_produce(Duration::from_millis(2));
        recorder.sample(at(13_000));
        let steps = recorder.steps(at(20_000), Duration::ZERO);
        assert_eq!(records(&steps), [0, 40, 0, 0]);
        let has_latency: Vec<bool> = steps.iter().map(|step| !step.latencies.is_empty()).collect();
        assert_eq!(has_latency, [false, true, false, false]);
    }

    #[test]
    fn the_history_is_bounded() {
        let recorder = TrafficRecorder::new(Metrics::default(), at(0));
        for sample in 1..=20_000 {
            recorder.metrics.produce_records.inc();
            recorder.sample(at(sample * 100));
        }
        assert!(recorder.history.lock().intervals.len() < 2_000);
        assert_eq!(records(&recorder.steps(at(2_000_000), Duration::ZERO)), [50; STEPS as usize]);
    }
}
