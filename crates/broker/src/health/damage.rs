//! The remedy for a damaged replica of the controller, which is not rebuilt automatically.

use crate::core::control::reports::NodeReport;
use crate::core::damage::CONTROLLER_REMEDY;
use flotilla_types::{NodeId, ShardId};
use std::collections::{BTreeMap, BTreeSet};

/// One line for each node whose replica of the controller is damaged or reverted.
pub(super) fn controller_remedies(reports: &BTreeMap<NodeId, NodeReport>) -> Vec<String> {
    let mut nodes = BTreeSet::new();
    for report in reports.values() {
        if report.suspect.contains_key(&ShardId::CONTROLLER) || report.is_controller_damaged == Some(true) {
            nodes.insert(report.node);
        }
        let reverted = report.reverted.iter().filter(|(shard, ..)| *shard == ShardId::CONTROLLER);
        nodes.extend(reverted.map(|(_, node, _)| *node));
    }
    let remedy =
        |node: NodeId| format!("the controller's replica on node {node} is damaged: {CONTROLLER_REMEDY}");
    nodes.into_iter().map(remedy).collect()
}
