//! The peer addresses of the cluster's members and the removals of nodes, kept across restarts in the file `members`.
//!
//! Updates come from the controller, from hellos and from other nodes, in any order. Epochs and removals are indexes in
//! the controller's log and only grow, so an outdated source neither restores a removed node nor removes one that has
//! joined again.

use super::files::{self, Checked};
use crate::config::InitialNode;
use flotilla_broker::routes::Routes;
use flotilla_proto::peer::v1 as wire;
use flotilla_types::{ClusterId, LogIndex, NodeId};
use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

const FILE: &str = "members";

/// Shared by the steps of the start and the transport.
pub(crate) type KnownMembers = Arc<RwLock<Members>>;

/// The members, including this node. Empty while they are unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Members {
    nodes: BTreeMap<NodeId, Member>,
    /// The last removal of each node.
    removals: BTreeMap<NodeId, LogIndex>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Member {
    peer: String,
    /// Of its store.
    epoch: LogIndex,
}

#[derive(Serialize, Deserialize)]
struct Saved {
    cluster: ClusterId,
    node: NodeId,
    members: Members,
}

impl Members {
    /// Reads the file of `node`. A damaged file is ignored, because peers provide its content again.
    pub(crate) fn load(data_dir: &Path, cluster: ClusterId, node: NodeId) -> Result<Self, String> {
        let path = data_dir.join(FILE);
        Ok(match files::read_checked::<Saved>(&path)? {
            Checked::Valid(saved) if (saved.cluster, saved.node) == (cluster, node) => saved.members,
            Checked::Damaged => {
                tracing::warn!(path = %path.display(), "ignoring a damaged file");
                Self::default()
            }
            Checked::Valid(_) | Checked::Missing => Self::default(),
        })
    }

    /// The node that wrote the file.
    pub(crate) fn owner(data_dir: &Path) -> Option<(ClusterId, NodeId)> {
        let Ok(Checked::Valid(saved)) = files::read_checked::<Saved>(&data_dir.join(FILE)) else {
            return None;
        };
        Some((saved.cluster, saved.node))
    }

    /// Writes the file of `node`. Blocks.
    pub(crate) fn save(&self, data_dir: &Path, cluster: ClusterId, node: NodeId) -> Result<(), String> {
        // A removal is saved both as an exclusion and as a change of the members, through the same temporary file.
        static SAVING: Mutex<()> = Mutex::new(());
        let _saving = SAVING.lock();
        files::write_checked(&data_dir.join(FILE), &Saved { cluster, node, members: self.clone() })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.nodes.is_empty() && self.removals.is_empty()
    }

