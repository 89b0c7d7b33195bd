//! Topic metadata for coordinators. Applying a command reads its own shard only, so the leader sends the
//! metadata along, and proposes later changes of it.

use super::lead::look;
use super::pattern::Pattern;
use super::{Error, GroupCoordinator, Local};
use crate::routes::{Routes, TopicRoute};
use flotilla_machine::groups::{
    Command, Groups as Rules, PATTERN_TOPICS_MAX, Subscription, TopicInfo, TopicMetadata,
};
use flotilla_types::{GroupId, TopicName};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// A burst of changes is told at once.
const GAP: Duration = Duration::from_millis(20);
/// What could not be told is tried again after this.
const AGAIN_AFTER: Duration = Duration::from_millis(500);
/// Topics, patterns and deleted topics, each, that a coordinator is told of at once. It refuses 20,000 together.
const TOLD_AT_ONCE: usize = 5_000;

impl GroupCoordinator {
    /// Tells coordinators that are led here what changed in the topics they know.
    pub(crate) async fn keep_coordinators_informed(self: Arc<Self>) {
        loop {
            self.topics_changed.notified().await;
            tokio::time::sleep(GAP).await;
            while !self.inform_coordinators().await {
                tokio::time::sleep(AGAIN_AFTER).await;
            }
        }
    }

    /// Whether all of them know now.
    pub(super) async fn inform_coordinators(&self) -> bool {
        let mut told = true;
        for id in self.local.memory.led() {
            let Some(shard) = self.led_coordinator(id) else { continue };
            let routes = self.routes();
            let Ok(metadata) = look(&shard, |groups| self.changed_metadata(groups, &routes)) else {
                continue;
            };
            let Some(metadata) = metadata else { continue };
            let topics: Vec<_> = metadata.topics.keys().take(10).map(ToString::to_string).collect();
            tracing::info!(shard = %id, as_of = %metadata.as_of, topics = topics.join(", "), "updated the topic metadata of groups");
            let counts = [metadata.topics.len(), metadata.patterns.len(), metadata.gone.len()];
            // There may be more.
            told &= !counts.contains(&TOLD_AT_ONCE);
            let label = GroupId::new("topics").expect("it follows the rule of names");
            let command = Command::TopicsChanged { metadata, now: self.clock.wall() };
            if let Err(error) = self.decide(&label, &shard, command).await {
                tracing::warn!(shard = %id, %error, "cannot update the topic metadata of groups yet");
                told = false;
            }
        }
        told
    }

    /// The metadata in which a coordinator differs from this node.
    fn changed_metadata(&self, groups: &Rules, routes: &Routes) -> Option<TopicMetadata> {
        let racks = has_racks(routes);
        let mut metadata = TopicMetadata { as_of: routes.version, ..TopicMetadata::default() };
        let mut names: BTreeSet<TopicName> = groups.wanted_topics().cloned().collect();
        for pattern in groups.wanted_patterns() {
            let known = groups.patterns().get(pattern);
            if let Some(known) = known.filter(|known| known.as_of >= routes.version) {
                // Not all of these may have been told with it.
                names.extend(known.topics.iter().cloned());
                continue;
            }
            let Ok(matches) = self.local.matches(pattern, routes) else { continue };
            names.extend(matches.iter().cloned());
            if metadata.patterns.len() < TOLD_AT_ONCE && known.is_none_or(|known| matches != known.topics) {
                metadata.patterns.insert(pattern.to_owned(), matches);
            }
        }
        names.extend(groups.topics().keys().cloned());
        for topic in names {
            let known = groups.topics().get(&topic);
            if known.is_some_and(|known| known.as_of >= routes.version) {
                continue;
            }
            let now = topic_info(routes, &topic, racks);
            if metadata.topics.len() < TOLD_AT_ONCE && known.is_none_or(|known| now != known.info) {
                metadata.topics.insert(topic, now);
            }
        }
        // A topic that was made after these routes is not gone.
        let gone = |id: &flotilla_types::TopicId| {
            id.get() <= routes.version.get() && routes.topics.by_id(*id).is_none()
        };
        metadata.gone = groups.offset_topics().into_iter().filter(gone).take(TOLD_AT_ONCE).collect();
        self.local.keep_patterns(|pattern| groups.patterns().contains_key(pattern));
        let nothing = metadata.topics.is_empty() && metadata.patterns.is_empty() && metadata.gone.is_empty();
        (!nothing).then_some(metadata)
    }

    /// The metadata of the topics that a member subscribes to.
    pub(super) fn topic_metadata(&self, subscription: &Subscription) -> Result<TopicMetadata, Error> {
        let routes = self.routes();
        let racks = has_racks(&routes);
        let mut metadata = TopicMetadata { as_of: routes.version, ..TopicMetadata::default() };
        let mut names = subscription.topics.clone();
        if let Some(pattern) = &subscription.pattern {
            let matches = self.matching_topics(pattern, &routes)?;
            names.extend(matches.iter().cloned());
            metadata.patterns.insert(pattern.clone(), matches);
        }
        metadata.topics = names
            .into_iter()
            .map(|topic| {
                let info = topic_info(&routes, &topic, racks);
                (topic, info)
            })
            .collect();
        Ok(metadata)
    }

    pub(super) fn matching_topics(
        &self,
        pattern: &str,
        routes: &Routes,
    ) -> Result<BTreeSet<TopicName>, Error> {
        self.local
            .matches(pattern, routes)
            .map_err(|why| Error::invalid("subscription.topic_regex", pattern, why))
    }
}

impl Local {
    /// The topics that match, as many as count for a group.
    fn matches(&self, text: &str, routes: &Routes) -> Result<BTreeSet<TopicName>, String> {
        Ok(self.all_matches(text, routes)?.take(PATTERN_TOPICS_MAX).cloned().collect())
    }

