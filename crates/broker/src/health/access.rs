//! The health check `access`: nodes that do not require authentication, or cannot perform it.

use super::{Check, Kind, Status, check, node_list};
use crate::core::control::reports::NodeReport;
use flotilla_types::NodeId;
use std::collections::BTreeMap;
use std::time::Duration;

const ACCESS: Kind = Kind { name: "access", remedy: "Correct the authentication settings of these nodes." };
/// A rolling change has stopped if no node has restarted for this long. Until then, automation can wait for a healthy cluster.
const ROLLOUT_PAUSE_MAX: Duration = Duration::from_secs(600);

/// Unauthenticated access does not affect the status, because only operators know whether the network is trusted.
pub(super) fn check_access(reports: &BTreeMap<NodeId, NodeReport>) -> Check {
    let nodes = |matches: fn(&NodeReport) -> bool| {
        let matching = reports.values().filter(|report| matches(report));
        matching.map(|report| report.node.to_string()).collect::<Vec<_>>().join(", ")
    };
    let error = |report: &NodeReport| Some(format!("node {}: {}", report.node, report.auth_error.as_ref()?));
    let mut details: Vec<String> = reports.values().filter_map(error).collect();
    let differences = differences(reports);
    let mut ages = reports.values().filter_map(|report| Some(report.shared_settings.as_ref()?.1));
    let has_drifted = !differences.is_empty() && ages.all(|age| age >= ROLLOUT_PAUSE_MAX);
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

/// The settings with which a client's access depends on the node that it reaches.
fn differences(reports: &BTreeMap<NodeId, NodeReport>) -> Vec<String> {
    let mut settings = BTreeMap::<&str, BTreeMap<&str, Vec<NodeId>>>::new();
    for report in reports.values() {
        for (name, value) in report.shared_settings.iter().flat_map(|(values, _)| values) {
            settings.entry(name).or_default().entry(value).or_default().push(report.node);
        }
    }
    let differing = settings.into_iter().filter(|(_, values)| values.len() > 1);
    let lines = differing.map(|(name, values)| {
        let values = values.iter().map(|(value, nodes)| format!("{value:?} on {}", node_list(nodes)));
        format!("{name} differs: {}", values.collect::<Vec<_>>().join(", "))
    });
    lines.collect()
}
