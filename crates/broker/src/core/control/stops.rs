//! A node announces its graceful stop, so that the others can distinguish it from an outage.

use crate::core::Core;
use crate::forward::{Component, Wire, declare_request};
use flotilla_types::{Monotonic, NodeId};
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A peer that misses the announcement treats the stop as an outage.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_millis(250);
/// A node that works this long after its announcement has restarted, even if no fault was noticed.
const CLOSE_MAX: Duration = Duration::from_secs(5);
const RETENTION: Duration = Duration::from_secs(60);

/// When each node announced its stop.
#[derive(Debug, Default)]
pub(crate) struct Stops(Mutex<BTreeMap<NodeId, Monotonic>>);

declare_request! {
    struct AnnounceStop { node: NodeId }
    wire: Wire::new("AnnounceStop", "Announced"),
    handle: |request, core: &Core| -> () {
        core.stops.0.lock().insert(request.node, core.clock.monotonic());
        Ok(())
    }
}

impl Core {
    /// Call it after the handover of leadership, and before the listeners close.
    pub(crate) async fn announce_stop(&self) {
        let (routes, mut requests) = (self.routes(), Vec::new());
        for node in routes.nodes.keys() {
            requests.push(self.send_within(*node, AnnounceStop { node: self.info.id }, ANNOUNCE_TIMEOUT));
        }
        join_all(requests).await;
    }

    /// The nodes that have recently announced their stop, and have not returned.
    pub(crate) fn stopped_nodes(&self) -> BTreeSet<NodeId> {
        let (now, uptimes) = (self.clock.monotonic(), self.uptimes());
        let mut stops = self.stops.0.lock();
        stops.retain(|node, announced| {
            now.since(*announced) < uptimes.get(node).map_or(RETENTION, |uptime| CLOSE_MAX.min(*uptime))
        });
        stops.keys().copied().collect()
    }
}
