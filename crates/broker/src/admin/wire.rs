//! The wire form of topic settings and partition states.

use super::partitions::{PartitionState, Replica, Role};
use flotilla_types::topic::{Retention, TopicConfig};
use flotilla_types::{LogIndex, NodeId, Offset, PartitionId, ShardId, Term, TopicName};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// For `#[serde(with = ...)]` on a topic's settings.
pub(super) mod config {
    use super::{ConfigDto, TopicConfig};
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub fn serialize<S: Serializer>(config: &TopicConfig, to: S) -> Result<S::Ok, S::Error> {
        ConfigDto::from(config).serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<TopicConfig, D::Error> {
        ConfigDto::deserialize(from).map(|dto| TopicConfig::from(&dto))
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct ConfigDto {
    retention_ms: Option<u64>,
    retention_unlimited: bool,
    retention_bytes: Option<u64>,
    max_batch_bytes: Option<u32>,
    dedup_window_ms: Option<u64>,
    trace_sample_ratio: Option<f64>,
}

impl From<&TopicConfig> for ConfigDto {
    fn from(config: &TopicConfig) -> Self {
        Self {
            retention_ms: match config.retention {
                Some(Retention::For(time)) => Some(time.as_millis() as u64),
                _ => None,
            },
            retention_unlimited: config.retention == Some(Retention::Unlimited),
            retention_bytes: config.retention_bytes,
            max_batch_bytes: config.max_batch_bytes,
            dedup_window_ms: config.dedup_window.map(|window| window.as_millis() as u64),
            trace_sample_ratio: config.trace_sample_ratio,
        }
    }
}

impl From<&ConfigDto> for TopicConfig {
    fn from(config: &ConfigDto) -> Self {
        let retention = config.retention_ms.map(|ms| Retention::For(Duration::from_millis(ms)));
        Self {
            retention: if config.retention_unlimited { Some(Retention::Unlimited) } else { retention },
            retention_bytes: config.retention_bytes,
            max_batch_bytes: config.max_batch_bytes,
            dedup_window: config.dedup_window_ms.map(Duration::from_millis),
            trace_sample_ratio: config.trace_sample_ratio,
        }
    }
}

/// A partition as its leader reports it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct StateDto {
    pub shard: ShardId,
    pub leader: Option<NodeId>,
    pub term: Term,
    pub replicas: Vec<ReplicaDto>,
    pub log_start: Offset,
    pub last_stable: Offset,
    pub high_watermark: Offset,
    pub size_bytes: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ReplicaDto {
    pub node: NodeId,
    pub role: Role,
    pub matched: LogIndex,
    pub lag_entries: u64,
    pub lag_ms: u64,
}

impl StateDto {
    /// The partition's state for people: the asking node adds the topic, and which replicas it can reach.
    pub fn state(
        &self,
        topic: &TopicName,
        partition: PartitionId,
        online: impl Fn(NodeId) -> bool,
    ) -> PartitionState {
        let replicas = self.replicas.iter().map(|replica| Replica {
            node: replica.node,
            role: replica.role,
            matched: replica.matched,
            lag_entries: replica.lag_entries,
            lag: Duration::from_millis(replica.lag_ms),
            online: online(replica.node),
        });
        PartitionState {
            topic: topic.clone(),
            partition,
            shard: self.shard,
            leader: self.leader,
            term: self.term,
            replicas: replicas.collect(),
            log_start: self.log_start,
            last_stable: self.last_stable,
            high_watermark: self.high_watermark,
            size_bytes: self.size_bytes,
            known: true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_survive_the_wire() {
        let config = TopicConfig {
            retention: Some(Retention::Unlimited),
            dedup_window: Some(Duration::from_secs(60)),
            ..TopicConfig::default()
        };
        let json = serde_json::to_string(&ConfigDto::from(&config)).unwrap();
        assert_eq!(TopicConfig::from(&serde_json::from_str::<ConfigDto>(&json).unwrap()), config);
    }
}
