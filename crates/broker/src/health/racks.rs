//! The health check `racks`: the loss of one rack would leave every shard a majority.

use super::{Check, Kind, Status, check, listed};
use crate::admin::Admin;
use crate::membership::layout::Layout;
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
    // Scripts wait for a healthy cluster, so what no move can correct is only reported.
    let is_required = admin.config.require_rack_redundancy && layout.has_avoidable_rack_dependency();
    check(RACKS, if is_required { Status::Degraded } else { Status::Healthy }, listed(&lines, "; "))
}
