//! The health check `nodes`: every member responds.

use super::{Check, Kind, Status, check, listed};
use crate::core::control::reports::NodeReport;
use flotilla_raft::Fault;
use flotilla_types::NodeId;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const NODES: Kind = Kind {
    name: "nodes",
    remedy: "Start the nodes that are down, or check their logs and the network between the nodes.",
};

pub(super) fn check_nodes(
    members: &[NodeId],
    voters: &BTreeSet<NodeId>,
    reports: &BTreeMap<NodeId, NodeReport>,
    out_of_service: &BTreeMap<NodeId, String>,
) -> Check {
    let missing = members.iter().copied().filter(|id| !reports.contains_key(id));
    let (running, silent): (BTreeSet<NodeId>, BTreeSet<NodeId>) =
        missing.partition(|id| out_of_service.contains_key(id));
    let is_majority_lost = (&running | &silent).intersection(voters).count() * 2 >= voters.len();
    let non_members = reports.values().flat_map(|report| report.non_members.iter().copied()).collect();
    let problems: Vec<String> = [
        ("no response from", silent),
        ("out of service (see quarantine)", running),
        ("in initial_nodes but not a member (start it with `join` and an empty data directory)", non_members),
    ]
    .into_iter()
    .filter(|(_, nodes)| !nodes.is_empty())
    .map(|(what, nodes)| {
        format!("{what}: {}", nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
    })
    .collect();
    if problems.is_empty() {
        let detail = match members.len() {
            1 => "the only node responds; there is no redundancy".to_owned(),
            count => format!("all {count} respond"),
        };
        return check(NODES, Status::Healthy, detail);
    }
    let status = if is_majority_lost { Status::Unhealthy } else { Status::Degraded };
    check(NODES, status, format!("of {} nodes, {}", members.len(), problems.join("; ")))
}

/// Adds the cause and the remedy for each node that has sent no report.
pub(super) fn note_faults(mut check: Check, faults: &BTreeMap<NodeId, Fault>) -> Check {
    let lines: Vec<String> =
        faults.iter().map(|(node, fault)| format!("node {node} {fault}: {}", remedy(*fault))).collect();
    if !lines.is_empty() {
        check.detail += &format!("; {}", listed(&lines, "; "));
    }
    check
}

pub(super) const fn remedy(fault: Fault) -> &'static str {
    match fault {
        Fault::Disconnected => "check that the process is running and that the peer port is reachable",
        Fault::Silent => "check for a suspended process, an overloaded host or dropped packets",
        Fault::Unheard => "check the firewalls and routes in both directions",
        Fault::DataStalled => {
            "small frames still arrive, so check the MTU along the path and for packet loss"
        }
        Fault::RequestsStalled => "check its CPU and memory, and restart it if it does not recover",
        Fault::DiskStalled => crate::core::disk::STALL_REMEDY,
    }
}

#[cfg(test)]
mod tests;
