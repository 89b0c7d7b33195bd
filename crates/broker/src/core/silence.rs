//! Measures how long each node has been unreachable. Every node does, so the time survives a change of the controller's
//! leader.

use super::Core;
use flotilla_types::{Monotonic, NodeId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;

/// When each unreachable member was first noticed.
#[derive(Debug, Default)]
pub(crate) struct Silences(Mutex<BTreeMap<NodeId, Monotonic>>);

impl Core {
    /// The unreachable members, each with the time since the first call that noticed it.
    pub(crate) fn silences(&self) -> BTreeMap<NodeId, Duration> {
        let (routes, now) = (self.routes(), self.clock.monotonic());
        let mut since = self.silent_since.0.lock();
        let silent = routes.nodes.keys().filter(|node| !self.is_online(**node));
        *since = silent.map(|node| (*node, since.get(node).copied().unwrap_or(now))).collect();
        since.iter().map(|(node, since)| (*node, now.since(*since))).collect()
    }
}
