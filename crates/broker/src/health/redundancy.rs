//! The health check `redundancy`: the controller and the coordinators have enough voters, and these are in sync.

use super::{Check, Kind, Status, check, listed};
use crate::admin::Admin;
use crate::core::control::reports::NodeReport;
use crate::core::control::shard_state::Role;
use crate::membership::layout::Layout;
use crate::routes::TopicRoute;
use flotilla_types::NodeId;
use flotilla_types::plural::counted;
use flotilla_types::topic::warnings::TWO_REPLICAS;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) const REDUNDANCY: Kind = Kind {
    name: "redundancy",
    remedy: "Stop no node until the replicas vote and are in sync. `flotilla cluster moves` shows new replicas.",
};

pub(super) fn check_redundancy(
    admin: &Admin,
    layout: &Layout,
    reports: &BTreeMap<NodeId, NodeReport>,
) -> Check {
    let coordinators = layout.shards.iter().filter(|(id, _)| id.is_coordinator()).map(|(_, shard)| shard);
    let voters = coordinators.chain([&layout.controller]).map(|shard| shard.voters.len()).min().unwrap_or(0);
    let expected = layout
        .nodes
        .values()
        .filter(|node| node.is_active())
        .count()
        .min(crate::membership::layout::COORDINATOR_REPLICAS);
    if voters < expected {
        let detail = format!("the controller or a coordinator has only {voters} of {expected} voters");
        return check(REDUNDANCY, Status::Degraded, detail);
    }
    let states = reports.values().flat_map(|report| report.controller.iter().chain(&report.led));
    let mut lagging = Vec::new();
    for state in states.filter(|state| !state.shard.is_partition()) {
        // The check `nodes` reports the replicas of nodes that are down.
        let running = state.replicas.iter().filter(|replica| reports.contains_key(&replica.node));
        for replica in running.filter(|replica| replica.role == Role::Follower && !replica.is_in_sync()) {
            let (name, node, entries) =
                (admin.routes().shard_name(state.shard), replica.node, replica.lag_entries);
            lagging.push(format!("{name} on node {node} is {entries} entries behind"));
        }
    }
    if !lagging.is_empty() {
        return check(REDUNDANCY, Status::Degraded, listed(&lagging, "; "));
    }
    let detail = format!("voters of the controller and of each coordinator: at least {voters}");
    let has_pair =
        |topic: &&Arc<TopicRoute>| topic.partitions.iter().any(|placed| placed.replicas.len() == 2);
    let detail = match admin.routes().topics.values().filter(has_pair).count() {
        0 => detail,
        topics => format!("{detail}; warning for {}: {TWO_REPLICAS}", counted(topics as u64, "topic")),
    };
    check(REDUNDANCY, Status::Healthy, detail)
}
