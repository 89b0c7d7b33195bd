//! Faults that move replicas, cancel moves and crash nodes during them.

use crate::calls::{PATIENCE, context};
use crate::cluster::End;
use crate::membership::Membership;
use crate::placement;
use crate::redundancy;
use crate::scenario::Scenario;
use flotilla_types::{NodeId, ShardId};
use std::time::Duration;

/// The kinds of faults in this file.
pub const KINDS: &[&str] =
    &["move", "replace all replicas", "resize", "cancel move", "move during move", "crash during move"];

/// Limit of the wait for a step of a move.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);

/// The point of a move at which the next fault occurs.
#[derive(Clone, Copy, Debug)]
enum Trigger {
    Delay,
    Learner,
    Joint,
    /// The last membership is appended. The report to the controller and the deletion of replicas follow.
    Final,
}

impl Trigger {
    fn matches(self, membership: &Membership) -> bool {
        let has_learners = membership.learners().next().is_some();
        match self {
            Self::Delay => true,
            Self::Learner => has_learners,
            Self::Joint => membership.is_joint(),
            Self::Final => !has_learners && !membership.is_joint(),
        }
    }
}

/// Runs one fault on a random partition or coordinator.
pub async fn run(scenario: Scenario) {
    let Some((shard, from)) = choose_shard(&scenario) else { return };
    let to = match scenario.kind {
        "replace all replicas" => disjoint_target(&scenario, &from),
        "resize" => resized_target(&scenario, &from),
        "move" => random_target(&scenario, &from),
        _ => any_target(&scenario, &from),
    };
    let next_fault = async {
        match scenario.kind {
            "cancel move" => {
                await_trigger(&scenario, shard).await;
                request(&scenario, shard, &from).await;
            }
            "move during move" => {
                await_trigger(&scenario, shard).await;
                request(&scenario, shard, &any_target(&scenario, &to)).await;
            }
            "crash during move" => {
                await_trigger(&scenario, shard).await;
                crash(&scenario, shard, &from, &to).await;
            }
            _ => {}
        }
    };
    futures::future::join(next_fault, request(&scenario, shard, &to)).await;
}

/// Reduces a random partition or coordinator to one or two replicas.
pub async fn shrink(scenario: &Scenario) {
    let Some((shard, from)) = choose_shard(scenario) else { return };
    let to = sample(scenario, from, 1 + scenario.caller.below(2) as usize);
    request(scenario, shard, &to).await;
}

/// A partition or coordinator, and its nodes.
fn choose_shard(scenario: &Scenario) -> Option<(ShardId, Vec<NodeId>)> {
    let mut placements = placement::all(&scenario.cluster)?;
    let shards: Vec<ShardId> =
        placements.keys().copied().filter(|shard| *shard != ShardId::CONTROLLER).collect();
    let shard = scenario.choose(&shards)?;
    Some((shard, placements.remove(&shard)?.nodes))
}

/// Requests a move at a random node. A refusal is not an error: the cluster may lack a majority.
async fn request(scenario: &Scenario, shard: ShardId, to: &[NodeId]) {
    let cluster = &scenario.cluster;
    let running: Vec<NodeId> =
        cluster.ids().into_iter().filter(|id| cluster.running(*id).is_some()).collect();
    let Some((broker, life)) = scenario.choose(&running).and_then(|id| cluster.net.broker(id)) else {
        return;
    };
    if !redundancy::admit_move(cluster, shard, to) {
        return;
    }
    let nodes: Vec<String> = to.iter().map(ToString::to_string).collect();
    scenario.report(&format!("shard {shard} to nodes {}", nodes.join(",")));
    let context = context();
    let result = tokio::select! {
        biased;
        () = life.ended() => return,
        () = tokio::time::sleep(PATIENCE) => return,
        result = broker.move_replicas(&context, shard, to.to_vec()) => result,
    };
    if let Err(error) = result {
        cluster.trace.note(format_args!("shard {shard} is not moved: {error}"));
    }
}

