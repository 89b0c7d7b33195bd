//! The topics that a coordinator knows. Its leader's commands bring them; they are never looked up while
//! applying.
//!
//! Only topics that a member subscribes to, by name or by pattern, are kept.

use super::command::{Subscription, TopicInfo, TopicMetadata};
use super::member::Member;
use crate::encoding::fields;
use crate::row::{self, RowKind};
use bytes::Bytes;
use flotilla_types::limits::TOPIC_MAX_PARTITIONS;
use flotilla_types::{GroupId, LogIndex, MemberId, TopicId, TopicName, WriteSet};
use std::collections::{BTreeMap, BTreeSet};

/// Most topics that a pattern matches. Beyond it, the first in order of names count.
pub const PATTERN_TOPICS_MAX: usize = 10_000;

/// The latest metadata of a topic's name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Known {
    /// The controller's log index of the metadata it is from.
    pub as_of: LogIndex,
    /// Absent = no topic has this name.
    pub info: Option<TopicInfo>,
}

fields!(Known { as_of, info });

/// What a pattern matches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Matches {
    /// The controller's log index of the metadata it is from.
    pub as_of: LogIndex,
    pub topics: BTreeSet<TopicName>,
}

fields!(Matches { as_of, topics });

/// Known topics, and the groups that subscribe to them.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Topics {
    known: BTreeMap<TopicName, Known>,
    patterns: BTreeMap<String, Matches>,
    /// Names by id. Derived from the known topics.
    names: BTreeMap<TopicId, TopicName>,
    /// Number of members in each group that subscribe to a topic by name. Derived from the members.
    by_name: BTreeMap<TopicName, BTreeMap<GroupId, u32>>,
    /// Number of members in each group that subscribe to a pattern. Derived from the members.
    by_pattern: BTreeMap<String, BTreeMap<GroupId, u32>>,
    /// Number of patterns that match a topic. Derived from the patterns.
    matched: BTreeMap<TopicName, u32>,
}

/// What new metadata changed.
#[derive(Debug, Default)]
pub(super) struct Updated {
    /// Groups with members that subscribe to a changed topic or pattern.
    pub groups: BTreeSet<GroupId>,
    /// Deleted topics.
    pub ended: BTreeSet<TopicId>,
}

impl Topics {
    pub fn known(&self) -> &BTreeMap<TopicName, Known> {
        &self.known
    }

    pub fn patterns(&self) -> &BTreeMap<String, Matches> {
        &self.patterns
    }

    pub fn name(&self, id: TopicId) -> Option<&TopicName> {
        self.names.get(&id)
    }

    pub fn info(&self, name: &TopicName) -> Option<&TopicInfo> {
        self.known.get(name)?.info.as_ref()
    }

    /// Whether a member subscribes to it.
    pub fn wanted(&self, name: &TopicName) -> bool {
        self.by_name.contains_key(name) || self.matched.contains_key(name)
    }

    /// Whether a member of this group subscribes to it.
    pub fn wanted_by(&self, group: &GroupId, topic: TopicId) -> bool {
        let Some(name) = self.names.get(&topic) else { return false };
        let wants = |groups: &BTreeMap<GroupId, u32>| groups.contains_key(group);
        let matched = |(pattern, matches): (&String, &Matches)| {
            matches.topics.contains(name) && self.by_pattern.get(pattern).is_some_and(wants)
        };
        self.by_name.get(name).is_some_and(wants) || self.patterns.iter().any(matched)
    }

    /// The topics that these members of a group subscribe to.
    pub fn wanted_of(&self, members: &BTreeMap<MemberId, Member>) -> BTreeSet<TopicId> {
        // Most members have the same subscription, which counts once.
        let distinct: BTreeMap<u128, &Member> = members.values().map(|m| (m.interest, m)).collect();
        distinct.into_values().flat_map(|member| self.subscribed(member).into_keys()).collect()
    }

    pub fn wanted_names(&self) -> impl Iterator<Item = &TopicName> {
        self.by_name.keys()
    }

    pub fn wanted_patterns(&self) -> impl Iterator<Item = &str> {
        self.by_pattern.keys().map(String::as_str)
    }

    /// The topics that a member's subscription includes, in order of their ids.
    pub fn subscribed<'a>(&'a self, member: &'a Member) -> BTreeMap<TopicId, &'a TopicInfo> {
        let subscription = member.subscription();
        let pattern = subscription.pattern.as_ref().and_then(|pattern| self.patterns.get(pattern));
        let matches = pattern.iter().flat_map(|matches| &matches.topics).filter(|name| member.can_see(name));
        let names = subscription.topics.iter().chain(matches);
        names.filter_map(|name| self.info(name)).map(|info| (info.id, info)).collect()
    }

