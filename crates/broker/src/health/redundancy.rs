//! The health check `redundancy`: the controller and the coordinators have as many voters as the cluster's size allows.

use super::{Check, Kind, Status, check};
use crate::admin::Admin;
use crate::layout::COORDINATOR_REPLICAS;
use flotilla_types::FeatureLevel;

const REDUNDANCY: Kind = Kind {
    name: "redundancy",
    remedy: "Stop no node until the new replicas vote. `flotilla cluster moves` shows their progress.",
};

pub(super) fn check_redundancy(admin: &Admin) -> Check {
    let layout = match admin.layout() {
        Ok(layout) => layout,
        Err(error) => return check(REDUNDANCY, Status::Degraded, error.to_string()),
    };
    let coordinators = layout.shards.iter().filter(|(id, _)| id.is_coordinator()).map(|(_, shard)| shard);
    let voters = coordinators.chain([&layout.controller]).map(|shard| shard.voters.len()).min().unwrap_or(0);
    // Below this level, the voters cannot change.
    let can_grow = admin.has_level(FeatureLevel::NODES);
    let expected = layout.nodes.values().filter(|node| node.is_active()).count().min(COORDINATOR_REPLICAS);
    if can_grow && voters < expected {
        let detail = format!("the controller or a coordinator has only {voters} of {expected} voters");
        return check(REDUNDANCY, Status::Degraded, detail);
    }
    check(
        REDUNDANCY,
        Status::Healthy,
        format!("voters of the controller and of each coordinator: at least {voters}"),
    )
}
