//! Compares this node's clock with those of its peers, and reports the result.

use super::Admin;
use crate::core::clock::{ClockState, Reading, Sample, agreed, best_guess};
use crate::forward::{Wire, declare_request};
use flotilla_raft::Host;
use flotilla_types::{NodeId, ShardId};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use serde::{Deserialize, Serialize};
use std::mem::discriminant;
use std::sync::Arc;
use std::time::Duration;

/// Interval between two comparisons.
const INTERVAL: Duration = Duration::from_secs(2);
/// The same before the first result, which the node needs to act as a leader.
const STARTUP_INTERVAL: Duration = Duration::from_millis(20);
/// A slower response is too imprecise to use.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// If a majority is connected but does not respond for this long, the node starts with an unverified time.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(3);

/// Reads a node's clocks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ReadClock;

declare_request! {
    type ReadClock;
    wire: Wire::new("Clock", "Clock"),
    handle: |_, admin: &Admin| -> Reading { Ok(admin.cluster_clock.reading()) }
}

impl Admin {
    pub(crate) async fn run_clock_comparisons(self: Arc<Self>, host: Arc<Host>) {
        let (mut connected_at, mut reported) = (None, ClockState::InSync);
        loop {
            let peers = self.transport.peers().into_iter().filter(|node| *node != self.info.id);
            let peers: Vec<NodeId> = peers.collect();
            let online = 1 + peers.iter().filter(|node| self.is_connected(**node)).count();
            let now = self.clock.monotonic();
            // After a forced recovery, a minority of the nodes runs the controller.
            let has_controller = host
                .shard(ShardId::CONTROLLER)
                .is_some_and(|shard| shard.leadership().known().is_some() && shard.reaches_majority());
            let is_connected = online * 2 > peers.len() + 1 || has_controller;
            connected_at = is_connected.then(|| connected_at.unwrap_or(now));
            let is_overdue = connected_at.is_some_and(|at| now.since(at) >= STARTUP_TIMEOUT);
            self.compare_clocks(&host, &peers, is_overdue).await;
            if self.cluster_clock.is_compared() {
                self.report_clock(&mut reported);
                tokio::time::sleep(INTERVAL).await;
            } else {
                tokio::time::sleep(STARTUP_INTERVAL).await;
            }
        }
    }

    async fn compare_clocks(&self, host: &Host, peers: &[NodeId], is_overdue: bool) {
        let clock = &self.cluster_clock;
        let voters = 1 + peers.len();
        let mut requests = FuturesUnordered::new();
        for node in peers.iter().filter(|node| host.support(**node).online) {
            requests.push(self.sample_clock(*node));
        }
        let mut samples = vec![clock.sample(clock.reading(), self.clock.monotonic())];
        let mut has_agreed = false;
        loop {
            if let Some(anchor) = agreed(&samples, voters, clock.tolerance_ms()) {
                clock.set(anchor, true, voters == 1);
                has_agreed = true;
            }
            let Some(sample) = requests.next().await else { break };
            samples.extend(sample);
        }
        let has_majority = samples.len() * 2 > voters;
        // A verified anchor stays as it is: the own sample is a system clock that is merely close to it.
        if has_agreed || clock.verified().is_some() || !(has_majority || is_overdue) {
            return;
        }
        let shards = host.shards();
        let written = shards.iter().filter_map(|shard| shard.read(flotilla_machine::Shard::log_time)).max();
        if let Some((anchor, is_verified)) = best_guess(&samples, clock.anchor_of(written.unwrap_or(0))) {
            clock.set(anchor, is_verified, false);
        }
    }

    async fn sample_clock(&self, node: NodeId) -> Option<Sample> {
        let sent = self.clock.monotonic();
        match self.peers.exchange(node, &ReadClock, RESPONSE_TIMEOUT, RESPONSE_TIMEOUT).await {
            // A process that was suspended may see the response before the timeout.
            Ok(reading) if self.clock.monotonic().since(sent) <= RESPONSE_TIMEOUT => {
                Some(self.cluster_clock.sample(reading, sent))
            }
            _ => None,
        }
    }

    /// Updates the metrics, and logs a change of state.
    fn report_clock(&self, reported: &mut ClockState) {
        let state = self.cluster_clock.state();
        let ahead = self.logs_ahead().into_iter().map(|(_, ms)| ms).max().unwrap_or(0);
        self.metrics.clock_in_sync.set((state == ClockState::InSync).into());
        self.metrics.clock_offset_seconds.set(self.cluster_clock.offset_ms() as f64 / 1000.0);
        self.metrics.log_time_ahead_seconds.set(ahead / 1000);
        if discriminant(&state) != discriminant(&*reported) {
            if let Some(problem) = state.problem() {
                tracing::warn!(node = %self.info.id, problem, "clock is not in sync");
            } else {
                tracing::info!(node = %self.info.id, "clock is in sync again");
            }
        }
        *reported = state;
    }
}

#[cfg(test)]
mod tests;
