//! Tracks the records that a group member has printed until their offsets are committed.

use crate::exit::Failed;
use flotilla_client::groups::TopicPartition;
use flotilla_client::{Admin, ConsumedRecord, GroupConsumer};
use flotilla_types::Offset;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Printed {
    pub(super) records: u64,
    /// Whether the records of the last poll were not written completely.
    pub(super) is_incomplete: bool,
    /// The last printed offset of each partition, unless it is known to be committed.
    uncommitted: BTreeMap<TopicPartition, Offset>,
}

impl Printed {
    pub(super) fn add(&mut self, records: &[ConsumedRecord]) {
        self.records += records.len() as u64;
        let runs = records.chunk_by(|a, b| a.partition == b.partition && a.topic == b.topic);
        for last in runs.filter_map(<[_]>::last) {
            let partition = TopicPartition { topic: last.topic.clone(), partition: last.partition };
            self.uncommitted.insert(partition, last.offset);
        }
    }

    /// Forgets the offsets that were committed.
    pub(super) fn prune(&mut self, consumer: &GroupConsumer) {
        self.uncommitted.retain(|TopicPartition { topic, partition }, last| {
            consumer.committed(topic.as_str(), *partition).is_none_or(|next| next <= *last)
        });
    }

    /// Fails if the group will deliver printed records again. Closing an evicted member succeeds without a commit.
    pub(super) async fn verify(mut self, admin: &Admin, group: &str) -> Result<(), Failed> {
        if self.uncommitted.is_empty() {
            return Ok(());
        }
        let Some(described) = crate::existence::require(|| admin.group(group)).await? else { return Ok(()) };
        let committed: BTreeMap<_, _> = described
            .positions
            .iter()
            .filter_map(|at| Some(((at.topic.as_str(), at.partition), at.committed_offset?)))
            .collect();
        self.uncommitted.retain(|key, last| {
            committed.get(&(key.topic.as_str(), key.partition)).is_none_or(|next| *next <= *last)
        });
        if self.uncommitted.is_empty() {
            return Ok(());
        }
        let partitions: Vec<String> = self.uncommitted.keys().map(ToString::to_string).collect();
        Err(Failed::Conflict(format!(
            "printed records of {} are not committed and will be delivered again: group {group} evicted this member, \
             or its offsets were reset",
            partitions.join(" ")
        )))
    }
}
