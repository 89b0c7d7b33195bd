//! The health check `commits`: every leader with waiting writes commits some.

use super::{Check, Kind, Status, check, listed};
use crate::core::control::reports::{COMMIT_WAIT_MAX, NodeReport};
use crate::routes::Routes;
use flotilla_types::{NodeId, ShardId};
use std::collections::BTreeMap;

const COMMITS: Kind = Kind {
    name: "commits",
    remedy: "Check the disks of the replicas and the network between them. `flotilla cluster partitions` lists the replicas.",
};

pub(super) fn check_commits(visible: &Routes, reports: &BTreeMap<NodeId, NodeReport>) -> Check {
    let stalled: BTreeMap<ShardId, NodeId> = reports
        .values()
        .flat_map(|report| report.stalled_shards.iter().map(|shard| (*shard, report.node)))
        .collect();
    if stalled.is_empty() {
        return check(COMMITS, Status::Healthy, "no leader has stalled writes".to_owned());
    }
    let lines: Vec<String> = stalled
        .iter()
        .map(|(shard, node)| format!("{} (led by node {node})", visible.shard_name(*shard)))
        .collect();
    let detail = format!(
        "writes have waited for {COMMIT_WAIT_MAX:?} or longer without a commit in {}; check the disks and links of the replicas",
        listed(&lines, ", ")
    );
    let partitions = visible
        .partitions()
        .filter(|(_, _, placed)| stalled.contains_key(&placed.shard))
        .map(|(topic, partition, _)| (topic.name.clone(), partition))
        .take(Check::PARTITIONS_MAX)
        .collect();
    Check { partitions, ..check(COMMITS, Status::Unhealthy, detail) }
}
