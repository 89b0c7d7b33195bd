//! Finds the nodes that may store data of a shard.

use crate::core::Core;
use flotilla_machine::controller::ReplicaSet;
use flotilla_types::{NodeId, ShardId};
use std::collections::BTreeSet;

impl Core {
    pub(crate) fn replica_set(&self, shard: ShardId) -> Option<ReplicaSet> {
        self.read_controller(|controller| controller.replica_sets().get(&shard).cloned()).ok().flatten()
    }
}

/// The nodes that the controller has assigned the shard to.
pub(crate) fn placement(core: &Core, shard: ShardId) -> BTreeSet<NodeId> {
    core.routes().route_of(shard).map(|placed| placed.replicas.iter().copied().collect()).unwrap_or_default()
}

/// The other nodes that may have a copy of an entry or a chunk. During a move, a leaving replica may have the only one.
pub(crate) fn other_replicas(core: &Core, shard: ShardId) -> BTreeSet<NodeId> {
    let mut nodes = placement(core, shard);
    if let Some(set) = core.replica_set(shard) {
        nodes.extend(set.members.iter().map(|member| member.id.node));
    }
    if let Some(running) = core.shard(shard) {
        nodes.extend(running.membership().replicas().map(|replica| replica.node));
    } else if shard == ShardId::CONTROLLER {
        nodes.extend(core.transport.peers());
    }
    nodes.remove(&core.info.id);
    nodes
}
