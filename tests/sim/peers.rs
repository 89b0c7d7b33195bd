//! The server's part in choosing peers: which nodes a node connects to, and which stores it rejects.

use crate::life::Life;
use crate::network::Net;
use flotilla_broker::routes::Routes;
use flotilla_types::{LogIndex, NodeId, StoreId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::watch;

/// What one node knows about the nodes of the cluster. It is durable with the node's store.
#[derive(Debug, Default)]
pub struct KnownPeers(Mutex<State>);

#[derive(Clone, Debug, Default)]
struct State {
    /// The highest epoch of each node's stores.
    epochs: BTreeMap<NodeId, LogIndex>,
    /// The log index of each node's last removal.
    removals: BTreeMap<NodeId, LogIndex>,
    /// The last batch that each store has reported as synced.
    batches: BTreeMap<StoreId, u64>,
}

impl State {
    fn is_removed(&self, node: NodeId, epoch: LogIndex) -> bool {
        self.removals.get(&node).is_some_and(|removal| epoch < *removal)
    }

    fn is_member(&self, node: NodeId) -> bool {
        self.epochs.get(&node).is_some_and(|epoch| !self.is_removed(node, *epoch))
    }
}

impl KnownPeers {
    /// The known nodes that have not been removed, including this one.
    pub fn members(&self) -> Vec<NodeId> {
        let state = self.0.lock();
        state.epochs.keys().copied().filter(|node| state.is_member(*node)).collect()
    }

    /// Whether this node opens connections to `node`.
    pub fn is_member(&self, node: NodeId) -> bool {
        self.0.lock().is_member(node)
    }

    /// Whether a handshake is accepted. An unknown node needs a store that the controller has registered, and a known
    /// node a store that has not been replaced.
    pub fn accepts(&self, node: NodeId, epoch: LogIndex) -> bool {
        let state = self.0.lock();
        let is_current = state.epochs.get(&node).map_or(epoch > LogIndex(0), |known| epoch >= *known);
        is_current && !state.is_removed(node, epoch)
    }

    /// Whether a store of `node` with at least this epoch is recorded.
    pub fn has_recorded(&self, node: NodeId, epoch: LogIndex) -> bool {
        self.0.lock().epochs.get(&node).is_some_and(|known| *known >= epoch)
    }

    /// Records a node from the configuration, a handshake or the routing table.
    pub fn learn(&self, node: NodeId, epoch: LogIndex) {
        raise(&mut self.0.lock().epochs, [(node, epoch)]);
    }

    /// Adopts the records of the peer that has registered this node's store.
    pub fn merge(&self, other: &Self) {
        let other = other.0.lock().clone();
        let mut state = self.0.lock();
        raise(&mut state.epochs, other.epochs);
        raise(&mut state.removals, other.removals);
        raise(&mut state.batches, other.batches);
    }

    /// Records the batch number of a liveness frame.
    pub fn record_batch(&self, store: StoreId, batch: u64) {
        raise(&mut self.0.lock().batches, [(store, batch)]);
    }

    /// Whether the store has reported a later batch than this one.
    pub fn is_old_copy(&self, store: StoreId, batch: u64) -> bool {
        self.0.lock().batches.get(&store).is_some_and(|recorded| *recorded > batch)
    }

    fn apply(&self, routes: &Routes) {
        let epoch = |node: &NodeId| routes.stores.get(node).map_or(LogIndex(0), |(_, epoch)| *epoch);
        let mut state = self.0.lock();
        raise(&mut state.epochs, routes.nodes.keys().map(|node| (*node, epoch(node))));
        raise(&mut state.removals, routes.removals.clone());
    }
}

/// Records never go back, although a node's routing table does when it replays the controller's log.
fn raise<K: Ord, V: Ord + Copy>(records: &mut BTreeMap<K, V>, updates: impl IntoIterator<Item = (K, V)>) {
    for (key, value) in updates {
        let record = records.entry(key).or_insert(value);
        *record = value.max(*record);
    }
}

/// Applies each routing table of one life, and closes the connections to removed and replaced stores.
pub async fn follow(
    net: Arc<Net>,
    life: Arc<Life>,
    peers: Arc<KnownPeers>,
    mut routes: watch::Receiver<Arc<Routes>>,
) {
    while !life.is_over() {
        let latest = Arc::clone(&routes.borrow_and_update());
        peers.apply(&latest);
        net.close_rejected(life.node);
        let is_open = tokio::select! {
            biased;
            () = life.ended() => false,
            changed = routes.changed() => changed.is_ok(),
        };
        if !is_open {
            return;
        }
    }
}
