//! The health check `restart`: every node could start with its current files.

use super::{Check, Kind, Status, check, listed};
use crate::core::control::reports::NodeReport;
use flotilla_types::NodeId;
use std::collections::BTreeMap;

const RESTART: Kind = Kind { name: "restart", remedy: "Correct the named files before the node stops." };

pub(super) fn check_restart(reports: &BTreeMap<NodeId, NodeReport>) -> Check {
    let lines: Vec<String> = reports.values().filter_map(NodeReport::restart_problem).collect();
    if lines.is_empty() {
        return check(RESTART, Status::Healthy, "no node has files that would prevent its start".to_owned());
    }
    check(RESTART, Status::Degraded, listed(&lines, "; "))
}
