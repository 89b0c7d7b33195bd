//! Where the controller wants each shard, and the check that all replicas end there.

use crate::cluster::Cluster;
use crate::membership::list;
use flotilla_machine::controller::{Controller, ReplicaSet};
use flotilla_raft::Shard;
use flotilla_types::{NodeId, ReplicaId, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Limit for all moves to complete after the faults. A node lists the replicas on its disk once per minute.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(90);

/// The controller's desired state of one shard.
#[derive(Debug)]
pub struct Placement {
    /// The nodes, the preferred leader first.
    pub nodes: Vec<NodeId>,
    /// The replicas.
    pub set: ReplicaSet,
}

/// The running replica that leads a shard in the highest term.
pub fn leader(cluster: &Cluster, shard: ShardId) -> Option<Arc<Shard>> {
    let replicas = cluster.ids().into_iter().filter_map(|id| cluster.running(id)?.1.shard(shard));
    replicas.filter(|replica| replica.leadership().is_leader).max_by_key(|replica| replica.leadership().term)
}

/// The placements of all shards, including the controller. `None` if the controller has no leader.
pub fn all(cluster: &Cluster) -> Option<BTreeMap<ShardId, Placement>> {
    let read = |controller: &Controller| -> BTreeMap<ShardId, Placement> {
        let placed =
            controller.placements().filter_map(|(shard, _)| Some((shard, controller.placement(shard)?)));
        let placements = placed.chain([(ShardId::CONTROLLER, cluster.ids())]).map(|(shard, nodes)| {
            let set = controller.replica_sets().get(&shard).cloned();
            (shard, Placement { set: set.unwrap_or_else(|| ReplicaSet::new(nodes.clone())), nodes })
        });
        placements.collect()
    };
    leader(cluster, ShardId::CONTROLLER)?.read(|machine| machine.controller().map(read))
}

/// Waits until every shard has exactly the replicas that the controller wants and every node is ready.
pub async fn audit(cluster: &Cluster) {
    if !cluster.until(SETTLE_TIMEOUT, || deviations(cluster).is_empty()).await {
        for deviation in deviations(cluster) {
            cluster.find(format!("placement: {deviation}"));
        }
    }
}

fn deviations(cluster: &Cluster) -> Vec<String> {
    let Some(placements) = all(cluster) else { return vec!["the controller has no leader".to_owned()] };
    let mut found = Vec::new();
    let (mut running, mut stored) = (BTreeSet::new(), BTreeSet::new());
    for node in cluster.ids() {
        if !cluster.running(node).is_some_and(|(broker, _)| broker.is_healed() && broker.is_ready()) {
            found.push(format!("node {node} is not healed and ready"));
        }
        let replicas = cluster.disk(node).replicas();
        stored
            .extend(replicas.into_iter().map(|(shard, generation)| (shard, ReplicaId { node, generation })));
        for replica in cluster.running(node).map(|(_, host)| host.shards()).unwrap_or_default() {
            let (shard, membership) = (replica.id(), replica.membership());
            running.insert((shard, replica.replica_id()));
            let is_target =
                placements.get(&shard).is_some_and(|placed| placed.set.target() == membership.voters);
            if !is_target || membership.is_joint || !membership.learners.is_empty() {
                let (voters, learners) = (list(&membership.voters), list(&membership.learners));
                let kind = if membership.is_joint { "joint voters" } else { "voters" };
                found.push(format!(
                    "shard {shard} has {kind} [{voters}] and learners [{learners}] on node {node}"
                ));
            }
        }
    }
    let mut wanted = BTreeSet::new();
    for (shard, Placement { nodes, set }) in &placements {
        let target = set.target();
        if set.is_moving || set.members.len() != target.len() {
            found.push(format!("shard {shard} is still moving to {}", list(&target)));
        }
        if target.len() != nodes.len() || target.iter().any(|replica| !nodes.contains(&replica.node)) {
            found.push(format!("shard {shard} has the target {}, which is not its placement", list(&target)));
        }
        wanted.extend(target.into_iter().map(|replica| (*shard, replica)));
    }
    for (state, actual) in [("running", running), ("stored", stored)] {
        for (shard, replica) in actual.difference(&wanted) {
            found.push(format!("shard {shard} has the stray replica {replica} {state}"));
        }
        for (shard, replica) in wanted.difference(&actual) {
            found.push(format!("replica {replica} of shard {shard} is not {state}"));
        }
    }
    found
}
