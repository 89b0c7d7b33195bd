//! The controller's part of a restore from the archive.

use super::Controller;
use super::command::NodeSpec;
use super::outcome::{Outcome, Refusal};
use super::topics::NewTopic;
use flotilla_types::{ClusterId, LogIndex, ShardId, StoreId, TopicId, WriteSet};
use std::collections::BTreeMap;

/// Followed by the id of a topic whose restore is not finished. The setting is deleted with the topic.
pub const TOPIC_RESTORE_PREFIX: &str = "archive.restore.";

pub fn topic_restore_setting(topic: TopicId) -> String {
    format!("{TOPIC_RESTORE_PREFIX}{}", topic.get())
}

/// The cluster that continues from a restored state.
#[derive(Clone, Debug)]
pub struct RestoredCluster {
    pub id: ClusterId,
    /// Its only member.
    pub node: NodeSpec,
    pub store: StoreId,
    /// The settings to change. `None` deletes one.
    pub settings: BTreeMap<String, Option<String>>,
}

impl Controller {
    /// Creates a topic together with the setting that names its source, so that no replica starts empty.
    pub(super) fn restore_topic(
        &mut self,
        at: LogIndex,
        new: &NewTopic<'_>,
        source: &str,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        let (id, setting) = (TopicId(at.get()), topic_restore_setting(TopicId(at.get())));
        self.settings.check_capacity(&setting, source)?;
        let outcome = self.topics.create(at, new, &self.nodes, &mut self.head.next_shard, changes)?;
        if matches!(outcome, Outcome::TopicCreated { topic, .. } if topic == id) {
            self.settings.set(&setting, Some(source), changes)?;
        }
        Ok(outcome)
    }

    /// Replaces all nodes by one, which gets the first replica of every shard.
    pub(crate) fn restore(&mut self, at: LogIndex, cluster: &RestoredCluster) -> Result<(), Refusal> {
        // The caller stores the whole state as a snapshot.
        let changes = &mut WriteSet::default();
        self.skip_ids(at, changes);
        let Self {
            head,
            topics,
            features,
            settings,
            coordinators,
            access,
            schemas,
            schedules,
            group_configs,
            queue_groups,
            ..
        } = std::mem::take(self);
        *self = Self {
            head,
            topics,
            features,
            settings,
            coordinators,
            access,
            schemas,
            schedules,
            group_configs,
            queue_groups,
            ..Self::default()
        };
        self.nodes.register(&cluster.node, cluster.store, changes)?;
        let shards: Vec<ShardId> = self.placements().map(|(shard, _)| shard).collect();
        for shard in shards {
            if shard.is_partition() {
                self.topics.place_replicas(at, shard, None, &[cluster.node.id], &self.nodes, changes)?;
            } else {
                self.coordinators.place_replicas(at, shard, &[cluster.node.id], changes);
            }
        }
        for (name, value) in &cluster.settings {
            self.settings.set(name, value.as_deref(), changes)?;
        }
        self.head.cluster = Some(cluster.id);
        self.head.version = at;
        self.head.commands = 0;
        self.head.checkpoint = Some(at);
        Ok(())
    }
}
