//! The health check `access`: nodes that do not require authentication, or cannot perform it.

use super::{Check, Status, check};
use crate::admin::reports::NodeReport;
use flotilla_types::NodeId;
use std::collections::BTreeMap;

/// Unauthenticated access does not affect the status, because only operators know whether the network is trusted.
pub(super) fn check_access(reports: &BTreeMap<NodeId, NodeReport>) -> Check {
    let nodes = |matches: fn(&NodeReport) -> bool| {
        let matching = reports.values().filter(|report| matches(report));
        matching.map(|report| report.node.to_string()).collect::<Vec<_>>().join(", ")
    };
    let error = |report: &NodeReport| Some(format!("node {}: {}", report.node, report.auth_error.as_ref()?));
    let mut details: Vec<String> = reports.values().filter_map(error).collect();
    let status = if details.is_empty() { Status::Healthy } else { Status::Degraded };
    let (exposed, anonymous) = (nodes(|report| report.is_exposed), nodes(|report| report.allows_anonymous));
    details.push(match exposed.is_empty() {
        true => "all clients on other hosts must authenticate".to_owned(),
        false => format!(
            "these nodes allow full access without authentication: {exposed}; set auth.mode = \"required\" and \
             enable TLS"
        ),
    });
    if !anonymous.is_empty() {
        // The CLI searches for this clause after a revocation.
        details.push(format!("nodes that accept anonymous clients: {anonymous}"));
    }
    check("access", status, details.join("; "))
}
