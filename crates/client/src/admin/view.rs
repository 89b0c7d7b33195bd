//! Topics, partitions, nodes and health, in the types of `flotilla-types`. Field names are the contract's.

use super::compaction::CompactionStatus;
use flotilla_proto::convert::admin::config_from_wire;
use flotilla_proto::v1;
use flotilla_proto::v1::partition_state::replica::Role;
pub use flotilla_types::api::HealthStatus;
use flotilla_types::topic::{TopicConfig, TopicSettings};
use flotilla_types::{NodeId, Offset, PartitionId, Term, TimestampMs};
use std::collections::BTreeMap;
use std::time::Duration;

/// A topic with all its settings, including those that [`TopicConfig`] does not have.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct TopicDescription {
    /// The topic.
    pub topic: Topic,
    /// The explicitly configured settings. Unset fields use the defaults.
    pub settings: TopicSettings,
    /// Whether the topic has the default replication factor, and gets further replicas when nodes join.
    pub awaits_replicas: bool,
    /// The status of each partition in `topic.partitions` that has a compacted range.
    pub compaction: BTreeMap<PartitionId, CompactionStatus>,
    /// The offset after the last record that is only in the archive, for each partition that has such records.
    pub remote_ends: BTreeMap<PartitionId, Offset>,
    /// The warnings about a creation or an update, which are also logged, or about settings that the caller may not see.
    /// `None` otherwise.
    pub warnings: Option<Vec<String>>,
}

/// A topic.
#[derive(Clone, Debug, PartialEq)]
pub struct Topic {
    /// The topic name.
    pub topic: String,
    /// The topic ID. A recreated topic has a new ID.
    pub topic_id: String,
    /// The number of partitions.
    pub partition_count: u32,
    /// The configured number of replicas per partition.
    pub replication_factor: u32,
    /// The explicitly configured settings. Unset fields use the defaults.
    pub config: TopicConfig,
    /// Free-form labels.
    pub labels: BTreeMap<String, String>,
    /// The creation time in milliseconds since the Unix epoch.
    pub create_time: TimestampMs,
    /// The partitions, if the call returns them.
    pub partitions: Vec<PartitionState>,
}

/// The state of a partition, as reported by its leader or, if it has none, by the responding node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionState {
    /// The topic name.
    pub topic: String,
    /// The partition number.
    pub partition: PartitionId,
    /// The leader, or `None` if there is currently no leader.
    pub leader: Option<NodeId>,
    /// The Raft term of the current leader.
    pub leader_epoch: Term,
    /// The replicas.
    pub replicas: Vec<Replica>,
    /// The earliest retained offset.
    pub log_start_offset: Offset,
    /// The end offset for read-committed consumers.
    pub last_stable_offset: Offset,
    /// The end offset for read-uncommitted consumers.
    pub high_watermark: Offset,
    /// The end offset of the leader's log.
    pub log_end_offset: Offset,
    /// The total size of the retained batch bodies, in bytes.
    pub size_bytes: u64,
}

/// A replica of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    /// The node that hosts the replica.
    pub node: NodeId,
    /// The replica's role.
    pub role: ReplicaRole,
    /// The highest index of the shard's Raft log that the replica has replicated.
    pub match_index: i64,
    /// The replication lag, if the replica is behind.
    pub lag: Option<Duration>,
    /// Whether the replica is reachable.
    pub online: bool,
}

/// The Raft role of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaRole {
    /// The responding node does not know the role.
    Unknown,
    /// Accepts writes.
    Leader,
    /// Replicates the log and votes.
    Follower,
    /// Replicates the log but does not vote yet.
    Learner,
}

/// The cluster's nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cluster {
    /// The cluster ID.
    pub cluster_id: String,
    /// The controller leader.
    pub controller: Option<NodeId>,
    /// All nodes, sorted by ID.
    pub nodes: Vec<Node>,
}

/// A node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The node ID.
    pub node: NodeId,
    /// The advertised client address, as `host:port`.
    pub endpoint: String,
    /// The rack ID. Empty if not configured.
    pub rack_id: String,
    /// The software version.
    pub version: String,
    /// Whether the node is reachable from other nodes.
    pub online: bool,
    /// Whether the node's replicas are being moved to other nodes.
    pub draining: bool,
}

/// The cluster's health.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    /// The worst status of all checks.
    pub status: HealthStatus,
    /// The individual checks.
    pub checks: Vec<Check>,
}

/// A health check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// The name of the check, such as `nodes`, `leaders`, `under_replicated` or `disk`.
    pub name: String,
    /// The result of the check.
    pub status: HealthStatus,
    /// A human-readable description.
    pub detail: String,
    /// The affected partitions.
    pub partitions: Vec<(String, PartitionId)>,
}

fn health_status(number: i32) -> HealthStatus {
    match v1::health::Status::try_from(number) {
        Ok(v1::health::Status::Healthy) => HealthStatus::Healthy,
        Ok(v1::health::Status::Degraded) => HealthStatus::Degraded,
        Ok(v1::health::Status::Unhealthy | v1::health::Status::Unspecified) | Err(_) => {
            HealthStatus::Unhealthy
        }
    }
}

