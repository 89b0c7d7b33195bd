//! The health check `moves`: draining nodes, and moves that cannot continue.

use super::{Check, Kind, Status, check};
use crate::admin::Admin;
use crate::core::control::reports::NodeReport;
use crate::routes::Routes;
use flotilla_types::{NodeId, ShardId};
use std::collections::{BTreeMap, BTreeSet};

const MOVES: Kind = Kind {
    name: "moves",
    remedy: "Start or add a node with free space. `flotilla cluster moves` shows what blocks each move.",
};

pub(super) fn check_moves(admin: &Admin, routes: &Routes, reports: &BTreeMap<NodeId, NodeReport>) -> Check {
    let mut layout = match admin.membership.layout() {
        Ok(layout) => layout,
        Err(error) => return check(MOVES, Status::Degraded, error.to_string()),
    };
    layout.set_room(|id| reports.get(&id).map(NodeReport::has_room));
    let moving = layout.shards.values().filter(|shard| shard.reason.is_some()).count();
    let mut details = vec![format!("moving shards: {moving}")];
    details.extend(layout.leaving_nodes().into_iter().map(|node| {
        format!("node {node} is {}", if layout.is_drained(node) { "drained" } else { "draining" })
    }));
    let blocked = layout.blocked();
    let Some((first, blocker)) = blocked.first() else {
        return check(MOVES, Status::Healthy, details.join("; "));
    };

    details.push(format!(
        "blocked shards: {}, such as {}: {blocker}",
        blocked.len(),
        routes.shard_name(*first)
    ));
    let blocked: BTreeSet<ShardId> = blocked.iter().map(|(shard, _)| *shard).collect();
    let partitions = routes.partitions().filter(|(_, _, placed)| blocked.contains(&placed.shard));
    let partitions = partitions.map(|(topic, partition, _)| (topic.name.clone(), partition));
    Check {
        partitions: partitions.take(Check::PARTITIONS_MAX).collect(),
        ..check(MOVES, Status::Degraded, details.join("; "))
    }
}
