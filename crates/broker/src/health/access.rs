//! The health check `access`: nodes that do not require authentication, or cannot perform it.

use super::{Check, Kind, Status, check, node_list};
use crate::core::control::reports::NodeReport;
use flotilla_types::NodeId;
use std::collections::BTreeMap;

const ACCESS: Kind = Kind { name: "access", remedy: "Correct the authentication settings of these nodes." };

/// Unauthenticated access does not affect the status, because only operators know whether the network is trusted.
pub(super) fn check_access(reports: &BTreeMap<NodeId, NodeReport>) -> Check {
    let nodes = |matches: fn(&NodeReport) -> bool| {
        let matching = reports.values().filter(|report| matches(report));
        matching.map(|report| report.node.to_string()).collect::<Vec<_>>().join(", ")
    };
    let error = |report: &NodeReport| Some(format!("node {}: {}", report.node, report.auth_error.as_ref()?));
    let mut details: Vec<String> = reports.values().filter_map(error).collect();
    let (differences, has_drifted) = super::settings::differences(reports, &["auth.", "kafka."]);
    let status = if details.is_empty() && !has_drifted { Status::Healthy } else { Status::Degraded };
    details.extend(differences);
    let (exposed, anonymous) = (nodes(|report| report.is_exposed), nodes(|report| report.allows_anonymous));
    let mut by_settings = BTreeMap::<&str, Vec<NodeId>>::new();
    for report in reports.values() {
        let settings = report.security.as_deref().unwrap_or("settings not reported");
        by_settings.entry(settings).or_default().push(report.node);
    }
    details.extend(by_settings.iter().map(|(settings, nodes)| match by_settings.len() {
        1 => (*settings).to_owned(),
        _ => format!("{}: {}", node_list(nodes), settings.replace(';', ",")),
    }));
    if !exposed.is_empty() {
        details.push(format!(
            "these nodes allow full access without authentication: {exposed}; set auth.mode = \"required\" and \
             enable TLS, and check [kafka.listeners]"
        ));
    }
    if !anonymous.is_empty() {
        details.push(format!("nodes that accept anonymous clients: {anonymous}"));
    }
    let nodes = reports.values().filter(|report| report.allows_anonymous).map(|report| report.node).collect();
    Check { nodes, ..check(ACCESS, status, details.join("; ")) }
}
