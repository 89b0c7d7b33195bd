//! Decides which disk the cluster can lose, so that every acknowledged record must still exist at the end.
//!
//! A shard survives a loss if other disks hold a majority of every set of voters that it has or may be about to have.

use crate::cluster::Cluster;
use crate::placement::{self, Placement};
use flotilla_machine::controller::Controller;
use flotilla_types::{NodeId, ReplicaId, ShardId};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// For this long after a move is requested, a leader may still act on its target or on the one before.
const TARGET_LIFETIME: Duration = Duration::from_secs(10);

/// The targets that a leader may act on, besides the controller's current ones.
#[derive(Debug, Default)]
pub struct RecentTargets(Mutex<Vec<(Instant, ShardId, Vec<NodeId>)>>);

impl RecentTargets {
    fn of(&self, shard: ShardId) -> Vec<Vec<NodeId>> {
        let mut targets = self.0.lock();
        targets.retain(|(expiry, _, _)| *expiry > crate::clock::now());
        targets.iter().filter(|(_, of, _)| *of == shard).map(|(_, _, nodes)| nodes.clone()).collect()
    }
}

/// Whether a move may be requested, which is then recorded.
///
/// A leader does not know of a loss until the next store is registered, and could give the lost replica a decisive vote.
/// During an outage, a shard could come to depend on the store that the returning one displaces.
pub fn admit_move(cluster: &Cluster, shard: ShardId, to: &[NodeId]) -> bool {
    let registered = to.iter().filter(|node| cluster.disk(**node).is_registered()).count();
    if cluster.outage.lock().is_some() || registered * 2 <= to.len() || to.len() < cluster.params.min_replicas
    {
        return false;
    }
    if to.len() < 3 && lacks_dead_letter_topic(cluster) {
        return false;
    }
    let from = placement::all(cluster).and_then(|mut all| all.remove(&shard)).map(|placed| placed.nodes);
    let expiry = crate::clock::now() + TARGET_LIFETIME;
    let targets = from.into_iter().chain([to.to_vec()]);
    cluster.recent_targets.0.lock().extend(targets.map(|nodes| (expiry, shard, nodes)));
    true
}

/// The dead-letter topic gets as many replicas as its source has, and could be created on a disk that was just wiped.
fn lacks_dead_letter_topic(cluster: &Cluster) -> bool {
    let mut running = cluster.ids().into_iter().filter_map(|node| cluster.running(node));
    cluster.params.workers + cluster.params.processors > 0
        && !running
            .any(|(broker, _)| broker.routes().topics.keys().any(|name| name.as_str().contains(".dlq")))
}

/// The shards that might not survive the loss of this node's disk. `None` if the disk cannot be replaced now.
pub fn endangered(cluster: &Cluster, node: NodeId) -> Option<Vec<ShardId>> {
    let disk = cluster.disk(node);
    let controller = placement::leader(cluster, ShardId::CONTROLLER)?;
    let known = controller.read(|machine| machine.controller()?.nodes().get(&node)?.store);
    if cluster.is_starting(node) || known != Some(disk.store_id()) {
        return None;
    }
    let placements = placement::all(cluster)?.into_iter();
    Some(
        placements
            .filter(|(shard, placed)| !survives(cluster, node, *shard, placed))
            .map(|(shard, _)| shard)
            .collect(),
    )
}

/// Whether the node is a member, and no other node has lost a store that a shard still lists.
///
/// The planner chooses targets and voters that the nemesis cannot predict. Where nodes change, all targets therefore
/// have at least three replicas, and only one node at a time loses its disk.
pub fn is_only_loss(cluster: &Cluster, node: NodeId) -> bool {
    let members = cluster.ids();
    let check = |controller: &Controller| {
        let is_current = |id: &NodeId| {
            let disk = cluster.disk(*id);
            disk.is_registered()
                && controller.nodes().get(id).and_then(|known| known.store) == Some(disk.store_id())
        };
        let mut replicas = controller.replica_sets().values().flat_map(|set| &set.members);
        members.iter().all(is_current)
            && replicas.all(|replica| replica.id.node == node || !replica.is_lost())
    };
    let Some(leader) = placement::leader(cluster, ShardId::CONTROLLER) else { return false };
    members.contains(&node) && leader.read(|machine| machine.controller().is_some_and(check))
}

fn survives(cluster: &Cluster, lost: NodeId, shard: ShardId, placement: &Placement) -> bool {
    let is_absent = |node: NodeId| node == lost || !cluster.disk(node).is_registered();
    let is_present = |replica: ReplicaId| {
        let store = cluster.disk(replica.node).store_id();
        !is_absent(replica.node) && cluster.ledger.store_of(shard, replica) == Some(store)
    };
    let mut targets = cluster.recent_targets.of(shard);
    targets.push(placement.nodes.clone());
    if targets.iter().any(|nodes| nodes.iter().filter(|node| is_absent(**node)).count() * 2 >= nodes.len()) {
        return false;
    }
    let absent: BTreeSet<NodeId> = targets.into_iter().flatten().filter(|node| is_absent(*node)).collect();
    let memberships = cluster.ledger.possible_memberships(shard);
    let keeps_majority = |voters: &BTreeSet<ReplicaId>| {
        // A learner that has caught up can still be promoted after its loss.
        let joining = absent.iter().filter(|node| voters.iter().all(|voter| voter.node != **node)).count();
        voters.iter().filter(|voter| is_present(**voter)).count() * 2 > voters.len() + joining
    };
    !memberships.is_empty()
        && memberships.iter().flat_map(|membership| &membership.configs).all(keeps_majority)
}

/// Whether the shard certainly cannot commit without this node's disk.
pub fn depends_on(cluster: &Cluster, shard: ShardId, node: NodeId) -> bool {
    let memberships = cluster.ledger.possible_memberships(shard);
    let [membership] = memberships.as_slice() else { return false };
    let [voters] = membership.configs.as_slice() else { return false };
    let is_lost = |voter: ReplicaId| {
        let current = cluster.disk(voter.node).store_id();
        voter.node == node || cluster.ledger.store_of(shard, voter).is_some_and(|store| store != current)
    };
    // One learner is promoted without a joint membership, and then counts towards the majority of its own promotion.
    let joining = usize::from(membership.learners().any(|learner| !is_lost(learner)));
    voters.iter().filter(|voter| is_lost(**voter)).count() * 2 >= voters.len() + joining
}
