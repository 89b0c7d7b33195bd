//! Passes over a leader that has stopped responding, so that it does not delay the jobs of other partitions.
//!
//! A request may be slow because of its commit. So while one is pending, its node is probed with a request that needs no
//! disk. The node is *silent* while a probe is overdue.

use super::isolation::GetLoad;
use crate::queue::QueueManager;
use crate::queue::table::NO_STREAM;
use flotilla_types::{GroupId, NodeId};
use std::sync::Arc;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_millis(50);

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
        while !self.local.probes.is_overdue(node, self.clock.monotonic()) {
            match tokio::time::timeout(CHECK_INTERVAL, &mut request).await {
                Ok(response) => return Some(response),
                Err(_) => self.probe(node, group),
            }
        }
        None
    }

    /// Sends a probe, unless one is in flight.
    fn probe(&self, node: NodeId, group: &GroupId) {
        let now = self.clock.monotonic();
        if !self.local.probes.start(node, now) {
            return;
        }
        let (core, probes) = (Arc::clone(&self.core), self.local.probes.clone());
        let request = GetLoad::new(group, NO_STREAM, None);
        self.background.spawn(async move {
            let response = core.peers.exchange(node, &request, core.peers.timeout, core.peers.timeout).await;
            let end = core.clock.monotonic();
            probes.end(node, end, if response.is_ok() { end.since(now) } else { Duration::ZERO });
        });
    }
}