impl ReplicaRole {
    /// Returns the API name, such as `LEADER`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unknown => "UNKNOWN",
            Self::Leader => "LEADER",
            Self::Follower => "FOLLOWER",
            Self::Learner => "LEARNER",
        }
    }
}

pub(super) fn node_id(number: i32) -> Option<NodeId> {
    u32::try_from(number).ok().filter(|n| *n > 0).map(NodeId)
}

fn offset(number: i64) -> Offset {
    Offset(u64::try_from(number).unwrap_or(0))
}

fn partition_id(number: i32) -> PartitionId {
    PartitionId(u32::try_from(number).unwrap_or(0))
}

impl TopicDescription {
    pub(crate) fn from_wire(wire: v1::Topic) -> Self {
        let warnings = wire.warnings.map(|warnings| warnings.messages);
        // An enum value that only a newer node supports must not hide the other settings.
        let config = wire.config.unwrap_or_default();
        let known = v1::TopicConfig {
            cleanup: config.cleanup().into(),
            flush: 0,
            schema_check: config.schema_check().into(),
            schema_framing: config.schema_framing().into(),
            ..config
        };
        let settings = config_from_wire(&known).unwrap_or_default();
        let create_time = wire.create_time.map_or(0, |t| t.seconds * 1_000 + i64::from(t.nanos) / 1_000_000);
        let compaction = wire
            .partitions
            .iter()
            .filter_map(|state| {
                Some((partition_id(state.partition), CompactionStatus::from_wire(state.compaction?)))
            })
            .collect();
        let remote = wire.partitions.iter().filter(|state| state.remote_end_offset > 0);
        let remote_ends = remote
            .map(|state| (partition_id(state.partition), Offset(state.remote_end_offset as u64)))
            .collect();
        let topic = Topic {
            topic: wire.topic,
            topic_id: wire.topic_id,
            partition_count: u32::try_from(wire.partition_count).unwrap_or(0),
            replication_factor: u32::try_from(wire.replication_factor).unwrap_or(0),
            config: TopicConfig::from(&settings),
            labels: wire.labels.into_iter().collect(),
            create_time,
            partitions: wire.partitions.into_iter().map(PartitionState::from_wire).collect(),
        };
        Self { topic, settings, awaits_replicas: wire.awaits_replicas, compaction, remote_ends, warnings }
    }
}

impl PartitionState {
    pub(crate) fn from_wire(wire: v1::PartitionState) -> Self {
        Self {
            topic: wire.topic,
            partition: partition_id(wire.partition),
            leader: node_id(wire.leader_node_id),
            leader_epoch: Term(u64::try_from(wire.leader_epoch).unwrap_or(0)),
            replicas: wire.replicas.into_iter().filter_map(Replica::from_wire).collect(),
            log_start_offset: offset(wire.log_start_offset),
            last_stable_offset: offset(wire.last_stable_offset),
            high_watermark: offset(wire.high_watermark),
            log_end_offset: offset(wire.log_end_offset),
            size_bytes: u64::try_from(wire.size_bytes).unwrap_or(0),
        }
    }
}

impl Replica {
    fn from_wire(wire: v1::partition_state::Replica) -> Option<Self> {
        Some(Self {
            node: node_id(wire.node_id)?,
            role: match Role::try_from(wire.role) {
                Ok(Role::Leader) => ReplicaRole::Leader,
                Ok(Role::Follower) => ReplicaRole::Follower,
                Ok(Role::Learner) => ReplicaRole::Learner,
                Ok(Role::Unspecified) | Err(_) => ReplicaRole::Unknown,
            },
            match_index: wire.match_index,
            lag: wire.lag.and_then(|lag| Duration::try_from(lag).ok()),
            online: wire.online,
        })
    }
}

impl Cluster {
    pub(crate) fn from_wire(wire: v1::Metadata) -> Self {
        let mut nodes: Vec<Node> = wire.nodes.into_iter().filter_map(Node::from_wire).collect();
        nodes.sort_by_key(|node| node.node);
        Self { cluster_id: wire.cluster_id, controller: node_id(wire.controller_node_id), nodes }
    }
}

impl Node {
    pub(super) fn from_wire(wire: v1::Node) -> Option<Self> {
        Some(Self {
            node: node_id(wire.node_id)?,
            endpoint: wire.endpoint,
            rack_id: wire.rack_id,
            version: wire.version,
            online: wire.online,
            draining: wire.draining,
        })
    }
}

impl Health {
    pub(crate) fn from_wire(wire: v1::Health) -> Self {
        let checks = wire.checks.into_iter().map(|check| Check {
            name: check.name,
            status: health_status(check.status),
            detail: check.detail,
            partitions: check.partitions.into_iter().map(|p| (p.topic, partition_id(p.partition))).collect(),
        });
        Self { status: health_status(wire.status), checks: checks.collect() }
    }
}