    /// Registers a member's subscription.
    pub fn want(&mut self, group: &GroupId, subscription: &Subscription) {
        for name in &subscription.topics {
            *self.by_name.entry(name.clone()).or_default().entry(group.clone()).or_default() += 1;
        }
        if let Some(pattern) = &subscription.pattern {
            *self.by_pattern.entry(pattern.clone()).or_default().entry(group.clone()).or_default() += 1;
        }
    }

    /// Removes a member's subscription, and topics without a subscriber.
    pub fn unwant(&mut self, group: &GroupId, subscription: &Subscription, changes: &mut WriteSet) {
        for name in &subscription.topics {
            if release(&mut self.by_name, name, group) {
                self.forget(name, changes);
            }
        }
        if let Some(pattern) = &subscription.pattern
            && release(&mut self.by_pattern, pattern, group)
            && let Some(matches) = self.patterns.remove(pattern)
        {
            row::delete(changes, RowKind::TopicPattern, pattern.as_bytes());
            matches.topics.iter().for_each(|name| self.unmatch(name, changes));
        }
    }

    fn unmatch(&mut self, name: &TopicName, changes: &mut WriteSet) {
        if let Some(patterns) = self.matched.get_mut(name) {
            *patterns = patterns.saturating_sub(1);
            if *patterns == 0 {
                self.matched.remove(name);
                self.forget(name, changes);
            }
        }
    }

    fn forget(&mut self, name: &TopicName, changes: &mut WriteSet) {
        if self.wanted(name) {
            return;
        }
        if let Some(known) = self.known.remove(name) {
            if let Some(info) = known.info {
                self.names.remove(&info.id);
            }
            row::delete(changes, RowKind::KnownTopic, name.as_str().as_bytes());
        }
    }

    /// Takes over metadata that is not older than what is known.
    pub fn update(&mut self, metadata: &TopicMetadata, changes: &mut WriteSet) -> Updated {
        let mut updated = Updated::default();
        // Once before the patterns, so that the end of a topic is noticed before it is forgotten with the
        // pattern that matched it; and once after them, for topics that match only now.
        self.update_topics(metadata, &mut updated, changes);
        for (pattern, topics) in &metadata.patterns {
            self.update_pattern(metadata.as_of, pattern, topics, &mut updated, changes);
        }
        self.update_topics(metadata, &mut updated, changes);
        // Ids are controller indices: a topic with a greater one than `as_of` was created after this metadata.
        let gone = |id: &&TopicId| id.get() <= metadata.as_of.get() && !self.names.contains_key(id);
        updated.ended.extend(metadata.gone.iter().filter(gone));
        updated
    }

    fn update_topics(&mut self, metadata: &TopicMetadata, updated: &mut Updated, changes: &mut WriteSet) {
        for (name, info) in &metadata.topics {
            self.update_topic(metadata.as_of, name, info.as_ref(), updated, changes);
        }
    }

    fn update_pattern(
        &mut self,
        as_of: LogIndex,
        pattern: &str,
        topics: &BTreeSet<TopicName>,
        updated: &mut Updated,
        changes: &mut WriteSet,
    ) {
        let Some(groups) = self.by_pattern.get(pattern) else { return };
        let before = self.patterns.get(pattern);
        let topics: BTreeSet<_> = topics.iter().take(PATTERN_TOPICS_MAX).cloned().collect();
        if before.is_some_and(|before| {
            as_of < before.as_of || *before == Matches { as_of, topics: topics.clone() }
        }) {
            return;
        }
        if before.is_none_or(|before| before.topics != topics) {
            updated.groups.extend(groups.keys().cloned());
        }
        for name in &topics {
            *self.matched.entry(name.clone()).or_default() += 1;
        }
        let matches = Matches { as_of, topics };
        row::put(changes, RowKind::TopicPattern, pattern.as_bytes(), &matches);
        if let Some(before) = self.patterns.insert(pattern.to_owned(), matches) {
            before.topics.iter().for_each(|name| self.unmatch(name, changes));
        }
    }

