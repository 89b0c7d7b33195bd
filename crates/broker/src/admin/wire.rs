//! What is asked of the controller's leader and of partitions' leaders, as it travels between nodes.

use super::access::{Change, Changed};
use super::partitions::{PartitionState, Replica, Role};
use super::reports::NodeReport;
use super::{CreateTopic, FeatureUpdate, Topic, UpdateTopic};
use crate::clock::Reading;
use flotilla_machine::controller::NodeSpec;
use flotilla_types::topic::{Retention, TopicConfig};
use flotilla_types::{
    LogIndex, NodeId, Offset, PartitionId, ProducerId, ShardId, StoreId, Term, TopicId, TopicName,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// What one node asks of another.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Call {
    CreateTopic {
        topic: Topic,
        validate_only: bool,
        request: u128,
    },
    UpdateTopic {
        topic: Topic,
        id: Option<TopicId>,
        fields: Vec<String>,
        validate_only: bool,
    },
    DeleteTopic {
        name: TopicName,
        id: Option<TopicId>,
    },
    Trim {
        shard: ShardId,
        before: Option<Offset>,
    },
    RegisterNode {
        id: NodeId,
        peer: String,
        client: String,
        rack: Option<String>,
        store: StoreId,
    },
    AllocateProducerIds {
        count: u32,
    },
    /// What the controller's leader has applied, confirmed by a majority.
    Version,
    /// How the partitions that the asked node leads stand; all of them, or these.
    Report {
        shards: Option<BTreeSet<ShardId>>,
    },
    Transfer {
        shard: ShardId,
        to: Option<NodeId>,
    },
    /// Makes or ends a token or an access rule.
    Access(Box<Change>),
    /// Answered once the asked node knows the controller's log up to here.
    Reach {
        version: LogIndex,
    },
    /// Makes a replica its partition's preferred leader.
    Prefer {
        shard: ShardId,
        leader: NodeId,
    },
    /// Holds or finalizes an upgrade. Sent at any cluster level, but only to a node that supports level 1.
    UpdateFeatures(FeatureUpdate),
    /// The node's clocks. Sent at any cluster level, but only to a node that supports level 2.
    Clock,
    /// Resets the log time of the shards that the node leads. Requires level 2.
    ResetLogTime {
        validate_only: bool,
    },
}

/// What comes back.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    Topic { topic: Topic, version: LogIndex },
    Done { version: LogIndex },
    Trimmed { log_start: Offset },
    ProducerIds { first: ProducerId, count: u32 },
    Version { version: LogIndex },
    Report(Box<NodeReport>),
    Access(Box<Changed>),
    Clock(Reading),
    LogsAhead(Vec<(ShardId, i64)>),
}

impl Call {
    /// Whether a call to the controller changes nothing.
    pub fn is_read_only(&self) -> bool {
        matches!(
            self,
            Self::Version
                | Self::CreateTopic { validate_only: true, .. }
                | Self::UpdateTopic { validate_only: true, .. }
        )
    }

    pub fn create(create: &CreateTopic, request: u128) -> Self {
        let mut topic = wanted(&create.name, create.partition_count, &create.config, &create.labels);
        topic.replication_factor = create.replication_factor;
        Self::CreateTopic { topic, validate_only: create.validate_only, request }
    }

    pub fn update(update: &UpdateTopic) -> Self {
        let topic = wanted(&update.name, update.partition_count, &update.config, &update.labels);
        let (id, fields) = (update.id, update.fields.clone());
        Self::UpdateTopic { topic, id, fields, validate_only: update.validate_only }
    }

    pub fn register(node: &NodeSpec, store: StoreId) -> Self {
        let NodeSpec { id, peer, client, rack } = node.clone();
        Self::RegisterNode { id, peer, client, rack, store }
    }
}

fn wanted(
    name: &TopicName,
    partition_count: u32,
    config: &TopicConfig,
    labels: &BTreeMap<String, String>,
) -> Topic {
    Topic {
        name: name.clone(),
        id: TopicId(0),
        partition_count,
        replication_factor: 0,
        config: config.clone(),
        labels: labels.clone(),
        created_at: 0,
        partitions: Vec::new(),
    }
}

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
    use super::super::Error;
    use super::*;
    use crate::forward::{decode, decode_answer, encode, encode_answer};
    use flotilla_types::error::Describe;

    #[test]
    fn calls_and_answers_come_back_as_they_were() {
        let config = TopicConfig {
            retention: Some(Retention::Unlimited),
            dedup_window: Some(Duration::from_secs(60)),
            ..TopicConfig::default()
        };
        assert_eq!(TopicConfig::from(&ConfigDto::from(&config)), config);
        let create = CreateTopic {
            name: TopicName::new("orders").unwrap(),
            partition_count: 3,
            replication_factor: 1,
            config,
            labels: BTreeMap::from([("team".to_owned(), "blue".to_owned())]),
            validate_only: false,
        };
        let bytes = encode(&Call::create(&create, u128::MAX));
        let Ok(Call::CreateTopic { topic, request, .. }) = decode(&bytes) else { panic!("{bytes:?}") };
        assert_eq!((topic.partition_count, request), (3, u128::MAX));
        assert_eq!(topic.config, create.config);
        assert!(decode::<Call>(b"\x02{}").is_err());
        assert!(decode::<Call>(b"").is_err());
    }

    /// As nodes of earlier versions write and read them.
    #[test]
    fn calls_are_written_as_ever() {
        let text = |call: &Call| String::from_utf8(encode(call)[1..].to_vec()).unwrap();
        let transfer = Call::Transfer { shard: ShardId(1024), to: Some(NodeId(2)) };
        assert_eq!(text(&transfer), r#"{"Transfer":{"shard":1024,"to":2}}"#);
        let shards = Some(BTreeSet::from([ShardId(1024), ShardId(1025)]));
        assert_eq!(text(&Call::Report { shards }), r#"{"Report":{"shards":[1024,1025]}}"#);
        let delete = Call::DeleteTopic { name: TopicName::new("orders").unwrap(), id: Some(TopicId(7)) };
        assert_eq!(text(&delete), r#"{"DeleteTopic":{"name":"orders","id":7}}"#);
        assert_eq!(text(&Call::Version), r#""Version""#);
    }

    #[test]
    fn failures_come_back_with_reason_facts_and_doubt() {
        let sent = |error: &Error| decode_answer::<Answer>(&encode_answer::<Answer>(Err(error.describe())));
        for error in [Error::OffsetOutOfRange { asked: 9, end: 4 }, Error::Lagging { node: 2, entries: 5000 }]
        {
            let answer = sent(&error).map_err(Error::from);
            let Err(Error::Remote(failure)) = answer else { panic!("{answer:?}") };
            assert_eq!(*failure, error.describe());
        }
        let lost = sent(&Error::OutcomeUnknown("x".to_owned())).map_err(Error::from);
        assert!(matches!(lost, Err(Error::OutcomeUnknown(_))));
        let unreadable = decode_answer::<Answer>(b"?").map_err(Error::from);
        assert!(
            matches!(unreadable, Err(Error::OutcomeUnknown(_))),
            "an answer that cannot be read is no answer"
        );
    }
}
