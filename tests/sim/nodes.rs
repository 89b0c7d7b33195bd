//! Faults that add, drain and remove nodes, and an operator's other changes of the placement.
//!
//! A removed node must not be in any membership, except as a learner of the controller, and must not join again without
//! approval. At the end, every acknowledged removal must be complete, drained nodes must host only a learner of the
//! controller, and the system shards must have the right number of voters. The placement must stop changing, and a dry run of
//! the balancer must be empty.

use crate::calls::context;
use crate::cluster::{Cluster, End};
use crate::operator::{self, Outcome};
use crate::registration::{Origin, Status};
use crate::scenario::Scenario;
use crate::{balancer, moves, placement, redundancy};
use flotilla_broker::admin::UpdateTopic;
use flotilla_broker::membership::{MovePartition, NodeAction};
use flotilla_types::topic::TopicSettings;
use flotilla_types::{NodeId, PartitionId, ShardId, TopicName};
use std::collections::BTreeMap;
use std::time::Duration;

/// The kinds of faults in this file.
pub const KINDS: &[&str] = &[
    "join",
    "drain",
    "cancel drain",
    "remove",
    "remove dead node",
    "stall removal",
    "restart removed store",
    "join with removed id",
    "move partition",
    "change factor",
    "cancel moves",
];

/// No node joins a cluster of this size.
const MEMBERS_MAX: usize = 6;
/// Limit of the wait for a join or a removal. Other faults can delay them for longer.
const TIMEOUT: Duration = Duration::from_secs(15);
/// How long a move is stalled: several rounds of the planner.
const STALL: Duration = Duration::from_secs(5);

/// Runs one fault, in a third of the cases with a crash at a random step.
pub async fn run(scenario: Scenario) {
    if scenario.caller.below(3) == 0 {
        futures::future::join(crash(&scenario), change(&scenario)).await;
    } else {
        change(&scenario).await;
    }
}

async fn change(scenario: &Scenario) {
    match scenario.kind {
        "join" => join(scenario).await,
        "drain" | "cancel drain" => drain(scenario).await,
        "remove" | "remove dead node" | "stall removal" => remove(scenario).await,
        "restart removed store" | "join with removed id" => return_removed(scenario).await,
        "move partition" => move_partition(scenario).await,
        "cancel moves" => {
            join(scenario).await;
            balancer::cancel_moves(scenario).await;
        }
        _ => change_factor(scenario).await,
    }
}

/// Crashes the leader of a random shard, or any node, at a step of that shard's next membership change.
async fn crash(scenario: &Scenario) {
    let cluster = &scenario.cluster;
    let shards: Vec<ShardId> = placement::all(cluster).unwrap_or_default().into_keys().collect();
    let shard = scenario.choose(&shards).filter(|_| scenario.caller.below(2) == 0);
    let shard = shard.unwrap_or(ShardId::CONTROLLER);
    moves::await_trigger(scenario, shard).await;
    moves::crash(scenario, shard, &[], &cluster.ids()).await;
}

/// Adds a node with the next unused id, which the node either requests or is assigned.
async fn join(scenario: &Scenario) {
    let cluster = &scenario.cluster;
    let last = cluster.roster.state.lock().joined.last().map_or(0, |node| node.get());
    let node = NodeId(last.max(cluster.params.nodes) + 1);
    // The assigned id is predictable only if all earlier joins have completed.
    let is_joining = |id: NodeId| {
        matches!(cluster.disk(id).status(), Status::Pending { origin: Origin::Joining { .. }, .. })
    };
    let members = cluster.ids();
    if !cluster.slots().contains(&node) || members.len() >= MEMBERS_MAX || members.into_iter().any(is_joining)
    {
        return;
    }
    scenario.report(&format!("node {node} joins"));
    cluster.roster.add(node);
    let origin = Origin::Joining { has_id: scenario.caller.below(2) == 0, was_removed: false };
    cluster.replace_disk(node, End::Process, cluster.new_disk(node), origin);
    cluster.until(TIMEOUT, || cluster.running(node).is_some()).await;
}

/// The members that have a registered store and are certainly active.
fn staying(cluster: &Cluster) -> Vec<NodeId> {
    let leaving = cluster.roster.state.lock().leaving.clone();
    let stays = |node: &NodeId| !leaving.contains(node) && cluster.disk(*node).is_registered();
    cluster.ids().into_iter().filter(stays).collect()
}

