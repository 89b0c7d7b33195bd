//! Finds a compacted partition and its leader.

use super::Compactor;
use super::segments::{MAX_LAG_LABEL, Segments, number};
use crate::core::control::Error;
use crate::forward::{Component, Leader, Peers};
use crate::routes::TopicRoute;
use flotilla_machine::partitions::Partition;
use flotilla_raft::Shard;
use flotilla_types::{NodeId, PartitionId, TopicId, TopicName};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// A partition of a compacted topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Target {
    pub topic: TopicName,
    pub topic_id: TopicId,
    pub partition: PartitionId,
}

impl Target {
    pub fn all(topic: &TopicRoute) -> Vec<Self> {
        let partitions = (0..topic.partitions.len() as u32).map(PartitionId);
        partitions
            .map(|partition| Self { topic: topic.name.clone(), topic_id: topic.id, partition })
            .collect()
    }
}

/// The topic settings that determine what a pass removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Policy {
    pub tombstone_retention: Duration,
    pub min_lag: Duration,
    pub segments: Option<Segments>,
}

/// A compacted partition that this node leads.
pub(super) struct Led {
    pub shard: Arc<Shard>,
    pub policy: Policy,
    /// A pass starts when the oldest uncompacted record has this age.
    pub max_lag: Duration,
}

impl Led {
    pub fn read<T>(&self, read: impl FnOnce(&Partition) -> T) -> T {
        self.shard.read(|state| read(state.partition().expect("the shard of a topic is a partition")))
    }
}

impl Compactor {
    /// `None` unless the topic exists and is compacted, and this node leads the partition.
    pub(super) fn led(&self, target: &Target) -> Option<Led> {
        let routes = self.core.routes();
        let (topic, placed) = routes.find(&target.topic, target.partition, Some(target.topic_id)).ok()?;
        let settings = &topic.resolved;
        let policy = Policy {
            tombstone_retention: settings.tombstone_retention,
            min_lag: settings.min_compaction_lag,
            segments: Segments::of(&topic.kafka.labels),
        };
        let shard = self.core.led(placed.shard)?;
        let label = number(&topic.kafka.labels, MAX_LAG_LABEL);
        let latest = policy.min_lag.saturating_add(self.core.config.compaction.max_delay);
        let max_lag = label.map_or(latest, Duration::from_millis).clamp(policy.min_lag, latest);
        (settings.cleanup.is_compacted() && !topic.is_read_only() && !shard.is_stopped()).then_some(Led {
            shard,
            policy,
            max_lag,
        })
    }
}

impl Component for Compactor {
    type Error = Error;

    fn peers(&self) -> &Peers {
        &self.core.peers
    }
}

impl Leader<Compactor> for Target {
    const BACKOFF: Duration = Duration::from_millis(50);

    fn find(&self, compactor: &Compactor) -> Result<Option<NodeId>, Error> {
        let (routes, topic) = (compactor.core.routes(), &self.topic);
        match routes.find(topic, self.partition, Some(self.topic_id)) {
            Ok((_, placed)) => Ok(compactor.core.who_leads(placed)),
            Err(_) => Err(Error::NotFound { what: "partition", name: format!("{topic}/{}", self.partition) }),
        }
    }

    fn no_leader(&self, _last: Option<Error>) -> Error {
        Error::NoLeader("a leader election is in progress".to_owned())
    }
}
