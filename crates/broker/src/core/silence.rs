//! Measures how long each node has been unreachable. Every node does, so the time survives a change of the controller's
//! leader.

use super::Core;
use flotilla_types::{Failure, Monotonic, NodeId, Reason};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;

/// When each unreachable member was first noticed.
#[derive(Debug, Default)]
pub(crate) struct Silences(Mutex<BTreeMap<NodeId, Monotonic>>);

impl Core {
    /// Whether the node has sent a liveness frame recently.
    pub(crate) fn is_alive(&self, node: NodeId) -> bool {
        self.serving.as_ref().is_ok_and(|serving| serving.host.is_alive(node))
    }

    /// The error for a forwarded read that has reached its deadline at a live node. Its client should back off.
    pub(crate) fn too_busy(&self, node: NodeId, deadline: Monotonic) -> Option<Failure> {
        (self.clock.monotonic() >= deadline && self.is_online(node) && self.is_alive(node)).then(|| {
            let message = format!("node {node} is running, but did not respond in time; retry later");
            Failure::new(Reason::Overloaded, message).retry_after(Duration::from_millis(100))
        })
    }

    /// Whether this node reaches neither the controller nor a majority of the nodes, so that clients should use another.
    pub(crate) fn is_isolated(&self) -> bool {
        let routes = self.routes();
        let reached = routes.nodes.keys().filter(|node| self.is_online(**node) && self.is_alive(**node));
        routes.controller.is_none() && 2 * reached.count() <= routes.nodes.len()
    }

    pub(crate) async fn await_isolation(&self) {
        let mut routes = self.watch_routes();
        loop {
            routes.wait_for(|routes| routes.controller.is_none()).await.ok();
            tokio::time::sleep(Duration::from_secs(1)).await;
            if self.is_isolated() {
                return;
            }
        }
    }

    /// The unreachable members, each with the time since the first call that noticed it.
    pub(crate) fn silences(&self) -> BTreeMap<NodeId, Duration> {
        let (routes, now) = (self.routes(), self.clock.monotonic());
        let mut since = self.silent_since.0.lock();
        let silent = routes.nodes.keys().filter(|node| !self.is_online(**node));
        *since = silent.map(|node| (*node, since.get(node).copied().unwrap_or(now))).collect();
        since.iter().map(|(node, since)| (*node, now.since(*since))).collect()
    }
}
