//! The topics of each queue group, and the number of its dead letters.
//!
//! The report is not cached, so a replay or purge is visible immediately.

use super::{MissingNodes, Monitor, NODE_TIMEOUT};
use crate::admin;
use crate::context::Context;
use crate::core::of_queues;
use crate::forward::{Wire, declare_request};
use crate::queue::dead_letters::owner::letter_count;
use crate::queue::{LETTERS_GROUP, QueueGroup, dead_letter_topic};
use crate::routes::TopicRoute;
use flotilla_types::{GroupId, TopicName, dead_letter, limits};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A node reports no further partitions after this many pairs of group and topic.
const SOURCES_MAX: usize = 5_000;

/// The queues that have dead letters, or may have some.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LetterCounts {
    /// Ordered by group and topic.
    pub queues: Vec<LetterCount>,
    /// Whether a partition was not reported, so that queues may be missing.
    pub is_partial: bool,
    /// The nodes that did not report.
    pub missing: MissingNodes,
}

/// The dead letters of one group and source topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LetterCount {
    /// The group, which may have been deleted.
    pub group: GroupId,
    /// The source topic, which may have been deleted.
    pub topic: TopicName,
    /// The dead-letter topic.
    pub stored_in: TopicName,
    /// `None` if the leader of that topic did not report.
    pub count: Option<u64>,
    /// If not, `count` is an upper bound, because that leader has not read all dead letters.
    pub is_exact: bool,
    /// Whether other queues use the same dead-letter topic.
    pub is_shared: bool,
}

