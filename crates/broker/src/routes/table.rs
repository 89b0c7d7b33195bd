//! The table itself: the topics, each partition's shard, and its leader.
//!
//! A table never changes. A new one shares whatever did not change with the one before.

use crate::routes::{KafkaConfigs, RouteError, Topics};
use flotilla_machine::controller::schemas::Schemas;
use flotilla_machine::controller::{Access, ApplicableAcls, Retirement};
use flotilla_types::topic::{ResolvedSettings, TopicSettings};
use flotilla_types::{
    ClusterId, Failure, FeatureLevel, GroupId, LeaderHint, LogIndex, NodeId, PartitionId, Reason, ShardId,
    StoreId, Term, TimestampMs, TopicId, TopicName,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// All that a node knows about topics, shards and their leaders.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Routes {
    /// The cluster; `None` until the controller has been set up.
    pub cluster: Option<ClusterId>,
    /// The controller's leader.
    pub controller: Option<(NodeId, Term)>,
    /// Every node of the cluster.
    pub nodes: Arc<BTreeMap<NodeId, Node>>,
    /// The advertised `host:port` of each node that has a Kafka listener.
    pub kafka_addresses: BTreeMap<NodeId, String>,
    /// The cluster-wide defaults of Kafka's topic configs, by label.
    pub topic_defaults: BTreeMap<String, String>,
    /// Every topic.
    pub topics: Topics,
    /// The coordinators, by number; empty until they are placed.
    pub coordinators: Vec<PartitionRoute>,
    /// The controller's log index of the last change that is in here. Never goes back on a node.
    pub version: LogIndex,
    /// Shards below this have been given out by the controller.
    pub next_shard: ShardId,
    /// The feature level of the cluster.
    pub level: FeatureLevel,
    /// Whether dead-letter topics may lack the labels that their copies require.
    pub has_unlabeled_letters: bool,
    /// Set if the cluster is retired, according to the controller or to this node's archive.
    pub retirement: Option<Retirement>,
    /// Tokens and access rules.
    pub access: Arc<Access>,
    /// The schema registry.
    pub schemas: Arc<Schemas>,
    /// The shards, including the controller, with a replica that is lost or being rebuilt.
    pub healing: BTreeMap<ShardId, Healing>,
    /// The nodes whose store a forced recovery has declared lost, and that have not registered a new one.
    pub declared_lost: BTreeSet<NodeId>,
    /// The current store and its epoch, for each node that has joined or whose store was replaced.
    pub stores: BTreeMap<NodeId, (StoreId, LogIndex)>,
    /// The controller's log index of each node's last removal. A store of that node with a lower epoch must be rejected.
    /// A node that is also in `nodes` has joined again with another store.
    pub removals: BTreeMap<NodeId, LogIndex>,
}

/// The state of a shard after the store of one of its nodes was replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Healing {
    /// The nodes whose new replica does not vote yet.
    pub rebuilding: Vec<NodeId>,
    /// The nodes with a replica in an earlier store that the shard has not removed yet.
    pub lost: Vec<NodeId>,
    /// The shard has no majority without those replicas. It is unavailable until one of their stores returns.
    pub is_lost: bool,
}

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Where clients reach it, `host:port`.
    pub client: String,
    /// Where nodes reach it, `host:port`.
    pub peer: String,
    /// Its failure domain; empty = none named.
    pub rack: String,
    /// Whether this node reaches it now.
    pub online: bool,
    /// Whether it is draining or being removed.
    pub is_draining: bool,
}

/// A topic.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicRoute {
    pub name: TopicName,
    pub id: TopicId,
    /// As set.
    pub config: TopicSettings,
    /// With defaults filled in.
    pub resolved: ResolvedSettings,
    /// The Kafka configs that apply.
    pub kafka: KafkaConfigs,
    /// Free to use.
    pub labels: BTreeMap<String, String>,
    /// When it was made.
    pub created_at: TimestampMs,
    /// Whether it was restored and is read-only. Until the restore is finished, nothing deletes or delivers its records.
    pub is_restoring: bool,
    /// Whether the cluster is retired, which has the same effect.
    pub is_retired: bool,
    /// Whether it gets further replicas when nodes join.
    pub awaits_replicas: bool,
    /// Recent partition counts, each with the time until which its partitions may have message IDs.
    pub earlier_counts: Vec<(u32, TimestampMs)>,
    /// By number.
    pub partitions: Vec<PartitionRoute>,
}

/// The error of a change that a retired cluster refuses.
pub(crate) fn retired_failure() -> Failure {
    let message = "the cluster is retired and read-only; use the cluster that replaces it, which \
                   `flotilla archive status` names, or run `flotilla cluster resume`";
    Failure::new(Reason::InvalidArgument, message).with("read_only", "retired")
}

impl TopicRoute {
    /// Whether nothing appends, deletes or delivers its records.
    pub const fn is_read_only(&self) -> bool {
        self.is_restoring || self.is_retired
    }

    /// The partition that a key maps to.
    pub fn partition_of(&self, key: &[u8]) -> PartitionId {
        flotilla_filter::key_hash::partition_with(
            self.resolved.partitioner,
            key,
            self.partitions.len() as u32,
        )
    }

