//! The health check `links`: the running nodes can reach each other, and none is much slower to reach than the others.

use super::nodes::remedy;
use super::{Check, Kind, Status, check, listed};
use crate::core::control::reports::NodeReport;
use flotilla_raft::Fault;
use flotilla_types::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// A node's links are slow from this delay, if that is also [`SLOW_FACTOR`] times that of all other links. A TCP
/// retransmission takes at least 200 ms.
const SLOW_MS: u64 = 150;
const SLOW_FACTOR: u64 = 10;

const LINKS: Kind = Kind {
    name: "links",
    remedy: "Check the network and the firewalls between these nodes, for their peer ports. The nodes are running.",
};

pub(super) fn check_links(reports: &BTreeMap<NodeId, NodeReport>) -> Check {
    let cut = reports.values().flat_map(|report| report.cut_links.iter().map(|peer| (report.node, *peer)));
    let cut: BTreeSet<(NodeId, NodeId)> = cut.map(|(a, b)| (a.min(b), a.max(b))).collect();
    let is_stalled = |from: &NodeId, to: &NodeId| {
        reports.get(from).is_some_and(|report| report.stalled_links.contains(to))
    };
    let broken = cut.iter().map(|(a, b)| {
        if is_stalled(a, b) || is_stalled(b, a) {
            format!("nodes {a} and {b} have stalled data connections: {}", remedy(Fault::DataStalled))
        } else {
            format!("nodes {a} and {b} cannot reach each other")
        }
    });
    let slow = reports.keys().filter_map(|node| {
        let delay = outlying_delay_ms(*node, reports)?;
        Some(format!(
            "round trips to node {node} are delayed by {delay} ms: check it for packet loss and overload"
        ))
    });
    let (timeouts, has_drifted) = super::settings::differences(reports, &["raft."]);
    let timeouts = timeouts
        .iter()
        .filter(|_| has_drifted)
        .map(|line| format!("{line}, so reads may be stale; use one value"));
    let lines: Vec<String> = broken.chain(slow).chain(timeouts).collect();
    if lines.is_empty() {
        return check(LINKS, Status::Healthy, "no node reports a broken link to a running node".to_owned());
    }
    check(LINKS, Status::Degraded, listed(&lines, "; "))
}

/// The lowest delay that the other nodes measure to `node`, if it is far above every delay between them.
fn outlying_delay_ms(node: NodeId, reports: &BTreeMap<NodeId, NodeReport>) -> Option<u64> {
    let measured =
        || reports.values().filter(|report| report.node != node).flat_map(|report| &report.link_delays_ms);
    let delay = measured().filter(|(peer, _)| **peer == node).map(|(_, ms)| *ms).min()?;
    let others = measured()
        .filter(|(peer, _)| **peer != node && reports.contains_key(peer))
        .map(|(_, ms)| *ms)
        .max()?;
    (delay >= others.saturating_mul(SLOW_FACTOR).max(SLOW_MS)).then_some(delay)
}
