//! The controller's answers.

use flotilla_types::error::Describe;
use flotilla_types::topic::InvalidConfig;
use flotilla_types::{
    Action, ClusterId, Failure, Generation, LogIndex, NodeId, ProducerId, Reason, SchemaId, SchemaVersion,
    ShardId, StoreId, SubjectName, TokenId, TopicId, TopicName,
};

/// The answer to one command.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The cluster exists with this id.
    Bootstrapped {
        cluster: ClusterId,
    },
    /// The node is registered as in the command.
    NodeKnown {
        node: NodeId,
    },
    /// The store is the node's current one.
    StoreRegistered {
        /// See [`super::Controller::store_epoch`].
        epoch: LogIndex,
        /// The generation of the node's controller replica.
        controller: Generation,
    },
    /// The store cannot return: its replicas were rebuilt elsewhere, or it is an old copy. Nothing was changed.
    StoreOutdated,
    /// The node is removed permanently.
    NodeRetired {
        node: NodeId,
    },
    TopicCreated {
        topic: TopicId,
        /// In order of the partitions.
        shards: Vec<ShardId>,
    },
    TopicUpdated {
        topic: TopicId,
    },
    PartitionsAdded {
        topic: TopicId,
        /// Shards of the partitions from the command's `from` on.
        shards: Vec<ShardId>,
    },
    /// The topic does not exist (any more).
    TopicDeleted {
        topic: TopicId,
        /// Shards deleted with it; empty if it did not exist.
        shards: Vec<ShardId>,
    },
    ReplicasPlaced {
        shard: ShardId,
    },
    MembershipRecorded,
    MovesStarted,
    NodeStateSet,
    CoordinatorsPlaced {
        /// Their shards, by number.
        shards: Vec<ShardId>,
    },
    /// These ids are for the caller only.
    ProducerIds {
        first: ProducerId,
        count: u32,
    },
    FeatureSet {
        level: u32,
    },
    SettingSet,
    TokenCreated {
        id: TokenId,
    },
    /// The token has ended.
    TokenRevoked {
        id: TokenId,
    },
    /// The access rule or quota is as the command wants it.
    AccessSet,
    SchemaRegistered {
        id: SchemaId,
        version: SchemaVersion,
    },
    SubjectUpdated,
    ScheduleSet,
    /// Nothing was changed.
    Refused(Refusal),
}

