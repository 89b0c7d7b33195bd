//! The groups that read each topic.

use super::{MissingNodes, Monitor, NODE_TIMEOUT};
use crate::forward::{Wire, declare_request};
use crate::groups::describe::GroupTopics;
use flotilla_types::{GroupId, ShardId, TopicName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The total size of the names and filters in a node's report. A coordinator that does not fit is omitted.
const REPORT_MAX_BYTES: usize = 2 << 20;

/// The readers of all topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicReaders {
    /// By topic and group.
    pub topics: BTreeMap<TopicName, BTreeMap<GroupId, ReaderType>>,
    /// Whether a coordinator or partition was not reported, so that groups may be missing.
    pub is_partial: bool,
    /// The nodes that did not report.
    pub missing: MissingNodes,
}

/// How a group reads a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReaderType {
    /// As a consumer group, with this filter.
    Consumer(Option<String>),
    /// As a queue group, with this dead-letter topic.
    Queue(TopicName),
}

declare_request! {
    /// Reports the consumer groups in those of `coordinators` that the node leads.
    struct GetReaderReport { coordinators: Vec<ShardId> }
    wire: Wire::new("ReaderReport", "ReaderReport"),
    handle: |request, monitor: &Monitor| -> ReaderReport { Ok(monitor.reader_report(&request.coordinators)) }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ReaderReport {
    coordinators: BTreeMap<ShardId, Vec<GroupTopics>>,
}

impl Monitor {
    pub async fn topic_readers(&self) -> TopicReaders {
        let (mut readers, (queues, missing)) =
            futures::future::join(self.consumer_readers(), self.load_queues(None)).await;
        readers.missing.extend(missing);
        readers.is_partial |= queues.partitions < self.routes().partition_count();
        for (group, topic, stored_in) in queues.sources {
            readers.topics.entry(topic).or_default().entry(group).or_insert(ReaderType::Queue(stored_in));
        }
        readers
    }

    /// Only the consumer groups.
    pub async fn consumer_readers(&self) -> TopicReaders {
        let shards: Vec<ShardId> = self.routes().coordinators.iter().map(|route| route.shard).collect();
        let request = GetReaderReport { coordinators: shards.clone() };
        let (reports, missing) = self.gather_all(self, NODE_TIMEOUT, request).await.partial();
        let coordinators: BTreeMap<_, _> =
            reports.into_values().flat_map(|report| report.coordinators).collect();
        let is_partial = coordinators.len() < shards.len();
        let mut topics: BTreeMap<TopicName, BTreeMap<GroupId, ReaderType>> = BTreeMap::new();
        for (group, filter, names) in coordinators.into_values().flatten() {
            for topic in names {
                topics.entry(topic).or_default().insert(group.clone(), ReaderType::Consumer(filter.clone()));
            }
        }
        TopicReaders { topics, is_partial, missing }
    }

    fn reader_report(&self, coordinators: &[ShardId]) -> ReaderReport {
        let (mut report, mut budget) = (ReaderReport::default(), REPORT_MAX_BYTES);
        for &shard in coordinators {
            if let Some(groups) = self.groups.topics_by_group(shard)
                && let Some(rest) = budget.checked_sub(groups.iter().map(text_bytes).sum())
            {
                budget = rest;
                report.coordinators.insert(shard, groups);
            }
        }
        report
    }
}

fn text_bytes((group, filter, topics): &GroupTopics) -> usize {
    let names: usize = topics.iter().map(|topic| topic.as_str().len()).sum();
    group.as_str().len() + filter.as_ref().map_or(0, String::len) + names
}
