//! The health check `links`: the running nodes can reach each other.

use super::{Check, Kind, Status, check, listed};
use crate::core::control::reports::NodeReport;
use flotilla_types::NodeId;
use std::collections::{BTreeMap, BTreeSet};

const LINKS: Kind = Kind {
    name: "links",
    remedy: "Check the network and the firewalls between these nodes, for their peer ports. Both nodes are running.",
};

pub(super) fn check_links(reports: &BTreeMap<NodeId, NodeReport>) -> Check {
    let cut = reports.values().flat_map(|report| report.cut_links.iter().map(|peer| (report.node, *peer)));
    let cut: BTreeSet<(NodeId, NodeId)> = cut.map(|(a, b)| (a.min(b), a.max(b))).collect();
    if cut.is_empty() {
        return check(LINKS, Status::Healthy, "no node reports a broken link to a running node".to_owned());
    }
    let lines: Vec<String> =
        cut.iter().map(|(a, b)| format!("nodes {a} and {b} cannot reach each other")).collect();
    check(LINKS, Status::Degraded, listed(&lines, "; "))
}