    fn update_topic(
        &mut self,
        as_of: LogIndex,
        name: &TopicName,
        info: Option<&TopicInfo>,
        updated: &mut Updated,
        changes: &mut WriteSet,
    ) {
        if !self.wanted(name) || info.is_some_and(|info| self.is_other(name, info.id)) {
            return;
        }
        let before = self.known.get(name);
        if before.is_some_and(|before| as_of < before.as_of) {
            return;
        }
        let known = before.and_then(|before| before.info.as_ref());
        let mut info = info.cloned();
        if let (Some(known), Some(info)) = (known, &mut info) {
            // Ids are controller indices and partitions are never removed, so a lower value is older.
            if info.id < known.id {
                return;
            }
            if info.id == known.id {
                info.partitions = info.partitions.max(known.partitions);
            }
        }
        // Store it even if unchanged: the newer `as_of` blocks older updates.
        if before.is_some_and(|before| before.as_of == as_of) && known == info.as_ref() {
            return;
        }
        let shape = |info: Option<&TopicInfo>| info.map(|info| (info.id, info.partitions));
        let (was, is) = (shape(known), shape(info.as_ref()));
        if was != is {
            updated.groups.extend(self.groups_that_want(name));
        }
        if let Some((id, _)) = was
            && is.is_none_or(|(new, _)| new != id)
        {
            self.names.remove(&id);
            updated.ended.insert(id);
        }
        if let Some((id, _)) = is {
            self.names.insert(id, name.clone());
        }
        let known = Known { as_of, info };
        row::put(changes, RowKind::KnownTopic, name.as_str().as_bytes(), &known);
        self.known.insert(name.clone(), known);
    }

    /// Whether the id is known under another name: then the metadata contradicts itself.
    fn is_other(&self, name: &TopicName, id: TopicId) -> bool {
        self.names.get(&id).is_some_and(|other| other != name)
    }

    fn groups_that_want(&self, name: &TopicName) -> BTreeSet<GroupId> {
        let named = self.by_name.get(name).into_iter().flat_map(BTreeMap::keys);
        let patterns = self.patterns.iter().filter(|(_, matches)| matches.topics.contains(name));
        let matched =
            patterns.filter_map(|(pattern, _)| self.by_pattern.get(pattern)).flat_map(BTreeMap::keys);
        named.chain(matched).cloned().collect()
    }

    pub fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        let known =
            |(name, known): (&TopicName, _)| row::row(RowKind::KnownTopic, name.as_str().as_bytes(), known);
        out.extend(self.known.iter().map(known));
        let pattern =
            |(text, matches): (&String, _)| row::row(RowKind::TopicPattern, text.as_bytes(), matches);
        out.extend(self.patterns.iter().map(pattern));
    }

    pub fn load_known(&mut self, name: TopicName, known: Known) -> Result<(), String> {
        if known.info.as_ref().is_some_and(|info| info.partitions > TOPIC_MAX_PARTITIONS) {
            return Err(format!("topic {name} has more partitions than the maximum"));
        }
        if let Some(info) = &known.info
            && let Some(other) = self.names.insert(info.id, name.clone())
        {
            return Err(format!("topics {other} and {name} both have id {}", info.id));
        }
        self.known.insert(name, known);
        Ok(())
    }

    pub fn load_pattern(&mut self, pattern: String, matches: Matches) {
        for name in &matches.topics {
            *self.matched.entry(name.clone()).or_default() += 1;
        }
        self.patterns.insert(pattern, matches);
    }

    /// An error names a topic or pattern without a subscriber: members and topics contradict each other.
    pub fn check_loaded(&self) -> Result<(), String> {
        if let Some(name) = self.known.keys().find(|name| !self.wanted(name)) {
            return Err(format!("topic {name} is tracked, but no member subscribes to it"));
        }
        match self.patterns.keys().find(|pattern| !self.by_pattern.contains_key(*pattern)) {
            Some(pattern) => Err(format!("pattern {pattern:?} is tracked, but no member subscribes to it")),
            None => Ok(()),
        }
    }
}

/// Removes one member of the group. True if the key has no subscriber left.
fn release<K: Ord + Clone>(
    wants: &mut BTreeMap<K, BTreeMap<GroupId, u32>>,
    key: &K,
    group: &GroupId,
) -> bool {
    let Some(groups) = wants.get_mut(key) else { return false };
    if let Some(members) = groups.get_mut(group) {
        *members = members.saturating_sub(1);
        if *members == 0 {
            groups.remove(group);
        }
    }
    if groups.is_empty() {
        wants.remove(key);
        return true;
    }
    false
}
