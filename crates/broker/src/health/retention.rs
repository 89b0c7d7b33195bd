//! The health check `retention`: leaders that cannot delete records, because the controller has not confirmed the settings.

use super::{Check, Kind, Status, check, listed};
use crate::core::control::reports::NodeReport;
use crate::routes::Routes;
use flotilla_types::{NodeId, ShardId};
use std::collections::{BTreeMap, BTreeSet};

const RETENTION: Kind = Kind {
    name: "retention",
    remedy: "Disks keep filling until these nodes reach the controller's leader. Check the network between the nodes, and \
             start a majority of the controller's voters.",
};

pub(super) fn check_retention(routes: &Routes, reports: &BTreeMap<NodeId, NodeReport>) -> Check {
    let (mut lines, mut waiting) = (Vec::new(), BTreeSet::<ShardId>::new());
    for report in reports.values() {
        let Some(unconfirmed) = &report.unconfirmed_retention else { continue };
        let (node, count, why) = (report.node, unconfirmed.shards.len(), &unconfirmed.why);
        let unit = if count == 1 { "partition" } else { "partitions" };
        lines.push(format!("node {node} cannot confirm the settings of {count} {unit} ({why})"));
        waiting.extend(&unconfirmed.shards);
    }
    if lines.is_empty() {
        return check(RETENTION, Status::Healthy, "no deletion waits for the controller".to_owned());
    }
    let partitions = routes.partitions().filter(|(_, _, placed)| waiting.contains(&placed.shard));
    let partitions = partitions.map(|(topic, partition, _)| (topic.name.clone(), partition));
    Check {
        partitions: partitions.take(Check::PARTITIONS_MAX).collect(),
        ..check(RETENTION, Status::Degraded, format!("deletion waits: {}", listed(&lines, "; ")))
    }
}
