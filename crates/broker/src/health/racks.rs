//! The health check `racks`: the loss of one rack would leave every shard a majority.

use super::{Check, Kind, Status, check, listed};
use crate::admin::Admin;
use crate::membership::layout::Layout;
use crate::placement;
use flotilla_types::FeatureLevel;
use flotilla_types::plural::counted;

pub(super) const RACKS: Kind = Kind {
    name: "racks",
    remedy: "Use nodes in three racks, and wait for the balancer, which does not move pinned partitions. To accept the risk, \
             set broker.require_rack_redundancy = false.",
};

pub(super) fn check_racks(admin: &Admin, layout: &Layout) -> Check {
    if layout.nodes.values().all(|node| node.rack.is_empty()) {
        return check(RACKS, Status::Healthy, "no node has a rack".to_owned());
    }
    let describe = |(rack, shards): (&str, usize)| {
        format!("{} would lose their majority with rack {rack:?}", counted(shards as u64, "shard"))
    };
    let lines: Vec<String> = layout.rack_dependencies().into_iter().map(describe).collect();
    if lines.is_empty() {
        let detail = "every shard with three or more replicas survives the loss of a rack";
        return check(RACKS, Status::Healthy, detail.to_owned());
    }
    // A cluster in one rack does not try to survive its loss. A rolling upgrade waits for a healthy cluster.
    let is_required = admin.config.require_rack_redundancy
        && placement::domain_count(&layout.nodes) > 1
        && admin.has_level(FeatureLevel::V0_3);
    check(RACKS, if is_required { Status::Degraded } else { Status::Healthy }, listed(&lines, "; "))
}
