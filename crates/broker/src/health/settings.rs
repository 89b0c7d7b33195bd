//! Compares the settings that must be equal on all nodes.

use super::node_list;
use crate::core::control::reports::NodeReport;
use flotilla_types::NodeId;
use std::collections::BTreeMap;
use std::time::Duration;

/// A rolling change has stopped if no node has restarted for this long. Until then, automation can wait for a healthy cluster.
const ROLLOUT_PAUSE_MAX: Duration = Duration::from_secs(600);

/// Describes the differing settings whose names have one of the prefixes, and returns whether the difference lasts.
pub(super) fn differences(reports: &BTreeMap<NodeId, NodeReport>, prefixes: &[&str]) -> (Vec<String>, bool) {
    let mut settings = BTreeMap::<&str, BTreeMap<&str, Vec<NodeId>>>::new();
    for report in reports.values() {
        for (name, value) in report.shared_settings.iter().flat_map(|(values, _)| values) {
            settings.entry(name).or_default().entry(value).or_default().push(report.node);
        }
    }
    settings
        .retain(|name, values| values.len() > 1 && prefixes.iter().any(|prefix| name.starts_with(prefix)));
    let lines = settings.iter().map(|(name, values)| {
        let values = values.iter().map(|(value, nodes)| format!("{value:?} on {}", node_list(nodes)));
        format!("{name} differs: {}", values.collect::<Vec<_>>().join(", "))
    });
    let mut ages = reports.values().filter_map(|report| Some(report.shared_settings.as_ref()?.1));
    (lines.collect(), !settings.is_empty() && ages.all(|age| age >= ROLLOUT_PAUSE_MAX))
}
