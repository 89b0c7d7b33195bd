//! The remedy for a damaged replica of the controller, which is not rebuilt automatically.

use crate::admin::reports::NodeReport;
use crate::damage::{CONTROLLER_REMEDY, is_chain_mismatch, is_corruption};
use flotilla_types::{NodeId, ShardId};
use std::collections::{BTreeMap, BTreeSet};

/// One line for each node whose replica of the controller is damaged or reverted.
pub(super) fn controller_remedies(reports: &BTreeMap<NodeId, NodeReport>) -> Vec<String> {
    let mut nodes = BTreeSet::new();
    for report in reports.values() {
        let broken = report.broken.get(&ShardId::CONTROLLER);
        if report.suspect.contains_key(&ShardId::CONTROLLER)
            || broken.is_some_and(|why| is_corruption(why) || is_chain_mismatch(why))
        {
            nodes.insert(report.node);
        }
        let reverted = report.reverted.iter().filter(|(shard, ..)| *shard == ShardId::CONTROLLER);
        nodes.extend(reverted.map(|(_, node, _)| *node));
    }
    let remedy =
        |node: NodeId| format!("the controller's replica on node {node} is damaged: {CONTROLLER_REMEDY}");
    nodes.into_iter().map(remedy).collect()
}