    /// Fails while the topic is read-only.
    pub(crate) fn check_writable(&self) -> Result<(), Failure> {
        if self.is_retired {
            return Err(retired_failure());
        }
        if !self.is_restoring {
            return Ok(());
        }
        let message = format!(
            "topic {0} is read-only until its restore is finished; run `flotilla archive finish --topic {0}`, or \
             `flotilla archive finish` if the whole cluster was restored",
            self.name
        );
        Err(Failure::new(Reason::InvalidArgument, message)
            .with("topic", &self.name)
            .with("read_only", "restore"))
    }
}

/// A partition, or a coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionRoute {
    /// What carries it.
    pub shard: ShardId,
    pub leader: Option<(NodeId, Term)>,
    /// Where it should be; the first is preferred as leader.
    pub replicas: Vec<NodeId>,
}

impl Routes {
    /// The ACLs that apply to a principal.
    pub(crate) fn acls_of(&self, principal: &str) -> ApplicableAcls<'_> {
        self.access.acls().applicable(principal)
    }

    /// Finds a partition.
    pub fn find(
        &self,
        topic: &TopicName,
        partition: PartitionId,
        id: Option<TopicId>,
    ) -> Result<(&Arc<TopicRoute>, &PartitionRoute), RouteError> {
        let route = self.topics.get(topic).ok_or_else(|| RouteError::UnknownTopic(topic.clone()))?;
        if let Some(asked) = id
            && asked != route.id
        {
            return Err(RouteError::OtherTopic { topic: topic.clone(), found: route.id, asked });
        }
        let found = route.partitions.get(partition.get() as usize);
        let found = found.ok_or_else(|| RouteError::UnknownPartition { topic: topic.clone(), partition })?;
        Ok((route, found))
    }

    /// Where a leader's clients go.
    pub fn hint(&self, leader: Option<(NodeId, Term)>) -> Option<LeaderHint> {
        let (node, term) = leader?;
        let endpoint = self.nodes.get(&node)?.client.clone();
        Some(LeaderHint { node, endpoint, term })
    }

    /// Whether this table equals `before`, from which it was updated. The other fields change only with the version.
    pub(crate) fn is_unchanged_since(&self, before: &Self) -> bool {
        (self.version, self.cluster, self.controller) == (before.version, before.cluster, before.controller)
            && self.topics.is_same_version(&before.topics)
            && self.retirement == before.retirement
            && self.nodes == before.nodes
            && self.coordinators == before.coordinators
    }

    /// Every partition, in order of topic and number.
    pub fn partitions(&self) -> impl Iterator<Item = (&Arc<TopicRoute>, PartitionId, &PartitionRoute)> {
        self.topics.values().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .enumerate()
                .map(move |(number, partition)| (topic, PartitionId(number as u32), partition))
        })
    }

    /// Everything that is placed besides the controller: coordinators, then partitions.
    pub fn placed(&self) -> impl Iterator<Item = &PartitionRoute> {
        self.coordinators.iter().chain(self.topics.values().flat_map(|topic| &topic.partitions))
    }

    /// The coordinator that a group's name falls to.
    pub fn coordinator_of(&self, group: &GroupId) -> Option<&PartitionRoute> {
        let shard = group.coordinator(self.coordinators.len() as u32)?;
        self.coordinators.iter().find(|placed| placed.shard == shard)
    }

    /// How messages name a shard.
    pub fn shard_name(&self, shard: ShardId) -> String {
        match self.of_shard(shard) {
            Some(_) => format!("partition {}", self.log_name(shard)),
            None if shard == ShardId::CONTROLLER => "the controller".to_owned(),
            None => log_name(shard, None),
        }
    }

    /// How lists name a shard: `orders/3`, `coordinator 2` or `controller`.
    pub(crate) fn log_name(&self, shard: ShardId) -> String {
        log_name(shard, self.of_shard(shard).map(|(topic, partition, _)| (&topic.name, partition)))
    }

    /// Fails while the topic of a shard is read-only.
    pub(crate) fn check_writable(&self, shard: ShardId) -> Result<(), Failure> {
        self.of_shard(shard).map_or(Ok(()), |(topic, ..)| topic.check_writable())
    }

    /// The partition that a shard carries.
    pub fn of_shard(&self, shard: ShardId) -> Option<(&Arc<TopicRoute>, PartitionId, &PartitionRoute)> {
        self.topics.of_shard(shard)
    }

    /// The route of a partition or a coordinator.
    pub fn route_of(&self, shard: ShardId) -> Option<&PartitionRoute> {
        let coordinator = || self.coordinators.iter().find(|placed| placed.shard == shard);
        self.of_shard(shard).map(|(_, _, placed)| placed).or_else(coordinator)
    }

    /// The number of partitions in all topics.
    pub fn partition_count(&self) -> usize {
        self.topics.totals().partitions
    }
}

/// `orders/3`, `coordinator 2` or `controller`. The shard of an unknown partition is `shard 1024`.
pub(crate) fn log_name(shard: ShardId, partition: Option<(&TopicName, PartitionId)>) -> String {
    match partition {
        Some((topic, partition)) => format!("{topic}/{partition}"),
        None if shard == ShardId::CONTROLLER => "controller".to_owned(),
        None if shard.is_partition() => format!("shard {shard}"),
        None => format!("coordinator {shard}"),
    }
}