    /// Refuses a pattern that matches a wanted topic beyond the limit. A Kafka client would not notice its absence.
    pub(super) fn check_matches(
        &self,
        text: &str,
        routes: &Routes,
        is_wanted: impl Fn(&TopicName) -> bool,
    ) -> Result<(), Error> {
        let invalid = |why| Error::invalid("subscription.topic_regex", text, why);
        match self
            .all_matches(text, routes)
            .map_err(invalid)?
            .skip(PATTERN_TOPICS_MAX)
            .find(|topic| is_wanted(topic))
        {
            None => Ok(()),
            Some(topic) => Err(invalid(format!(
                "matches more than {PATTERN_TOPICS_MAX} topics, so {topic} would not be read; use a narrower pattern, or \
                 group.protocol=classic"
            ))),
        }
    }

    /// In the order of their names. Patterns are compiled once.
    fn all_matches<'a>(
        &self,
        text: &str,
        routes: &'a Routes,
    ) -> Result<impl Iterator<Item = &'a TopicName> + use<'a>, String> {
        let known = self.patterns.lock().get(text).cloned();
        let pattern = match known {
            Some(pattern) => pattern,
            None => {
                let pattern = Pattern::new(text)?;
                self.patterns.lock().insert(text.to_owned(), pattern.clone());
                pattern
            }
        };
        Ok(routes.topics.keys().filter(move |topic| pattern.matches(topic)))
    }

    /// Patterns that no coordinator has any more are forgotten, once there are many.
    pub(super) fn keep_patterns(&self, in_use: impl Fn(&str) -> bool) {
        const MANY: usize = 256;
        let mut patterns = self.patterns.lock();
        if patterns.len() > MANY {
            patterns.retain(|pattern, _| in_use(pattern));
        }
    }
}

/// Whether racks are worth telling.
fn has_racks(routes: &Routes) -> bool {
    routes.nodes.values().any(|node| !node.rack.is_empty())
}

fn topic_info(routes: &Routes, topic: &TopicName, racks: bool) -> Option<TopicInfo> {
    let route = routes.topics.get(topic)?;
    let racks = if racks { racks_of(routes, route) } else { Vec::new() };
    Some(TopicInfo { id: route.id, partitions: route.partitions.len() as u32, racks })
}

fn racks_of(routes: &Routes, route: &TopicRoute) -> Vec<BTreeSet<String>> {
    let rack = |node| routes.nodes.get(node).map(|node| node.rack.clone()).filter(|rack| !rack.is_empty());
    route.partitions.iter().map(|placed| placed.replicas.iter().filter_map(rack).collect()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_machine::groups::OffsetCommit;
    use flotilla_machine::{Kind, Shard};
    use flotilla_types::topic::TopicSettings;
    use flotilla_types::{LogId, LogIndex, Offset, PartitionId, Term, TopicId};
    use std::collections::BTreeMap;

    /// What is refused once would be refused for ever: it only becomes more.
    #[tokio::test(start_paused = true)]
    async fn a_coordinator_is_told_of_many_topics_bit_by_bit() {
        let node = crate::testing::Node::start(crate::testing::config()).await;
        let offset = |topic| OffsetCommit {
            topic: TopicId(topic),
            partition: PartitionId(0),
            offset: Offset(0),
            leader_epoch: None,
            metadata: String::new(),
        };
        let offsets = (1..=TOLD_AT_ONCE as u64 + 1).map(offset).collect();
        let seek = Command::Seek { group: GroupId::new("g").unwrap(), offsets, now: 0 };
        let mut shard = Shard::new(Kind::Coordinator);
        let at = LogId { term: Term(1), index: LogIndex(1) };
        shard.apply(at, &flotilla_machine::Command::Group(seek)).unwrap();
        let routes = Routes { version: LogIndex(1_000_000), ..Routes::default() };
        let groups = shard.coordinator().unwrap().groups();
        let metadata = node.broker.groups.changed_metadata(groups, &routes).unwrap();
        assert_eq!(metadata.gone.len(), TOLD_AT_ONCE);
    }

    /// More would be refused by the coordinator, and so would the member that brings them.
    #[test]
    fn a_pattern_stands_for_so_many_topics_the_first_by_name() {
        let config = TopicSettings::default();
        let name = |number: usize| TopicName::new(&format!("t{number:05}")).unwrap();
        let route = |number: usize| TopicRoute {
            is_restoring: false,
            is_retired: false,
            name: name(number),
            id: TopicId(number as u64),
            config: config.clone(),
            resolved: config.resolved(),
            kafka: Default::default(),
            labels: BTreeMap::new(),
            created_at: 0,
            awaits_replicas: false,
            earlier_counts: Vec::new(),
            partitions: Vec::new(),
        };
        let topics = (0..PATTERN_TOPICS_MAX + 5).map(|number| Arc::new(route(number)));
        let routes = Routes { topics: topics.collect(), ..Routes::default() };
        let matches = Local::default().matches("t.*", &routes).unwrap();
        let last = name(PATTERN_TOPICS_MAX - 1);
        assert_eq!((matches.len(), matches.last()), (PATTERN_TOPICS_MAX, Some(&last)));
        let check = |pattern, wanted: usize| {
            Local::default().check_matches(pattern, &routes, |topic| *topic == name(wanted))
        };
        assert!(check("t.*", PATTERN_TOPICS_MAX - 1).is_ok() && check("t1.*", PATTERN_TOPICS_MAX).is_ok());
        let refusal = check("t.*", PATTERN_TOPICS_MAX).unwrap_err().to_string();
        assert!(refusal.contains("topic_regex") && refusal.contains("t10000 would not be read"), "{refusal}");
    }
}
