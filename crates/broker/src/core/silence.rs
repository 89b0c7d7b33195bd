//! Which nodes work, and for how long the others have not. Every node measures that time, so it survives a change of the
//! controller's leader.

use super::Core;
use crate::routes::Routes;
use flotilla_raft::{Fault, PeerState};
use flotilla_types::{Failure, Monotonic, NodeId, Reason};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;

/// When each unreachable member was first noticed.
#[derive(Debug, Default)]
pub(crate) struct Silences(Mutex<BTreeMap<NodeId, Monotonic>>);

impl Core {
    /// Why a node does not work, in this node's view. A quarantined node knows only its connections.
    pub(crate) fn fault(&self, node: NodeId) -> Option<Fault> {
        match &self.serving {
            Ok(serving) => serving.host.fault(node),
            Err(_) => (!self.is_connected(node)).then_some(Fault::Disconnected),
        }
    }

    /// Whether a node can serve this node's requests: it is this node, or has no [fault](Self::fault).
    pub(crate) fn is_online(&self, node: NodeId) -> bool {
        node == self.info.id || self.fault(node).is_none()
    }

    /// Whether a node's process is in service, even if it does not work. Its data must then not be declared lost.
    pub(crate) fn is_connected(&self, node: NodeId) -> bool {
        node == self.info.id || self.transport.state(node) == PeerState::Up
    }

    /// The members that do not work, which may include this node.
    pub fn faults(&self) -> BTreeMap<NodeId, Fault> {
        self.routes().nodes.keys().filter_map(|node| Some((*node, self.fault(*node)?))).collect()
    }

    /// The error for a forwarded read that has reached its deadline at a live node. Its client should back off.
    pub(crate) fn too_busy(&self, node: NodeId, deadline: Monotonic) -> Option<Failure> {
        (self.clock.monotonic() >= deadline && self.is_online(node)).then(|| {
            let message = format!("node {node} is running, but did not respond in time; retry later");
            Failure::new(Reason::Overloaded, message).retry_after(Duration::from_millis(100))
        })
    }

    /// Whether this node reaches neither the controller nor a majority of the nodes, so that clients should use another.
    pub fn is_isolated(&self) -> bool {
        self.is_isolated_with(&self.routes())
    }

    pub(super) fn is_isolated_with(&self, routes: &Routes) -> bool {
        let reached = routes.nodes.keys().filter(|node| self.is_online(**node));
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
