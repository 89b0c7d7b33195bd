//! The throughput and produce latency of the cluster: the sum of the nodes' histories.

use super::{MissingNodes, Monitor, NODE_TIMEOUT};
use crate::forward::{Wire, declare_request};
use crate::telemetry::traffic::{STEP, STEPS, Volume};
use flotilla_types::{NodeId, TimestampMs};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const STEP_MS: i64 = STEP.as_millis() as i64;

/// The steps that nodes have reported, by their number since the Unix epoch. They are kept so that the past does not change
/// when a node stops or restarts.
pub(super) type ReceivedSteps = BTreeMap<i64, BTreeMap<NodeId, Volume>>;

/// The traffic of the last 15 minutes.
#[derive(Debug)]
pub struct Traffic {
    /// One point per [`STEP`], oldest first, up to the last completed step. `None` if no node has data for it.
    pub points: Vec<Option<TrafficPoint>>,
    /// The end of the last step.
    pub end: TimestampMs,
    /// The nodes that did not report.
    pub missing: MissingNodes,
}

/// The traffic in one step.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TrafficPoint {
    /// Acknowledged records.
    pub produced: Throughput,
    /// Records that were fetched, or delivered to queue workers.
    pub consumed: Throughput,
    /// The median produce latency. `None` if no batch was acknowledged.
    pub p50: Option<Duration>,
    /// The 99th percentile of the produce latency.
    pub p99: Option<Duration>,
    /// Whether the data of a node is missing, so that the rates are lower bounds.
    pub is_partial: bool,
}

/// Rates per second.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Throughput {
    /// Records per second.
    pub records: f64,
    /// Bytes per second.
    pub bytes: f64,
}

declare_request! {
    /// Returns a node's history, newest step first. That step ended `age_ms` ago.
    struct GetTraffic { age_ms: u64 }
    wire: Wire::new("Traffic", "Traffic"),
    handle: |request, monitor: &Monitor| -> Vec<Volume> {
        Ok(monitor.traffic.steps(monitor.clock.monotonic(), Duration::from_millis(request.age_ms)))
    }
}

impl Monitor {
    pub async fn cluster_traffic(&self) -> Arc<Traffic> {
        self.traffic_cache.get(&*self.clock, (self.clock.wall() / STEP_MS) as u64, self.load_traffic()).await
    }

    async fn load_traffic(&self) -> Traffic {
        let now = self.clock.wall();
        let (current, age_ms) = (now / STEP_MS, (now % STEP_MS) as u64);
        let window = current - i64::from(STEPS)..current;
        let (histories, missing) = self.gather_all(self, NODE_TIMEOUT, GetTraffic { age_ms }).await.partial();
        let members: Vec<NodeId> = histories.keys().chain(missing.keys()).copied().collect();
        let mut received = self.received_steps.lock();
        received.retain(|step, _| window.contains(step));
        for (node, history) in histories {
            for (step, volume) in window.clone().rev().zip(history) {
                received.entry(step).or_default().insert(node, volume);
            }
        }
        let points = window.map(|step| received.get(&step).map(|volumes| point(volumes, &members))).collect();
        Traffic { points, end: current * STEP_MS, missing }
    }
}

fn point(volumes: &BTreeMap<NodeId, Volume>, members: &[NodeId]) -> TrafficPoint {
    let mut sum = Volume::default();
    volumes.values().for_each(|volume| sum.add(volume));
    let [produced_records, produced_bytes, consumed_records, consumed_bytes] =
        sum.counts.map(|count| count / STEP.as_secs_f64());
    TrafficPoint {
        produced: Throughput { records: produced_records, bytes: produced_bytes },
        consumed: Throughput { records: consumed_records, bytes: consumed_bytes },
        p50: sum.latencies.quantile(0.5),
        p99: sum.latencies.quantile(0.99),
        is_partial: members.iter().any(|node| !volumes.contains_key(node)),
    }
}
