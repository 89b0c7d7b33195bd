//! The health check `queues`: queue groups that keep records beyond their topic's retention time.

use super::{Check, Kind, Status, check, listed};
use crate::core::control::reports::NodeReport;
use crate::queue::LETTERS_GROUP;
use crate::routes::Routes;
use flotilla_types::{GroupId, NodeId, TopicName};
use std::collections::{BTreeMap, BTreeSet};

const QUEUES: Kind =
    Kind { name: "queues", remedy: "`flotilla group explain` shows why a group is not making progress." };

pub(super) fn check_queues(
    routes: &Routes,
    reports: &BTreeMap<NodeId, NodeReport>,
    may_name: impl Fn(&GroupId, &TopicName) -> bool,
) -> Check {
    let (mut held, mut partitions, mut hidden) = (BTreeMap::new(), BTreeSet::new(), 0);
    for (shard, group, records) in reports.values().flat_map(|report| &report.past_retention) {
        let Some((topic, partition, _)) = routes.of_shard(*shard) else { continue };
        if !may_name(group, &topic.name) {
            hidden += *records;
            continue;
        }
        *held.entry((&topic.name, group)).or_insert(0) += *records;
        partitions.insert((topic.name.clone(), partition));
    }
    if held.is_empty() && hidden == 0 {
        return check(QUEUES, Status::Healthy, "no queue group delays retention".to_owned());
    }
    let lines = held.iter().map(|((topic, group), records)| {
        let unit = if *records == 1 { "record" } else { "records" };
        if group.as_str() == LETTERS_GROUP {
            format!("dead letters keep {records} {unit} of {topic}")
        } else {
            format!("group {group} keeps {records} {unit} of {topic}")
        }
    });
    let lines = lines
        .chain((hidden > 0).then(|| format!("groups or topics that you may not describe keep {hidden}")));
    let detail = format!(
        "past their retention, {}: settle or purge them, delete or detach the group, raise the retention, or set max_retention_delay",
        listed(&lines.collect::<Vec<_>>(), ", ")
    );
    let partitions = partitions.into_iter().take(Check::PARTITIONS_MAX).collect();
    Check { partitions, ..check(QUEUES, Status::Degraded, detail) }
}