/// Chooses a node to drain or remove, and marks it as leaving. At least two nodes stay.
async fn choose_leaving(scenario: &Scenario) -> Option<NodeId> {
    let cluster = &scenario.cluster;
    // Most partitions have three replicas, so a drain needs a fourth node.
    if staying(cluster).len() <= 3 {
        join(scenario).await;
    }
    let staying = staying(cluster);
    let node = scenario.choose(&staying).filter(|_| staying.len() > cluster.params.min_replicas.max(2))?;
    cluster.roster.state.lock().leaving.insert(node);
    Some(node)
}

/// Requests a drain or a removal, and returns whether it was acknowledged.
async fn request_leave(scenario: &Scenario, node: NodeId, action: NodeAction) -> bool {
    let verb = if action == NodeAction::Drain { "drained" } else { "removed" };
    scenario.report(&format!("node {node} is to be {verb}"));
    let outcome = operator::change_node(&scenario.caller, node, action).await;
    if outcome == Outcome::Refused {
        scenario.cluster.roster.state.lock().leaving.remove(&node);
    }
    outcome == Outcome::Accepted
}

/// Drains a node and mostly reactivates it later, or cancels a drain or a removal while it runs.
async fn drain(scenario: &Scenario) {
    let (cluster, caller) = (&scenario.cluster, &scenario.caller);
    let Some(node) = choose_leaving(scenario).await else { return };
    let is_early = scenario.kind == "cancel drain";
    let action = if is_early && caller.below(2) == 0 { NodeAction::Remove } else { NodeAction::Drain };
    let removal = cluster.roster.removal(node);
    if !request_leave(scenario, node, action).await || (!is_early && caller.below(3) == 0) {
        return;
    }
    caller.pause(if is_early { Duration::from_secs(2) } else { TIMEOUT }).await;
    if cluster.roster.removal(node) != removal {
        return;
    }
    scenario.report(&format!("node {node} is to stay"));
    if operator::change_node(caller, node, NodeAction::Cancel).await == Outcome::Accepted {
        cluster.trace.sometimes("a drain was cancelled", 1);
        cluster.roster.state.lock().leaving.remove(&node);
    }
}

/// Removes a node, and waits until that is done.
async fn remove(scenario: &Scenario) {
    let (cluster, roster) = (&scenario.cluster, &scenario.cluster.roster);
    let Some(node) = choose_leaving(scenario).await else { return };
    let previous = roster.removal(node);
    let is_dead = scenario.kind == "remove dead node" && kill(scenario, node);
    if request_leave(scenario, node, NodeAction::Remove).await {
        roster.state.lock().requested.push((node, previous));
        if scenario.kind == "stall removal" {
            stall(scenario, node).await;
        }
        let is_removed = cluster.until(TIMEOUT, || roster.removal(node) != previous).await;
        cluster.trace.sometimes("a dead node was removed", u64::from(is_dead && is_removed));
    }
    if is_dead {
        revive(scenario, node);
    }
}

/// Stops a node that is receiving a replica from `leaving`, so that the move outlasts the change of the controller's voters.
async fn stall(scenario: &Scenario, leaving: NodeId) {
    let destination = || -> Option<NodeId> {
        let placements = placement::all(&scenario.cluster)?;
        let voters = &placements.get(&ShardId::CONTROLLER)?.nodes;
        let mut destinations: Vec<NodeId> = Vec::new();
        for (shard, placed) in &placements {
            let members = &placed.set.members;
            let has_left = !placed.nodes.contains(&leaving);
            if *shard != ShardId::CONTROLLER
                && has_left
                && members.iter().any(|member| member.id.node == leaving)
            {
                destinations
                    .extend(members.iter().filter(|member| !member.is_voter).map(|member| member.id.node));
            }
        }
        destinations.into_iter().min_by_key(|node| voters.contains(node))
    };
    scenario.cluster.until(STALL, || destination().is_some()).await;
    if let Some(node) = destination()
        && kill(scenario, node)
    {
        tokio::time::sleep(STALL).await;
        revive(scenario, node);
    }
}

/// Cuts the power of a running node, and prevents other faults from starting it. Returns whether it was running.
fn kill(scenario: &Scenario, node: NodeId) -> bool {
    let was_running = scenario.cluster.end(node, End::Power);
    if was_running {
        scenario.report(&format!("node {node} loses power"));
        scenario.cluster.roster.state.lock().dead.insert(node);
    }
    was_running
}

