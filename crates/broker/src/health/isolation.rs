//! The health check `isolation`, which is present only if this node reaches too few nodes to judge the cluster.

use super::nodes::remedy;
use super::{Check, Inputs, Kind, Status, check, node_list};
use flotilla_raft::Fault;
use flotilla_types::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// Fails if the node cannot judge the cluster. Clients then query another node.
pub const ISOLATION: Kind = Kind {
    name: "isolation",
    remedy: "Query another node, as `flotilla cluster health` does. If none reaches a majority, start the nodes that are \
             down or repair the network.",
};

/// `None` if a majority of the members, or of the controller's voters, has responded.
pub(super) fn check_isolation(own: NodeId, voters: &BTreeSet<NodeId>, inputs: &Inputs) -> Option<Check> {
    let Inputs { routes, reports, out_of_service, faults, .. } = inputs;
    let has_responded = |node: &NodeId| reports.contains_key(node) || out_of_service.contains_key(node);
    let (reached, missing): (BTreeSet<NodeId>, BTreeSet<NodeId>) =
        routes.nodes.keys().copied().partition(has_responded);
    if missing.is_empty()
        || reached.len() > missing.len()
        || 2 * reached.intersection(voters).count() > voters.len()
    {
        return None;
    }
    let mut by_fault: BTreeMap<Option<Fault>, Vec<NodeId>> = BTreeMap::new();
    for node in missing {
        by_fault.entry(faults.get(&node).copied()).or_default().push(node);
    }
    let links: Vec<String> = by_fault
        .iter()
        .map(|(fault, nodes)| match fault {
            Some(fault) => {
                format!("no contact with {} ({}): {}", node_list(nodes), fault.name(), remedy(*fault))
            }
            None => format!("requests to {} failed", node_list(nodes)),
        })
        .collect();
    let detail = format!(
        "node {own} cannot judge the cluster: it reaches {} of {} nodes, so either it is cut off or the others are down; {}",
        reached.len(),
        routes.nodes.len(),
        links.join("; ")
    );
    Some(check(ISOLATION, Status::Unhealthy, detail))
}

/// Replaces a check that needs a majority's view. It fails, because the majority may be down.
pub(super) fn unknown(kind: Kind) -> Check {
    check(
        Kind { remedy: "See `isolation`.", ..kind },
        Status::Unhealthy,
        "unknown: this node is isolated".to_owned(),
    )
}
