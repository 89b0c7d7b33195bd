//! The health check `addresses`: advertised client addresses that do not lead to their node.

use super::{Check, Kind, Status, check, listed, node_list};
use crate::core::control::reports::NodeReport;
use flotilla_types::NodeId;
use std::collections::BTreeMap;
use std::net::SocketAddr;

const ADDRESSES: Kind = Kind {
    name: "addresses",
    remedy: "Advertise a separate client address for each node, which clients can reach.",
};

pub(super) fn check_addresses<'a>(
    advertised: impl Iterator<Item = (NodeId, &'a str)>,
    reports: &BTreeMap<NodeId, NodeReport>,
) -> Check {
    let mut by_address = BTreeMap::<String, Vec<NodeId>>::new();
    for (node, address) in advertised.filter(|(_, address)| !address.is_empty()) {
        by_address.entry(address.to_lowercase()).or_default().push(node);
    }
    let shared = by_address.iter().filter(|(_, nodes)| nodes.len() > 1).map(|(address, nodes)| {
        format!("{} advertise {address}: give each its own advertise.client", node_list(nodes))
    });
    let error =
        |report: &NodeReport| Some(format!("node {}: {}", report.node, report.address_error.as_ref()?));
    let mut details: Vec<String> = shared.chain(reports.values().filter_map(error)).collect();
    let status = if details.is_empty() { Status::Healthy } else { Status::Degraded };
    // This does not affect the status, because all clients may be local.
    for (address, nodes) in &by_address {
        if address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified()) {
            details.push(format!(
                "{}: {address} works only on the same host: set advertise.client",
                node_list(nodes)
            ));
        }
    }
    if details.is_empty() {
        details.push(
            "each node advertises its own client address; reachability from clients is not checked"
                .to_owned(),
        );
    }
    check(ADDRESSES, status, listed(&details, "; "))
}
