//! The one record of each queue group: its existence, its topics and its definition.

use super::outcome::{Outcome, Refusal};
use crate::encoding::fields;
use crate::level::shared_limit;
use crate::outcome::Broken;
use crate::queue::{Definition, GROUPS_MAX};
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{FeatureLevel, GroupId, LogIndex, TimestampMs, TopicId, WriteSet};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of queue groups in a cluster.
pub const QUEUE_GROUPS_MAX: usize = 100_000;

/// A group exists while it has a topic.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GroupRecord {
    /// The entry that last changed it, or 0 if it is not stored.
    pub revision: LogIndex,
    pub definition: Definition,
    /// For each topic, the time until which a partition skips records when it gets the group.
    pub topics: BTreeMap<TopicId, Option<TimestampMs>>,
    /// The former topics whose partitions may still have the group.
    pub detaching: BTreeSet<TopicId>,
}
fields!(GroupRecord { revision, definition, topics, detaching });

impl GroupRecord {
    fn all_topics(&self) -> impl Iterator<Item = TopicId> {
        self.topics.keys().chain(&self.detaching).copied()
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct QueueGroups {
    records: BTreeMap<GroupId, GroupRecord>,
    by_topic: BTreeMap<TopicId, BTreeSet<GroupId>>,
}

impl QueueGroups {
    pub fn all(&self) -> &BTreeMap<GroupId, GroupRecord> {
        &self.records
    }

    /// The groups that read a topic, or are being detached from it.
    pub fn of_topic(&self, topic: TopicId) -> impl Iterator<Item = (&GroupId, &GroupRecord)> {
        self.by_topic.get(&topic).into_iter().flatten().filter_map(|group| self.records.get_key_value(group))
    }

    /// Replaces a record if it still has the revision of `record`.
    pub(super) fn set(
        &mut self,
        at: LogIndex,
        (group, record): (&GroupId, &GroupRecord),
        exists: impl Fn(TopicId) -> bool,
        level: FeatureLevel,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        let stored = self.records.get(group).map(|stored| stored.revision);
        if stored.unwrap_or_default() != record.revision {
            return Err(Refusal::QueueGroupChanged);
        }
        let [cluster_limit, topic_limit] = [QUEUE_GROUPS_MAX, GROUPS_MAX].map(|max| shared_limit(max, level));
        if stored.is_none() && self.records.len() >= cluster_limit {
            return Err(Refusal::LimitReached { what: "queue groups", limit: cluster_limit as u64 });
        }
        for topic in record.all_topics() {
            if !exists(topic) {
                return Err(Refusal::TopicUnknown { topic });
            }
            if self
                .by_topic
                .get(&topic)
                .is_some_and(|groups| groups.len() >= topic_limit && !groups.contains(group))
            {
                return Err(Refusal::LimitReached {
                    what: "queue groups of the topic",
                    limit: topic_limit as u64,
                });
            }
        }
        self.remove(group);
        self.store(group.clone(), GroupRecord { revision: at, ..record.clone() }, changes);
        Ok(Outcome::SettingSet)
    }

    pub(super) fn delete_topic(&mut self, at: LogIndex, topic: TopicId, changes: &mut WriteSet) {
        for group in self.by_topic.remove(&topic).unwrap_or_default() {
            let mut record = self.remove(&group);
            record.topics.remove(&topic);
            record.detaching.remove(&topic);
            self.store(group, GroupRecord { revision: at, ..record }, changes);
        }
    }

    fn store(&mut self, group: GroupId, record: GroupRecord, changes: &mut WriteSet) {
        if record.all_topics().next().is_none() {
            return row::delete(changes, RowKind::QueueDefinition, group.as_str().as_bytes());
        }
        row::put(changes, RowKind::QueueDefinition, group.as_str().as_bytes(), &record);
        self.insert(group, record);
    }

    fn insert(&mut self, group: GroupId, record: GroupRecord) {
        for topic in record.all_topics() {
            self.by_topic.entry(topic).or_default().insert(group.clone());
        }
        self.records.insert(group, record);
    }

    fn remove(&mut self, group: &GroupId) -> GroupRecord {
        let record = self.records.remove(group).unwrap_or_default();
        for topic in record.all_topics() {
            if self.by_topic.get_mut(&topic).is_some_and(|groups| groups.remove(group) && groups.is_empty()) {
                self.by_topic.remove(&topic);
            }
        }
        record
    }

    pub(super) fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        for (group, record) in &self.records {
            out.push(row::row(RowKind::QueueDefinition, group.as_str().as_bytes(), record));
        }
    }

    pub(super) fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        self.insert(GroupId::new(&row.id_text()?).map_err(|_| row.bad_key())?, row.value()?);
        Ok(())
    }
}
