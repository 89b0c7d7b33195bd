//! Passes over a leader that has stopped responding, so that it does not delay the jobs of other partitions.
//!
//! A request may be slow because of its commit. So while one is pending, its node is probed with a request that needs no
//! disk. The node is *silent* while a probe is overdue.

use super::isolation::GetLoad;
use crate::queue::QueueManager;
use crate::queue::table::NO_STREAM;
use flotilla_types::{GroupId, Monotonic, NodeId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// A probe is overdue after this time, or after this many times the duration of the previous one if that is longer.
const OVERDUE_MIN: Duration = Duration::from_millis(200);
const ROUND_TRIPS: u32 = 4;
/// The duration of a probe counts for this long.
const REMEMBERED_FOR: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Default)]
pub(in crate::queue) struct Probes(Arc<Mutex<BTreeMap<NodeId, Probe>>>);

#[derive(Clone, Copy, Debug, Default)]
struct Probe {
    /// When the one in flight is overdue.
    overdue_at: Option<Monotonic>,
    /// When the last response arrived, and how long it took.
    answered: (Monotonic, Duration),
}

impl QueueManager {
    /// Returns `None`, and drops the request, if its node is silent.
    pub(super) async fn unless_silent<T>(
        &self,
        node: NodeId,
        group: &GroupId,
        request: impl Future<Output = T>,
    ) -> Option<T> {
        if node == self.info.id {
            return Some(request.await);
        }
        let mut request = std::pin::pin!(request);
        while !self.is_silent(node) {
            match tokio::time::timeout(CHECK_INTERVAL, &mut request).await {
                Ok(response) => return Some(response),
                Err(_) => self.probe(node, group),
            }
        }
        None
    }

    fn is_silent(&self, node: NodeId) -> bool {
        let overdue_at = self.local.probes.0.lock().get(&node).and_then(|probe| probe.overdue_at);
        overdue_at.is_some_and(|at| at <= self.clock.monotonic())
    }

    /// Sends a probe, unless one is in flight.
    fn probe(&self, node: NodeId, group: &GroupId) {
        let (now, mut all) = (self.clock.monotonic(), self.local.probes.0.lock());
        all.retain(|_, probe| probe.overdue_at.is_some() || now.since(probe.answered.0) < REMEMBERED_FOR);
        let probe = all.entry(node).or_default();
        if probe.overdue_at.is_some() {
            return;
        }
        probe.overdue_at = Some(now.plus(OVERDUE_MIN.max(probe.answered.1 * ROUND_TRIPS)));
        let (core, probes) = (Arc::clone(&self.core), self.local.probes.clone());
        let request = GetLoad::new(group, NO_STREAM, None);
        self.background.spawn(async move {
            let response = core.peers.exchange(node, &request, core.peers.timeout, core.peers.timeout).await;
            let end = core.clock.monotonic();
            let answered = (end, if response.is_ok() { end.since(now) } else { Duration::ZERO });
            probes.0.lock().insert(node, Probe { overdue_at: None, answered });
        });
    }
}
