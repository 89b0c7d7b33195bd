//! This node's membership and damage, for probes, readiness and health.

use super::Core;
use flotilla_raft::BrokenCause;
use flotilla_types::{NodeId, ShardId};
use std::collections::{BTreeMap, BTreeSet};

impl Core {
    /// The nodes with a replica of the controller. Empty while this node does not know them.
    pub fn members(&self) -> BTreeSet<NodeId> {
        let Some(controller) = self.shard(ShardId::CONTROLLER) else { return BTreeSet::new() };
        let leadership = controller.leadership();
        &*leadership.voters | &*leadership.learners
    }

    /// Nodes in this node's `initial_nodes` that the cluster was created without, and that have never joined.
    pub(crate) fn non_members(&self) -> Vec<NodeId> {
        let members = self.members();
        let listed = self.info.initial.iter().map(|node| node.id);
        let routes = self.routes();
        let is_known = |node: &NodeId| {
            members.contains(node) || routes.nodes.contains_key(node) || routes.removals.contains_key(node)
        };
        listed.filter(|node| !members.is_empty() && *node != self.info.id && !is_known(node)).collect()
    }

    /// Why this node's replica of the controller has stopped. Its metadata is then no longer updated.
    pub fn controller_error(&self) -> Option<String> {
        self.notices.broken.lock().get(&ShardId::CONTROLLER).map(|(_, why)| why.clone())
    }

    /// Shards with corrupt data on this disk, found since the start or before it, and not repaired yet.
    pub fn damaged_shards(&self) -> BTreeMap<ShardId, String> {
        let mut damaged = self.suspect_shards();
        // A shard that is broken for another reason breaks again after a restart, or has been repaired by it.
        damaged.extend(self.notices.broken_by(|cause| cause == BrokenCause::Corrupt));
        damaged
    }

    /// Damaged shards that still run.
    pub(crate) fn suspect_shards(&self) -> BTreeMap<ShardId, String> {
        let mut suspects = self.notices.earlier_damage.lock().clone();
        suspects.extend(self.notices.damaged_entries.unrepaired());
        suspects.extend(self.notices.chunks.unrepaired());
        suspects.extend(self.suspects.lock().clone());
        suspects
    }

    /// Restores [`Core::damaged_shards`] from before the start, without the shards that were deleted since.
    pub fn restore_damage(&self, mut damaged: BTreeMap<ShardId, String>) {
        let routes = self.routes();
        damaged.retain(|shard, _| self.shard(*shard).is_some() || routes.route_of(*shard).is_some());
        *self.notices.earlier_damage.lock() = damaged;
    }
}
