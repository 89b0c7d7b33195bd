//! The health check `moves`: draining nodes, and moves that cannot continue.

use super::{Check, Kind, Status, check};
use crate::membership::layout::Layout;
use crate::routes::Routes;
use flotilla_types::ShardId;
use std::collections::BTreeSet;

pub(super) const MOVES: Kind = Kind {
    name: "moves",
    remedy: "Start or add a node with free space. `flotilla cluster moves` shows what blocks each move.",
};

pub(super) fn check_moves(layout: &Layout, routes: &Routes) -> Check {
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
