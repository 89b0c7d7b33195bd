//! Finds the nodes that may store data of a shard.

use crate::admin::Admin;
use flotilla_types::{NodeId, ShardId};
use std::collections::BTreeSet;

/// The nodes that the controller has assigned the shard to.
pub(crate) fn placement(admin: &Admin, shard: ShardId) -> BTreeSet<NodeId> {
    let routes = admin.routes();
    let placed = routes.placed().filter(|placed| placed.shard == shard);
    placed.flat_map(|placed| placed.replicas.iter().copied()).collect()
}

/// The other nodes that may have a copy of an entry or a chunk. During a move, a leaving replica may have the only one.
pub(crate) fn other_replicas(admin: &Admin, shard: ShardId) -> BTreeSet<NodeId> {
    let mut nodes = placement(admin, shard);
    if let Some(set) = admin.replica_set(shard) {
        nodes.extend(set.members.iter().map(|member| member.id.node));
    }
    if let Some(running) = admin.shard(shard) {
        nodes.extend(running.membership().replicas().map(|replica| replica.node));
    } else if shard == ShardId::CONTROLLER {
        nodes.extend(admin.transport.peers());
    }
    nodes.remove(&admin.info.id);
    nodes
}
