//! Adapts the existing topics to the defaults of feature level 18, which apply only after that.
//!
//! The command that raises the level cannot write rows of that level, so it only records that the migration is pending.

use super::outcome::{Outcome, Refusal};
use super::{CLUSTER_FEATURE, Controller, Topic};
use flotilla_types::topic::{KeyHash, TopicSettings};
use flotilla_types::{FeatureLevel, TopicId, WriteSet};
use std::time::Duration;

/// The default of `broker.default_replication`, which the replicas of the controller may not agree on.
const USUAL_REPLICAS: usize = 3;

/// The setting that exists between the two commands.
const PENDING: &str = "topics.migration";

impl Controller {
    /// Whether the level is raised, and `MigrateTopics` has yet to follow.
    pub fn awaits_topic_migration(&self) -> bool {
        self.settings().contains_key(PENDING)
    }

    pub(super) fn set_feature(
        &mut self,
        name: &str,
        level: u32,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        let is_reached = self.level() < FeatureLevel::V0_5 && FeatureLevel(level) >= FeatureLevel::V0_5;
        if name == CLUSTER_FEATURE && is_reached && !self.topics.all().is_empty() {
            self.settings.set(PENDING, Some("pending"), changes)?;
        }
        self.features.set(name, level, changes)
    }

    pub(super) fn migrate_topics(&mut self, changes: &mut WriteSet) -> Outcome {
        if self.awaits_topic_migration() {
            let migrated: Vec<_> = self.topics.all().values().map(|topic| self.migrated(topic)).collect();
            for (id, config, is_awaiting) in migrated {
                self.topics.set_config(id, config, changes);
                self.topics.set_awaiting_replicas(id, is_awaiting, changes);
            }
            self.settings.remove(PENDING, changes);
        }
        Outcome::SettingSet
    }

    /// The topic's settings, and whether the size of the cluster has limited its replicas.
    fn migrated(&self, topic: &Topic) -> (TopicId, TopicSettings, bool) {
        let mut config = topic.config.clone();
        config.dedup_window.get_or_insert(Duration::ZERO);
        // Its producers may use any hash, and the setting did not exist to declare that.
        let mut groups = self.queue_groups.of_topic(topic.id);
        if topic.partitions.len() > 1 && groups.any(|(_, record)| record.definition.depends_on_keys()) {
            config.partitioner.get_or_insert(KeyHash::Any);
        }
        let nodes =
            self.nodes().keys().filter(|node| self.store_epoch(**node).get() < topic.id.get()).count();
        let replicas = topic.partitions.first().map_or(0, |placed| placed.replicas.len());
        (topic.id, config, nodes <= replicas && replicas < USUAL_REPLICAS)
    }
}
