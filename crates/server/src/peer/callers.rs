//! The members that connect to this node while it does not take part in consensus.
//!
//! A node that has lost its directory knows only the peers in its configuration, and those may all have been removed. The
//! current members keep connecting to it, so it learns of the cluster from their handshakes.

use crate::config::is_advertisable;
use crate::identity::Members;
use flotilla_proto::peer::v1 as wire;
use flotilla_types::{ClusterId, LogIndex, NodeId};
use parking_lot::Mutex;
use std::sync::Arc;

/// One member is enough, because it reports the others.
const CALLERS_MAX: usize = 16;

/// Clones share the state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Callers {
    /// `None` records nothing.
    own: Option<(ClusterId, NodeId)>,
    members: Arc<Mutex<Members>>,
}

impl Callers {
    pub(crate) fn new(cluster: ClusterId, node: NodeId) -> Self {
        Self { own: Some((cluster, node)), members: Arc::default() }
    }

    /// Records the sender of a handshake for this node, if the sender knows a store of it.
    pub(crate) fn record(&self, hello: &wire::Hello) {
        let is_for_this_node = self.own.is_some_and(|(cluster, node)| {
            hello.cluster_id == cluster.to_string()
                && hello.target_node_id == node.get()
                && hello.node_id != node.get()
        });
        let mut members = self.members.lock();
        if is_for_this_node
            && hello.target.is_some()
            && is_advertisable(&hello.peer_address)
            && members.addresses().count() < CALLERS_MAX
        {
            members.add(NodeId(hello.node_id), &hello.peer_address, LogIndex(hello.store_epoch));
        }
    }

    pub(crate) fn members(&self) -> Members {
        self.members.lock().clone()
    }
}
