//! The health check `backlog`: no group throttles a topic's producers without making progress.

use super::{Check, Kind, Status, check, listed};
use crate::core::control::reports::NodeReport;
use crate::routes::Routes;
use flotilla_types::{GroupId, NodeId, TopicName};
use std::collections::{BTreeMap, BTreeSet};

const BACKLOG: Kind = Kind {
    name: "backlog",
    remedy: "Start the group's members, delete the group with `flotilla group delete`, or raise the topic's max_backlog.",
};

pub(super) fn check_backlog(
    routes: &Routes,
    reports: &BTreeMap<NodeId, NodeReport>,
    may_name: impl Fn(&GroupId, &TopicName) -> bool,
) -> Check {
    let (mut lines, mut partitions) = (BTreeSet::new(), BTreeSet::new());
    for (shard, group) in reports.values().flat_map(|report| &report.stalled_groups) {
        let found = routes.of_shard(*shard);
        lines.insert(match &found {
            Some((topic, ..)) if may_name(group, &topic.name) => format!("group {group} in {}", topic.name),
            _ => "a group or topic that you may not describe".to_owned(),
        });
        partitions.extend(found.map(|(topic, partition, _)| (topic.name.clone(), partition)));
    }
    if lines.is_empty() {
        return check(BACKLOG, Status::Healthy, "no stalled group throttles producers".to_owned());
    }
    let lines: Vec<String> = lines.into_iter().collect();
    let detail =
        format!("producers are throttled by a group that makes no progress: {}", listed(&lines, ", "));
    let partitions = partitions.into_iter().take(Check::PARTITIONS_MAX).collect();
    Check { partitions, ..check(BACKLOG, Status::Degraded, detail) }
}
