//! The partitions of a fetch session: the client's positions, and the offsets that it has received.

use crate::errors::Error;
use flotilla_broker::fetch::FetchedPartition;
use flotilla_types::Offset;
use kafka_protocol::messages::TopicName;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;
use uuid::Uuid;

/// The estimated memory of a topic without its name, and of a partition.
const TOPIC_BYTES: usize = 1024;
const PARTITION_BYTES: usize = 128;

/// By topic id or name, of which one is empty. The order does not affect fairness, because the broker starts with the
/// partition that has waited longest.
#[derive(Default)]
pub(crate) struct Partitions(BTreeMap<(Uuid, TopicName), BTreeMap<i32, Partition>>);

#[derive(Default)]
struct Partition {
    offset: i64,
    leader_epoch: i32,
    max_bytes: i32,
    /// The log start, last stable offset and high watermark in the last response, unless that had an error or a redirect.
    reported: Option<[Offset; 3]>,
}

impl Partitions {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn bytes(&self) -> usize {
        self.0.iter().map(|((_, name), all)| TOPIC_BYTES + name.len() + all.len() * PARTITION_BYTES).sum()
    }

    pub fn update(&mut self, topics: &[FetchTopic]) {
        for topic in topics.iter().filter(|topic| !topic.partitions.is_empty()) {
            // The decoded name is a slice, which would keep the whole frame in memory.
            let name = TopicName(StrBytes::from_string(topic.topic.as_str().to_owned()));
            let partitions = self.0.entry((topic.topic_id, name)).or_default();
            for requested in &topic.partitions {
                let partition = partitions.entry(requested.partition).or_default();
                partition.offset = requested.fetch_offset;
                partition.leader_epoch = requested.current_leader_epoch;
                partition.max_bytes = requested.partition_max_bytes;
            }
        }
    }

    pub fn forget(&mut self, topics: &[ForgottenTopic]) {
        for topic in topics {
            let key = (topic.topic_id, topic.topic.clone());
            let Some(partitions) = self.0.get_mut(&key) else { continue };
            for index in &topic.partitions {
                partitions.remove(index);
            }
            if partitions.is_empty() {
                self.0.remove(&key);
            }
        }
    }

    /// The topics of the equivalent full request.
    pub fn topics(&self) -> Vec<FetchTopic> {
        let topics = self.0.iter().map(|((id, name), partitions)| {
            let partitions = partitions.iter().map(|(index, partition)| {
                FetchPartition::default()
                    .with_partition(*index)
                    .with_fetch_offset(partition.offset)
                    .with_current_leader_epoch(partition.leader_epoch)
                    .with_partition_max_bytes(partition.max_bytes)
            });
            FetchTopic::default()
                .with_topic_id(*id)
                .with_topic(name.clone())
                .with_partitions(partitions.collect())
        });
        topics.collect()
    }

    /// Removes the unchanged partitions from `topics`, and returns the results of the others.
    pub fn retain_changed(
        &mut self,
        topics: &mut Vec<FetchTopic>,
        results: Vec<Result<FetchedPartition, Error>>,
    ) -> Vec<Result<FetchedPartition, Error>> {
        let (mut results, mut changed) = (results.into_iter(), Vec::new());
        topics.retain_mut(|topic| {
            let mut partitions = self.0.get_mut(&(topic.topic_id, topic.topic.clone()));
            topic.partitions.retain(|requested| {
                let result = results.next().expect("each partition has a result");
                let partition = partitions.as_mut().and_then(|all| all.get_mut(&requested.partition));
                let is_changed = partition.is_none_or(|partition| partition.report(result.as_ref().ok()));
                changed.extend(is_changed.then_some(result));
                is_changed
            });
            !topic.partitions.is_empty()
        });
        changed
    }
}

impl Partition {
    /// Records a result, which is `None` for an error. Returns whether the response must include it.
    fn report(&mut self, fetched: Option<&FetchedPartition>) -> bool {
        let fetched = fetched.filter(|fetched| fetched.preferred_replica.is_none());
        let offsets = fetched.map(|fetched| [fetched.log_start, fetched.last_stable, fetched.high_watermark]);
        let has_moved = std::mem::replace(&mut self.reported, offsets) != offsets;
        has_moved || fetched.is_none_or(|fetched| !fetched.batches.is_empty())
    }
}