    /// The peer address of each member.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = (NodeId, &str)> {
        self.nodes.iter().map(|(node, member)| (*node, member.peer.as_str()))
    }

    pub(crate) fn address_of(&self, node: NodeId) -> Option<&str> {
        self.nodes.get(&node).map(|member| member.peer.as_str())
    }

    /// The epoch of the current store of `node`; 0 if it is not a member.
    pub(crate) fn epoch_of(&self, node: NodeId) -> LogIndex {
        self.nodes.get(&node).map_or(LogIndex(0), |member| member.epoch)
    }

    /// The removal that has invalidated the store of `node` with this epoch.
    pub(crate) fn removal(&self, node: NodeId, epoch: LogIndex) -> Option<LogIndex> {
        self.removals.get(&node).copied().filter(|at| epoch < *at)
    }

    /// Whether `node` was removed and has not joined again.
    pub(crate) fn is_removed(&self, node: NodeId) -> bool {
        self.removal(node, self.epoch_of(node)).is_some()
    }

    /// The addresses of the peers of `own`: the other members, and the initial nodes that were not removed.
    pub(crate) fn peers(&self, own: NodeId, initial: &[InitialNode]) -> BTreeMap<NodeId, Vec<String>> {
        let configured = initial.iter().map(|node| (node.node_id, node.peer.as_str()));
        let mut peers = BTreeMap::<NodeId, Vec<String>>::new();
        for (node, address) in self.addresses().chain(configured) {
            if node != own && !self.is_removed(node) {
                let addresses = peers.entry(node).or_default();
                addresses.push(address.to_owned());
                addresses.dedup();
            }
        }
        peers
    }

    /// Whether this store of `node` is valid, and later than the known one.
    pub(crate) fn is_newer(&self, node: NodeId, epoch: LogIndex) -> bool {
        self.removal(node, epoch).is_none() && self.nodes.get(&node).is_none_or(|known| known.epoch < epoch)
    }

    /// Records a member if its store is newer.
    pub(crate) fn add(&mut self, node: NodeId, peer: &str, epoch: LogIndex) {
        if self.is_newer(node, epoch) {
            self.nodes.insert(node, Member { peer: peer.to_owned(), epoch });
        }
    }

    /// Records a removal. The node stays a member if it has joined again since.
    pub(crate) fn remove(&mut self, node: NodeId, at: LogIndex) {
        let last = self.removals.entry(node).or_insert(at);
        *last = at.max(*last);
        if self.is_removed(node) {
            self.nodes.remove(&node);
        }
    }

    /// Adds the records of another node.
    pub(crate) fn merge(&mut self, other: &Self) {
        for (node, at) in &other.removals {
            self.remove(*node, *at);
        }
        for (node, member) in &other.nodes {
            self.add(*node, &member.peer, member.epoch);
        }
    }

    /// Adds the controller's records. Unlike other sources, they also change the address of a known store.
    pub(crate) fn apply(&mut self, routes: &Routes) {
        for (node, at) in &routes.removals {
            self.remove(*node, *at);
        }
        for (node, route) in routes.nodes.iter() {
            let epoch = routes.stores.get(node).map_or(LogIndex(0), |(_, epoch)| *epoch);
            match self.nodes.get_mut(node) {
                Some(known) if known.epoch == epoch => known.peer.clone_from(&route.peer),
                _ => self.add(*node, &route.peer, epoch),
            }
        }
    }

    pub(crate) fn to_wire(&self) -> wire::Membership {
        let members = self.nodes.iter().map(|(node, member)| wire::Member {
            node_id: node.get(),
            peer_address: member.peer.clone(),
            store_epoch: member.epoch.get(),
        });
        let removals =
            self.removals.iter().map(|(node, at)| wire::Removal { node_id: node.get(), index: at.get() });
        wire::Membership { members: members.collect(), removals: removals.collect() }
    }

    pub(crate) fn from_wire(membership: Option<&wire::Membership>) -> Self {
        let mut members = Self::default();
        let Some(membership) = membership else { return members };
        for removal in &membership.removals {
            members.remove(NodeId(removal.node_id), LogIndex(removal.index));
        }
        for member in &membership.members {
            members.add(NodeId(member.node_id), &member.peer_address, LogIndex(member.store_epoch));
        }
        members
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TWO: NodeId = NodeId(2);

    /// Node 2 is a founder, is removed at index 10, joins again at 20, and is removed again at 30.
    #[test]
    fn the_order_of_updates_does_not_matter() {
        for (updates, address) in [
            (vec![0], Some("at-0")),
            (vec![0, 10], None),
            (vec![10, 0], None),
            (vec![0, 10, 20], Some("at-20")),
            (vec![20, 0, 10], Some("at-20")),
            (vec![20, 30, 10], None),
            (vec![30, 0, 10, 20], None),
        ] {
            let mut members = Members::default();
            for &index in &updates {
                match index {
                    10 | 30 => members.remove(TWO, LogIndex(index)),
                    _ => members.add(TWO, &format!("at-{index}"), LogIndex(index)),
                }
            }
            assert_eq!(members.address_of(TWO), address, "{updates:?}");
            assert_eq!(members.removal(TWO, LogIndex(0)).is_some(), updates.len() > 1, "{updates:?}");
            let (peer, client, rack) = ("configured".to_owned(), String::new(), String::new());
            let peers = members.peers(NodeId(1), &[InitialNode { node_id: TWO, peer, client, rack }]);
            let expected = address.map(|address| vec![address.to_owned(), "configured".to_owned()]);
            assert_eq!(peers.get(&TWO), expected.as_ref(), "{updates:?}");
            assert_eq!(Members::from_wire(Some(&members.to_wire())), members);
        }
    }
}
