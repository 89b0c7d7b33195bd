//! The health check `addresses`: advertised addresses that do not lead to their node, and Kafka listeners that
//! only some nodes have.

use super::{Check, Kind, Status, check, listed, node_list};
use crate::core::control::reports::NodeReport;
use flotilla_types::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

const ADDRESSES: Kind = Kind {
    name: "addresses",
    remedy: "Advertise separate addresses for each node, which clients can reach, and give all nodes the same Kafka listeners.",
};

/// `advertised` has each node's client address and peer address.
pub(super) fn check_addresses<'a>(
    advertised: impl Iterator<Item = (NodeId, &'a str, &'a str)>,
    kafka_addresses: &BTreeMap<NodeId, String>,
    reports: &BTreeMap<NodeId, NodeReport>,
) -> Check {
    let (mut clients, mut all) = (BTreeMap::<&str, Vec<NodeId>>::new(), Vec::new());
    for (node, client, peer) in advertised {
        clients.entry(client).or_default().push(node);
        all.extend([(node, "advertise.client", client), (node, "advertise.peer", peer)]);
    }
    for (node, list) in kafka_addresses {
        all.extend(kafka_listeners(list).map(|(_, address)| (*node, "kafka.advertise", address)));
    }
    let shared = shared_addresses(all).into_iter();
    let error =
        |report: &NodeReport| Some(format!("node {}: {}", report.node, report.address_error.as_ref()?));
    let mut details: Vec<String> = shared.chain(reports.values().filter_map(error)).collect();
    details.extend(missing_kafka_listeners(kafka_addresses, reports.keys().copied().collect()));
    let status = if details.is_empty() { Status::Healthy } else { Status::Degraded };
    // This does not affect the status, because all clients may be local.
    for (address, nodes) in &clients {
        if address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified()) {
            details.push(format!(
                "{}: {address} works only on the same host: set advertise.client",
                node_list(nodes)
            ));
        }
    }
    if details.is_empty() {
        details.push(
            "each node advertises its own addresses; reachability from clients is not checked".to_owned(),
        );
    }
    check(ADDRESSES, status, listed(&details, "; "))
}

/// The name and the address of each listener in a value of `kafka.advertise`.
fn kafka_listeners(list: &str) -> impl Iterator<Item = (&str, &str)> {
    list.split(',')
        .filter(|entry| !entry.is_empty())
        .map(|entry| entry.split_once('=').unwrap_or(("", entry)))
}

/// Describes the addresses that several nodes advertise, in the same setting or in different ones.
fn shared_addresses(advertised: Vec<(NodeId, &str, &str)>) -> Vec<String> {
    let mut by_address = BTreeMap::<String, (BTreeSet<NodeId>, BTreeSet<&str>)>::new();
    for (node, setting, address) in advertised.into_iter().filter(|(.., address)| !address.is_empty()) {
        let (nodes, settings) = by_address.entry(address.to_lowercase()).or_default();
        nodes.insert(node);
        settings.insert(setting);
    }
    let shared = by_address.into_iter().filter(|(_, (nodes, _))| nodes.len() > 1);
    let lines = shared.map(|(address, (nodes, settings))| {
        let nodes = node_list(&nodes.into_iter().collect::<Vec<_>>());
        let settings = settings.into_iter().collect::<Vec<_>>().join(" and ");
        format!("{nodes} advertise {address}: give each its own {settings}")
    });
    lines.collect()
}

/// A client of a listener cannot use the partitions that a node without it leads.
fn missing_kafka_listeners(addresses: &BTreeMap<NodeId, String>, nodes: Vec<NodeId>) -> Vec<String> {
    let mut by_listener: BTreeMap<&str, BTreeSet<NodeId>> = BTreeMap::new();
    for (node, all) in addresses {
        for (name, _) in kafka_listeners(all) {
            by_listener.entry(name).or_default().insert(*node);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_nodes_may_share_no_address() {
        let first = ["a:1", "a:2", "a:3,outside=x:1"];
        for (third, expected) in [
            (["c:1", "c:2", "c:3,outside=x:3"], None),
            (["A:1", "c:2", "c:3,outside=x:3"], Some(("a:1", "advertise.client"))),
            (["c:1", "a:2", "c:3,outside=x:3"], Some(("a:2", "advertise.peer"))),
            (["c:1", "c:2", "a:3,outside=x:3"], Some(("a:3", "kafka.advertise"))),
            (["c:1", "c:2", "c:3,outside=x:1"], Some(("x:1", "kafka.advertise"))),
            (["c:1", "c:2", "c:3,outside=a:3"], Some(("a:3", "kafka.advertise"))),
            (["c:1", "c:2", "a:1,outside=x:3"], Some(("a:1", "advertise.client and kafka.advertise"))),
            (["a:2", "c:2", "c:3,outside=x:3"], Some(("a:2", "advertise.client and advertise.peer"))),
        ] {
            let nodes = [(NodeId(1), first), (NodeId(3), third)];
            let kafka = BTreeMap::from(nodes.map(|(node, [.., kafka])| (node, kafka.to_owned())));
            let advertised = nodes.map(|(node, [client, peer, _])| (node, client, peer));
            let check = check_addresses(advertised.into_iter(), &kafka, &BTreeMap::new());
            let expected = expected.map(|(address, settings)| {
                format!("nodes 1, 3 advertise {address}: give each its own {settings}")
            });
            assert_eq!((check.status == Status::Degraded).then_some(check.detail), expected, "{third:?}");
        }
    }
}