/// Waits for a random step of the shard's next move.
pub async fn await_trigger(scenario: &Scenario, shard: ShardId) {
    let triggers = [Trigger::Delay, Trigger::Learner, Trigger::Joint, Trigger::Final];
    let trigger = scenario.choose(&triggers).unwrap_or(Trigger::Delay);
    let mut appended = scenario.cluster.ledger.watch_appended();
    let before = appended.borrow().get(&shard).map(|membership| membership.entry);
    let is_delay = matches!(trigger, Trigger::Delay);
    if !is_delay {
        let reached = appended.wait_for(|appended| {
            appended.get(&shard).is_some_and(|last| Some(last.entry) != before && trigger.matches(last))
        });
        let _ = tokio::time::timeout(STEP_TIMEOUT, reached).await;
    }
    // Without a delay, the entry is not on any disk yet.
    if is_delay || scenario.caller.below(3) > 0 {
        scenario.short_delay().await;
    }
}

/// Kills the leader, a new node or an old node, or cuts its power, and starts it again later.
pub async fn crash(scenario: &Scenario, shard: ShardId, from: &[NodeId], to: &[NodeId]) {
    let cluster = &scenario.cluster;
    let leader = placement::leader(cluster, shard).map(|leader| leader.replica_id().node);
    let roles = [leader, scenario.choose(&without(to, from)), scenario.choose(&without(from, to))];
    let victims: Vec<NodeId> = roles.into_iter().flatten().collect();
    let Some(node) = scenario.choose(&victims) else { return };
    let (end, what) =
        if scenario.caller.below(2) == 0 { (End::Process, "is killed") } else { (End::Power, "loses power") };
    if cluster.end(node, end) {
        scenario.report(&format!("node {node} {what}"));
        scenario.fault_delay().await;
        cluster.start_node(node);
    }
}

fn any_target(scenario: &Scenario, from: &[NodeId]) -> Vec<NodeId> {
    match scenario.caller.below(4) {
        0 => disjoint_target(scenario, from),
        1 => resized_target(scenario, from),
        _ => random_target(scenario, from),
    }
}

/// As many replicas as before, on other nodes where possible. A shard that is on all nodes shrinks instead.
fn random_target(scenario: &Scenario, from: &[NodeId]) -> Vec<NodeId> {
    let nodes = scenario.cluster.ids();
    let Some(new) = scenario.choose(&without(&nodes, from)) else { return resized_target(scenario, from) };
    let mut target = sample(scenario, without(&nodes, &[new]), from.len() - 1);
    target.push(new);
    sample(scenario, target, from.len())
}

/// Only nodes that have no replica, even if they are fewer. A shard that is on all nodes shrinks instead.
fn disjoint_target(scenario: &Scenario, from: &[NodeId]) -> Vec<NodeId> {
    let free = without(&scenario.cluster.ids(), from);
    if free.is_empty() { resized_target(scenario, from) } else { sample(scenario, free, from.len().max(2)) }
}

/// Another number of replicas, at least one. No replica is replaced.
fn resized_target(scenario: &Scenario, from: &[NodeId]) -> Vec<NodeId> {
    let nodes = scenario.cluster.ids();
    let counts: Vec<usize> = (1..=nodes.len()).filter(|count| *count != from.len()).collect();
    let count = scenario.choose(&counts).unwrap_or(1);
    let mut target = sample(scenario, from.to_vec(), count);
    target.extend(sample(scenario, without(&nodes, from), count.saturating_sub(from.len())));
    target
}

/// Up to `count` of the nodes, in random order.
pub fn sample(scenario: &Scenario, mut nodes: Vec<NodeId>, count: usize) -> Vec<NodeId> {
    let count = count.min(nodes.len());
    (0..count).map(|_| nodes.swap_remove(scenario.caller.below(nodes.len() as u64) as usize)).collect()
}

fn without(nodes: &[NodeId], excluded: &[NodeId]) -> Vec<NodeId> {
    nodes.iter().copied().filter(|node| !excluded.contains(node)).collect()
}
