//! The health check `limits`: no limit is nearly reached.

use super::limit_usage::ALL;
use super::{Check, Kind, Status, check, listed};
use crate::core::control::reports::NodeReport;
use crate::core::notices::Usage;
use crate::routes::Routes;
use flotilla_types::NodeId;
use std::collections::BTreeMap;

const LIMITS: Kind = Kind {
    name: "limits",
    remedy: "Apply the listed remedy before the limit is reached and requests are refused.",
};

/// Applications are identified by the names of their resources, so only a viewer with full access sees them.
pub(super) fn check_limits(
    routes: &Routes,
    reports: &BTreeMap<NodeId, NodeReport>,
    has_full_access: bool,
) -> Check {
    let mut near: Vec<(NodeId, &Usage)> = reports
        .values()
        .flat_map(|report| report.near_limits.iter().map(|usage| (report.node, usage)))
        .collect();
    if near.is_empty() {
        return check(LIMITS, Status::Healthy, "no limit is used by 80 % or more".to_owned());
    }
    near.sort_by_key(|(_, usage)| std::cmp::Reverse(usage.used.saturating_mul(100) / usage.max.max(1)));
    let line = |(node, Usage { limit, shard, used, max, largest }): (NodeId, &Usage)| {
        let place = shard.map_or_else(|| format!("node {node}"), |shard| routes.shard_name(shard));
        // A newer node can report a limit that this one does not know.
        let remedy = ALL
            .iter()
            .find(|known| known.name == limit)
            .map_or("see its documentation", |known| known.remedy);
        let largest = largest.as_ref().filter(|_| has_full_access);
        let largest =
            largest.map(|(name, held)| format!(", of which `{name}*` use {held}")).unwrap_or_default();
        format!("{limit} of {place}: {used} of {max}{largest} ({remedy})")
    };
    check(LIMITS, Status::Degraded, listed(&near.into_iter().map(line).collect::<Vec<_>>(), "; "))
}