fn revive(scenario: &Scenario, node: NodeId) {
    scenario.cluster.roster.state.lock().dead.remove(&node);
    scenario.cluster.start_node(node);
}

/// A removed node returns: with an empty directory, or with its removed store, which needs approval.
async fn return_removed(scenario: &Scenario) {
    let (cluster, caller, roster) = (&scenario.cluster, &scenario.caller, &scenario.cluster.roster);
    let candidates = || -> Vec<NodeId> {
        let reserved = roster.state.lock().reserved.clone();
        roster.removed().into_iter().filter(|node| !reserved.contains(node)).collect()
    };
    if candidates().is_empty() {
        remove(scenario).await;
    }
    let Some(node) = scenario.choose(&candidates()) else { return };
    roster.state.lock().reserved.insert(node);
    let disk = cluster.new_disk(node);
    let was_removed = scenario.kind == "restart removed store";
    if was_removed {
        scenario.report(&format!("node {node} restarts on its removed store"));
        cluster.end(node, End::Process);
        cluster.start_node(node);
        scenario.fault_delay().await;
        if operator::join_unapproved(caller, node, disk.store_id()).await != Outcome::Refused {
            return;
        }
        if caller.below(2) == 0 {
            roster.state.lock().reserved.remove(&node);
            return;
        }
        if operator::change_node(caller, node, NodeAction::Approve).await != Outcome::Accepted {
            return;
        }
    }
    if cluster.until(TIMEOUT, || !cluster.is_starting(node)).await {
        scenario.report(&format!("node {node} joins again"));
        roster.add(node);
        cluster.replace_disk(node, End::Process, disk, Origin::Joining { has_id: true, was_removed });
    }
}

/// A random partition with its shard and its number of replicas, according to a random node.
fn choose_partition(scenario: &Scenario) -> Option<(TopicName, PartitionId, ShardId, usize)> {
    let routes = scenario.cluster.running(scenario.caller.any())?.0.routes();
    let partitions: Vec<_> = routes.partitions().collect();
    let (topic, partition, placed) = scenario.choose(&partitions)?;
    Some((topic.name.clone(), partition, placed.shard, placed.replicas.len()))
}

/// A refusal is not an error: a destination may be draining, offline or full.
async fn move_partition(scenario: &Scenario) {
    let Some((topic, partition, shard, factor)) = choose_partition(scenario) else { return };
    let to = moves::sample(scenario, staying(&scenario.cluster), factor);
    if !redundancy::admit_move(&scenario.cluster, shard, &to) {
        return;
    }
    let nodes: Vec<String> = to.iter().map(ToString::to_string).collect();
    scenario.report(&format!("{topic}/{partition} to nodes {}", nodes.join(",")));
    let request = MovePartition {
        any_factor: false,
        topic,
        partition,
        to,
        unpin: scenario.caller.below(2) == 0,
        validate_only: false,
    };
    let moved =
        operator::call(
            &scenario.caller,
            |broker| async move { broker.move_partition(&context(), request).await },
        );
    let is_moved = moved.await.is_ok();
    scenario.cluster.trace.sometimes("an operator moved a partition", u64::from(is_moved));
}

async fn change_factor(scenario: &Scenario) {
    let cluster = &scenario.cluster;
    let Some((name, ..)) = choose_partition(scenario) else { return };
    // A replica on every node would block all drains.
    let most = staying(cluster).len().saturating_sub(1).max(3);
    let factors: Vec<usize> = (cluster.params.min_replicas..=most).collect();
    let Some(factor) = scenario.choose(&factors) else { return };
    scenario.report(&format!("topic {name} to {factor} replicas"));
    let update = UpdateTopic {
        name,
        id: None,
        fields: vec!["replication_factor".to_owned()],
        config: TopicSettings::default(),
        labels: BTreeMap::new(),
        partition_count: 0,
        replication_factor: factor as u32,
        validate_only: false,
    };
    let updated =
        operator::call(
            &scenario.caller,
            |broker| async move { broker.update_topic(&context(), update).await },
        );
    let is_updated = updated.await.is_ok();
    cluster.trace.sometimes("a replication factor was set", u64::from(is_updated));
}