/// Why nothing was changed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Refusal {
    /// The first command must be `Bootstrap`.
    #[error("the cluster is not bootstrapped yet")]
    NotBootstrapped,
    #[error("the cluster is {known}, not {given}")]
    ClusterMismatch { known: ClusterId, given: ClusterId },
    /// The id belongs to another data directory. Only `ReplaceStore` changes that.
    #[error("node {node} has store {known}, not {given}: a new store must be registered by healing")]
    StoreMismatch {
        node: NodeId,
        /// The store it registered with first.
        known: StoreId,
        given: StoreId,
    },
    /// The data directory belongs to another node id.
    #[error("store {store} belongs to node {owner}, not to node {given}")]
    StoreTaken { store: StoreId, owner: NodeId, given: NodeId },
    #[error("node {node} is unknown")]
    NodeUnknown { node: NodeId },
    /// Only `JoinNode` accepts its id again.
    #[error("node {node} was removed from the cluster")]
    NodeRetired { node: NodeId },
    /// Move its replicas away first.
    #[error("node {node} still hosts {replicas} replicas")]
    NodeInUse { node: NodeId, replicas: usize },
    #[error("{field} is {value}, {expected}")]
    Invalid { field: &'static str, value: String, expected: &'static str },
    #[error(transparent)]
    InvalidConfig(#[from] InvalidConfig),
    #[error("{what} would exceed the limit of {limit}")]
    LimitReached { what: &'static str, limit: u64 },
    #[error("topic {name} already exists")]
    TopicExists { name: TopicName, topic: TopicId },
    #[error("topic {topic} is unknown")]
    TopicUnknown { topic: TopicId },
    /// The number of partitions has changed since the command was planned.
    #[error("topic {topic} has {actual} partitions, expected {expected}")]
    PartitionCountChanged { topic: TopicId, expected: u32, actual: u32 },
    #[error("shard {shard} is not a placed partition")]
    ShardUnknown { shard: ShardId },
    /// The replicas have moved since the command was planned.
    #[error("replicas of shard {shard} are not where the plan expects them")]
    PlacementChanged { shard: ShardId },
    /// The node's state does not allow the command.
    #[error("node {node} {why}")]
    WrongNodeState { node: NodeId, why: &'static str },
    #[error("cannot rebuild a replica of shard {shard}: {why}")]
    NotRebuildable { shard: ShardId, why: &'static str },
    /// Levels never fall: state of the higher one may exist.
    #[error("feature {name} has level {current} and cannot be lowered to {given}")]
    FeatureLevelFalls { name: String, current: u32, given: u32 },
    #[error("token {id} is unknown")]
    TokenUnknown { id: TokenId },
    /// Ids are random, so this is another request's token.
    #[error("token {id} already exists")]
    TokenExists { id: TokenId },
    #[error("subject {subject} does not exist or was deleted; register a schema for it first")]
    SubjectUnknown { subject: SubjectName },
    #[error("version {version} of subject {subject} does not exist or was deleted")]
    VersionUnknown { subject: SubjectName, version: SchemaVersion },
    #[error("subject {subject} changed during the compatibility check; retry the request")]
    SubjectChanged { subject: SubjectName },
    #[error("subject {subject} {why}")]
    SubjectState { subject: SubjectName, why: &'static str },
    #[error(
        "the schema registry would have {bytes} bytes, limit {limit}; permanently delete unused versions"
    )]
    RegistryFull { bytes: usize, limit: usize },
    #[error("schedule {name} already exists; delete it first, or choose another name")]
    ScheduleExists { name: String },
    #[error("schedule {name} was changed at the same time; retry the request")]
    ScheduleChanged { name: String },
    #[error("the queue group was changed at the same time; retry the request")]
    QueueGroupChanged,
}

impl Describe for Refusal {
    fn describe(&self) -> Failure {
        let reason = match self {
            Self::NotBootstrapped => Reason::LeaderNotAvailable,
            Self::ClusterMismatch { .. }
            | Self::StoreMismatch { .. }
            | Self::StoreTaken { .. }
            | Self::NodeRetired { .. }
            | Self::NodeInUse { .. }
            | Self::WrongNodeState { .. }
            | Self::NotRebuildable { .. }
            | Self::Invalid { .. }
            | Self::InvalidConfig(_)
            | Self::SubjectState { .. }
            | Self::PartitionCountChanged { .. }
            | Self::PlacementChanged { .. }
            | Self::FeatureLevelFalls { .. } => Reason::InvalidArgument,
            Self::LimitReached { .. } => Reason::QuotaExceeded,
            Self::RegistryFull { .. } => {
                return Failure::new(Reason::QuotaExceeded, self.to_string()).action(Action::Fail);
            }
            Self::SubjectChanged { .. } | Self::ScheduleChanged { .. } | Self::QueueGroupChanged => {
                Reason::Overloaded
            }
            Self::NodeUnknown { .. }
            | Self::TopicUnknown { .. }
            | Self::ShardUnknown { .. }
            | Self::SubjectUnknown { .. }
            | Self::VersionUnknown { .. }
            | Self::TokenUnknown { .. } => Reason::NotFound,
            Self::TopicExists { .. } | Self::TokenExists { .. } | Self::ScheduleExists { .. } => {
                Reason::AlreadyExists
            }
        };
        let failure = Failure::new(reason, self.to_string());
        match self {
            Self::SubjectUnknown { .. } => failure.with("resource", "subject"),
            Self::VersionUnknown { .. } => failure.with("resource", "schema"),
            Self::ScheduleExists { .. } => failure.with("resource", "schedule"),
            _ => failure,
        }
    }
}
