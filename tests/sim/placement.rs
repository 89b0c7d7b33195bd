//! Where the controller wants each shard, and the check that all replicas end there.

use crate::cluster::Cluster;
use crate::membership::list;
use flotilla_machine::controller::{Controller, NodeState, ReplicaSet};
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
    /// The nodes that are to vote, the preferred leader first.
    pub nodes: Vec<NodeId>,
    /// The replicas.
    pub set: ReplicaSet,
    /// Whether an operator has chosen the nodes.
    pub is_pinned: bool,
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
        let voters: Vec<NodeId> =
            controller.controller_set().target().iter().map(|voter| voter.node).collect();
        let placements = placed.chain([(ShardId::CONTROLLER, voters)]).map(|(shard, nodes)| {
            let set = controller.replica_sets().get(&shard).cloned();
            let set = set.unwrap_or_else(|| ReplicaSet::new(nodes.clone()));
            (shard, Placement { nodes, set, is_pinned: controller.is_pinned(shard) })
        });
        placements.collect()
    };
    leader(cluster, ShardId::CONTROLLER)?.read(|machine| machine.controller().map(read))
}

/// The state of each node. `None` if the controller has no leader.
pub fn node_states(cluster: &Cluster) -> Option<BTreeMap<NodeId, NodeState>> {
    leader(cluster, ShardId::CONTROLLER)?.read(|machine| machine.controller().map(Controller::node_states))
}

/// The nodes that have this state.
pub fn nodes_in(states: &BTreeMap<NodeId, NodeState>, state: NodeState) -> Vec<NodeId> {
    states.iter().filter(|(_, actual)| **actual == state).map(|(node, _)| *node).collect()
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
    let Some((placements, states)) = all(cluster).zip(node_states(cluster)) else {
        return vec!["the controller has no leader".to_owned()];
    };
    let mut found = node_deviations(cluster, &placements, &states);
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
            let is_target = placements.get(&shard).is_some_and(|placed| {
                placed.set.target() == membership.voters && placed.set.observers() == membership.learners
            });
            if !is_target || membership.is_joint {
                let (voters, learners) = (list(&membership.voters), list(&membership.learners));
                let kind = if membership.is_joint { "joint voters" } else { "voters" };
                found.push(format!(
                    "shard {shard} has {kind} [{voters}] and learners [{learners}] on node {node}"
                ));
            }
        }
    }
    let mut wanted = BTreeSet::new();
    for (shard, Placement { nodes, set, .. }) in &placements {
        let (target, observers) = (set.target(), set.observers());
        if *shard != ShardId::CONTROLLER && !observers.is_empty() {
            found.push(format!("shard {shard} has the permanent learners {}", list(&observers)));
        }
        if set.is_moving || set.members.len() != target.len() + observers.len() {
            found.push(format!("shard {shard} is still moving to {}", list(&target)));
        }
        if target.len() != nodes.len() || target.iter().any(|replica| !nodes.contains(&replica.node)) {
            found.push(format!("shard {shard} has the target {}, which is not its placement", list(&target)));
        }
        wanted.extend(target.into_iter().chain(observers).map(|replica| (*shard, replica)));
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

/// Compares the desired state with what the set of nodes requires.
fn node_deviations(
    cluster: &Cluster,
    placements: &BTreeMap<ShardId, Placement>,
    states: &BTreeMap<NodeId, NodeState>,
) -> Vec<String> {
    let mut found = Vec::new();
    let names = |nodes: &[NodeId]| nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let (members, active) = (cluster.ids(), nodes_in(states, NodeState::Active));
    let mut compare = |what: String, mut nodes: Vec<NodeId>| {
        nodes.sort_unstable();
        if nodes != members {
            found.push(format!(
                "{what} nodes [{}], but the members are [{}]",
                names(&nodes),
                names(&members)
            ));
        }
    };
    let listed =
        [NodeState::Active, NodeState::Draining, NodeState::Removing].map(|state| nodes_in(states, state));
    compare("the controller lists".to_owned(), listed.concat());
    let replicas = &placements[&ShardId::CONTROLLER].set.members;
    compare(
        "the controller has replicas on".to_owned(),
        replicas.iter().map(|member| member.id.node).collect(),
    );
    for node in &members {
        compare(format!("the transport of node {node} lists"), cluster.disk(*node).peers.members());
    }
    for node in nodes_in(states, NodeState::Removing) {
        found.push(format!("node {node} is still being removed"));
    }
    for (shard, placed) in placements {
        let count = placed.nodes.len();
        let (nodes, active_nodes) = (names(&placed.nodes), names(&active));
        if placed.nodes.iter().any(|node| !active.contains(node)) {
            found.push(format!(
                "shard {shard} is placed on [{nodes}], but the active nodes are [{active_nodes}]"
            ));
        }
        if *shard == ShardId::CONTROLLER {
            let expected = if active.len() >= 5 { 5 } else { active.len().min(3) };
            if count != expected {
                found.push(format!(
                    "the controller has the voters [{nodes}], but needs {expected} of the active nodes [{active_nodes}]"
                ));
            }
        } else if !shard.is_partition() && !placed.is_pinned && count < active.len().min(3) {
            found.push(format!(
                "coordinator {shard} has not grown beyond [{nodes}] to the nodes [{active_nodes}]"
            ));
        }
    }
    found
}
