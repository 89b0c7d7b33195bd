//! The health check `healing`: replicas that are being rebuilt, and shards that have lost their majority.

use super::{Check, Kind, Status, check, listed};
use crate::routes::{Healing, Routes};
use flotilla_types::{NodeId, ShardId};
use std::collections::{BTreeMap, BTreeSet};

const HEALING: Kind = Kind {
    name: "healing",
    remedy: "Keep the other nodes running until the rebuild completes. `flotilla cluster moves` shows its progress.",
};

pub(super) fn check_healing(routes: &Routes) -> Check {
    if routes.healing.is_empty() {
        return check(HEALING, Status::Healthy, "no replica is lost or being rebuilt".to_owned());
    }
    let has_lost = routes.healing.values().any(|shard| shard.is_lost);
    let recoverable = || routes.healing.values().filter(|shard| !shard.is_lost);
    let (waiting, rebuilding): (Vec<&NodeId>, Vec<&NodeId>) = recoverable()
        .flat_map(|shard| &shard.rebuilding)
        .partition(|node| routes.declared_lost.contains(*node));
    // A replica that was leaving its node has no successor.
    let removing =
        recoverable().flat_map(|shard| shard.lost.iter().filter(|node| !shard.rebuilding.contains(node)));
    let problems = [
        has_lost.then(|| describe_lost(routes)),
        count_by_node("replicas missing since a forced recovery", waiting.into_iter())
            .map(|counts| format!("{counts} (start each node with an empty data directory, or replace it)")),
        count_by_node("replicas being rebuilt", rebuilding.into_iter()),
        count_by_node("lost replicas being removed", removing),
    ];
    let detail = problems.into_iter().flatten().collect::<Vec<_>>().join("; ");
    // Only the partitions that determine the status, so that the limit cannot hide a lost one.
    let is_listed =
        |shard: ShardId| routes.healing.get(&shard).is_some_and(|healing| healing.is_lost == has_lost);
    let partitions = routes
        .partitions()
        .filter(|(_, _, placed)| is_listed(placed.shard))
        .map(|(topic, partition, _)| (topic.name.clone(), partition))
        .take(Check::PARTITIONS_MAX)
        .collect();
    let status = if has_lost { Status::Unhealthy } else { Status::Degraded };
    Check { partitions, ..check(HEALING, status, detail) }
}

fn count_by_node<'a>(what: &str, nodes: impl Iterator<Item = &'a NodeId>) -> Option<String> {
    let mut counts = BTreeMap::<NodeId, usize>::new();
    for node in nodes {
        *counts.entry(*node).or_default() += 1;
    }
    let counts: Vec<String> = counts.iter().map(|(node, count)| format!("{count} on node {node}")).collect();
    (!counts.is_empty()).then(|| format!("{what}: {}", counts.join(", ")))
}

fn describe_lost(routes: &Routes) -> String {
    let lost: BTreeMap<ShardId, &Healing> =
        routes.healing.iter().filter(|(_, shard)| shard.is_lost).map(|(id, shard)| (*id, shard)).collect();
    let internal = lost
        .iter()
        .filter(|(id, _)| !id.is_partition())
        .map(|(id, shard)| format!("{} ({})", routes.log_name(*id), lost_nodes(shard)));
    let partitions = routes.partitions().filter_map(|(topic, partition, placed)| {
        lost.get(&placed.shard).map(|shard| format!("{}/{partition} ({})", topic.name, lost_nodes(shard)))
    });
    let names: Vec<String> = internal.chain(partitions).collect();
    let alternative = if lost.keys().any(|id| id.is_partition()) {
        ", or delete the topic if its records are not needed"
    } else {
        ""
    };
    format!(
        "{} shards have no majority without their lost replicas: {}; start the node on its previous data \
         directory{alternative}; the last resort is `flotilla cluster recover`",
        lost.len(),
        listed(&names, ", ")
    )
}

/// A node has several lost replicas of a shard if it has lost several stores.
fn lost_nodes(shard: &Healing) -> String {
    let nodes: BTreeSet<NodeId> = shard.lost.iter().copied().collect();
    nodes.iter().map(|node| format!("node {node}")).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests;
