//! The one record of each queue group: its existence, its topics and its definition.

use super::Controller;
use super::outcome::{Outcome, Refusal};
use crate::encoding::fields;
use crate::level::shared_limit;
use crate::outcome::Broken;
use crate::queue::{Definition, GROUPS_MAX};
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{
    FeatureLevel, GroupId, LogIndex, TimestampMs, TopicId, TopicName, WriteSet, dead_letter,
};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Included, Unbounded};

/// The maximum number of queue groups in a cluster.
pub const QUEUE_GROUPS_MAX: usize = 100_000;
/// A default dead-letter topic has at least this many characters of its source's name, even if its own was shortened.
const KEPT_NAME_LEN: usize = 200;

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
    /// Its topics, and those from which it is being detached.
    pub fn all_topics(&self) -> impl Iterator<Item = TopicId> {
        self.topics.keys().chain(&self.detaching).copied()
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct QueueGroups {
    records: BTreeMap<GroupId, GroupRecord>,
    by_topic: BTreeMap<TopicId, BTreeSet<GroupId>>,
    /// The groups whose policy names a dead-letter topic.
    by_dead_letter_topic: BTreeMap<TopicName, BTreeSet<GroupId>>,
    detaching: BTreeSet<GroupId>,
}

impl Controller {
    /// The queue groups that read a topic, or store their dead letters in it. The topic need not exist.
    pub fn queue_groups_using(&self, name: &TopicName) -> BTreeMap<&GroupId, &GroupRecord> {
        let (text, topics, groups) = (name.as_str(), self.topics(), &self.queue_groups);
        // A default dead-letter topic starts with the name of its source.
        let ends = text.match_indices('.').map(|(end, _)| end).chain([text.len()]);
        let mut sources: Vec<_> = ends.filter_map(|end| topics.get(&text[..end])).collect();
        if let Some(kept) = text.get(..KEPT_NAME_LEN) {
            let later = topics.range::<str, _>((Included(kept), Unbounded));
            sources.extend(
                later.take_while(|(other, _)| other.as_str().starts_with(kept)).map(|(_, topic)| topic),
            );
        }
        let readers = sources.into_iter().flat_map(|topic| groups.of_topic(topic.id));
        let mut found: BTreeMap<_, _> = readers.chain(groups.with_dead_letter_topic(name)).collect();
        found.retain(|group, record| {
            let configured = record.definition.policy.dead_letter_topic.as_ref().map(TopicName::as_str);
            record.topics.keys().filter_map(|id| self.topic_by_id(*id)).any(|(source, _)| {
                source == name || dead_letter::topic_name(configured, source.as_str(), group.as_str()) == text
            })
        });
        found
    }
}

impl QueueGroups {
    pub fn all(&self) -> &BTreeMap<GroupId, GroupRecord> {
        &self.records
    }

    /// The groups that read a topic, or are being detached from it.
    pub fn of_topic(&self, topic: TopicId) -> impl Iterator<Item = (&GroupId, &GroupRecord)> {
        self.by_topic.get(&topic).into_iter().flatten().filter_map(|group| self.records.get_key_value(group))
    }

    /// The groups whose policy names this dead-letter topic.
    pub fn with_dead_letter_topic(
        &self,
        name: &TopicName,
    ) -> impl Iterator<Item = (&GroupId, &GroupRecord)> + use<'_> {
        let groups = self.by_dead_letter_topic.get(name).into_iter().flatten();
        groups.filter_map(|group| self.records.get_key_value(group))
    }

    /// The groups that are being detached from a topic.
    pub const fn detaching(&self) -> &BTreeSet<GroupId> {
        &self.detaching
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
        if let Some(name) = &record.definition.policy.dead_letter_topic {
            self.by_dead_letter_topic.entry(name.clone()).or_default().insert(group.clone());
        }
        if !record.detaching.is_empty() {
            self.detaching.insert(group.clone());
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
        if let Some(name) = &record.definition.policy.dead_letter_topic
            && self
                .by_dead_letter_topic
                .get_mut(name)
                .is_some_and(|groups| groups.remove(group) && groups.is_empty())
        {
            self.by_dead_letter_topic.remove(name);
        }
        self.detaching.remove(group);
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