declare_request! {
    /// Reports on the partitions that the node leads, for one group or for all.
    struct GetQueueReport { group: Option<GroupId> }
    wire: Wire::new("QueueReport", "QueueReport"),
    handle: |request, monitor: &Monitor| -> QueueReport { Ok(monitor.queue_report(request.group.as_ref())) }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct QueueReport {
    /// The number of partitions that the report covers.
    pub partitions: usize,
    /// Each group with a topic that it reads, and the dead-letter topic of that pair.
    pub sources: BTreeSet<(GroupId, TopicName, TopicName)>,
    /// The number of dead letters by dead-letter topic.
    letters: BTreeMap<TopicName, u64>,
}

impl Monitor {
    /// Queries only the partitions of the group's topics. Returns `None` if no responding node has the group.
    pub async fn queue_group(&self, context: &Context, group: &GroupId) -> Option<QueueGroup> {
        let mut topics = self.queues.topics_of(&self.queue_record(group));
        if !self.has_queue_records() {
            let (report, _) = self.load_queues(Some(group)).await;
            topics.extend(report.sources.into_iter().map(|(_, topic, _)| topic));
        }
        let partitions = self.queues.stats_within(group, Some(&topics), Some(NODE_TIMEOUT)).await.ok()?;
        self.queues.describe_partitions(context, group, partitions).await.ok()?
    }

    pub async fn letter_counts(&self) -> LetterCounts {
        let (QueueReport { partitions, sources, letters }, missing) = self.load_queues(None).await;
        let letters = self.letters_by_queue(letters).await;
        let routes = self.routes();
        let is_partial = partitions < routes.partition_count();
        // Dead letters outlive their group and their source topic.
        let mut stores: BTreeMap<(GroupId, TopicName), TopicName> = routes
            .topics
            .values()
            .filter_map(|topic| Some((source_by_name(topic)?, topic.name.clone())))
            .collect();
        stores.extend(sources.into_iter().map(|(group, topic, stored_in)| ((group, topic), stored_in)));
        let mut users: BTreeMap<TopicName, usize> = BTreeMap::new();
        for stored_in in stores.values() {
            *users.entry(stored_in.clone()).or_default() += 1;
        }
        let queues = stores.into_iter().filter_map(|((group, topic), stored_in)| {
            let count = letters.count(&stored_in, &group, &topic);
            let is_listed =
                count.map_or(is_partial && routes.topics.contains_key(&stored_in), |count| count > 0);
            let (is_exact, is_shared) = (letters.is_exact(&stored_in), users[&stored_in] > 1);
            is_listed.then_some(LetterCount { group, topic, stored_in, count, is_exact, is_shared })
        });
        LetterCounts { queues: queues.collect(), is_partial, missing }
    }

    /// Describes a use of the topic by a queue group that rules out compaction, with its remedy.
    pub async fn compaction_conflict(&self, name: &TopicName) -> Result<Option<String>, admin::Error> {
        let routes = self.routes();
        let (report, missing) = self.load_queues(None).await;
        for (group, source, stored_in) in &report.sources {
            let definition = self.queue_record(group).definition;
            if source == name && definition.settings.holds_retention() {
                return Ok(Some(format!("queue group {group} reads it; delete the group first")));
            }
            if stored_in == name && definition.stores_dead_letters() {
                return Ok(Some(format!(
                    "it is the dead-letter topic of queue group {group}; use another topic"
                )));
            }
        }
        let Some(topic) = routes.topics.get(name) else { return Ok(None) };
        // A queue that owns dead letters is reported whether or not it has any.
        let is_queue = self.owns_dead_letters(name);
        if (report.letters.contains_key(name) && !is_queue) || topic.labels.contains_key(dead_letter::LABEL) {
            return Ok(Some("it is a dead-letter topic; use another topic".to_owned()));
        }
        let leaders_responded = topic
            .partitions
            .iter()
            .all(|placed| placed.leader.is_some_and(|(node, _)| !missing.contains_key(&node)));
        let is_truncated =
            report.sources.len() >= SOURCES_MAX && report.partitions < routes.partition_count();
        if leaders_responded && !is_truncated {
            return Ok(None);
        }
        Err(admin::Error::Unavailable(format!(
            "cannot enable compaction until the leaders of all partitions of {name} report their queue groups"
        )))
    }

    pub(super) async fn load_queues(&self, group: Option<&GroupId>) -> (QueueReport, MissingNodes) {
        let request = GetQueueReport { group: group.cloned() };
        let (reports, missing) = self.gather_all(self, NODE_TIMEOUT, request).await.partial();
        let mut all = QueueReport::default();
        for report in reports.into_values() {
            all.partitions += report.partitions;
            all.sources.extend(report.sources);
            all.letters.extend(report.letters);
        }
        (all, missing)
    }

    fn queue_report(&self, only: Option<&GroupId>) -> QueueReport {
        let (routes, mut report) = (self.routes(), QueueReport::default());
        for (topic, partition, route) in routes.partitions() {
            let Some(shard) = self.led(route.shard) else { continue };
            if report.sources.len() >= SOURCES_MAX {
                break;
            }
            report.partitions += 1;
            let count = letter_count(&shard, &topic.name, shard.progress().last_stable);
            report
                .letters
                .extend(count.filter(|_| partition.get() == 0).map(|count| (topic.name.clone(), count)));
            for (group, policy) in of_queues(&shard, |queue| Some(queue.policy().clone())) {
                if group.as_str() != LETTERS_GROUP && only.is_none_or(|only| *only == group) {
                    let stored_in = dead_letter_topic(&policy, &topic.name, &group);
                    report.sources.insert((group, topic.name.clone(), stored_in));
                }
            }
        }
        report
    }
}

/// The group and the source topic of a dead-letter topic with the default name, unless that may have been truncated.
fn source_by_name(topic: &TopicRoute) -> Option<(GroupId, TopicName)> {
    let source = topic.labels.get(dead_letter::LABEL)?;
    let name = topic.name.as_str();
    let group = match topic.labels.get(dead_letter::GROUP_LABEL) {
        Some(group) if dead_letter::topic_name(None, source, group) == name => group.as_str(),
        _ if name.len() >= limits::NAME_MAX_LEN => return None,
        _ => name.strip_prefix(source.as_str())?.strip_prefix('.')?.strip_suffix(".dlq")?,
    };
    GroupId::new(group).ok().zip(TopicName::new(source).ok())
}
