//! The health check `addresses`: advertised client addresses that do not lead to their node, and Kafka listeners that
//! only some nodes have.

use super::{Check, Kind, Status, check, listed, node_list};
use crate::core::control::reports::NodeReport;
use flotilla_types::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

const ADDRESSES: Kind = Kind {
    name: "addresses",
    remedy: "Advertise a separate client address for each node, which clients can reach, and give all nodes the same Kafka listeners.",
};

pub(super) fn check_addresses<'a>(
    advertised: impl Iterator<Item = (NodeId, &'a str)>,
    kafka_addresses: &BTreeMap<NodeId, String>,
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
    details.extend(missing_kafka_listeners(kafka_addresses, reports.keys().copied().collect()));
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

/// A client of a listener cannot use the partitions that a node without it leads.
fn missing_kafka_listeners(addresses: &BTreeMap<NodeId, String>, nodes: Vec<NodeId>) -> Vec<String> {
    let mut by_listener: BTreeMap<&str, BTreeSet<NodeId>> = BTreeMap::new();
    for (node, all) in addresses {
        for entry in all.split(',').filter(|entry| !entry.is_empty()) {
            by_listener.entry(entry.split_once('=').map_or("", |(name, _)| name)).or_default().insert(*node);
        }
    }
    let missing = by_listener.into_iter().filter_map(|(name, having)| {
        let lacking: Vec<NodeId> = nodes.iter().copied().filter(|node| !having.contains(node)).collect();
        let setting =
            if name.is_empty() { "is not set".to_owned() } else { format!("lacks the listener {name}") };
        (!lacking.is_empty()).then(|| {
            format!(
                "{}: listen.kafka {setting}, so Kafka clients cannot use the partitions that are led there",
                node_list(&lacking)
            )
        })
    });
    missing.collect()
}
