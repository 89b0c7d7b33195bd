//! Derives the next table from the previous one, and from what has changed in the controller and among the leaders.

use super::{
    DEFAULT_PREFIX, Healing, KafkaConfigs, Node, PartitionRoute, RESTORED_BELOW, Routes, TopicRoute,
};
use flotilla_machine::controller::{
    Changed, Controller, Member, MemberState, NodeState, Replica, ReplicaSet, Retirement, Topic,
    topic_restore_setting,
};
use flotilla_types::topic::KeyHash;
use flotilla_types::{FeatureLevel, LogIndex, NodeId, ShardId, Term, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What a table is derived from besides the controller.
pub(crate) struct Source<'a> {
    /// The newest known leader of a shard.
    pub leader: &'a dyn Fn(ShardId) -> Option<(NodeId, Term)>,
    /// The shards whose leader may have changed since the previous table. With `None`, everything is derived again.
    pub changed_leaders: Option<&'a BTreeSet<ShardId>>,
    /// Whether a node is reachable.
    pub online: &'a dyn Fn(NodeId) -> bool,
    /// What this node has found in the archive, which the controller may not know yet.
    pub retirement: Option<Retirement>,
}

impl Routes {
    /// The next table.
    pub(crate) fn updated(&self, controller: &Controller, source: &Source<'_>) -> Self {
        let mut routes = self.clone();
        let nodes = nodes(controller, source);
        if nodes != *self.nodes {
            routes.nodes = Arc::new(nodes);
        }
        routes.controller = (source.leader)(ShardId::CONTROLLER);
        let coordinators = controller.coordinators().iter();
        routes.coordinators = coordinators
            .map(|placed| partition(placed.shard, &placed.replicas, controller, source))
            .collect();
        (routes.cluster, routes.version) = (controller.cluster_id(), controller.version());
        routes.next_shard = controller.next_shard_id();
        routes.retirement = controller
            .retirement()
            .filter(Retirement::is_frozen)
            .or(source.retirement)
            .or(controller.retirement());

        let changed = controller.changed_since(self.version);
        if changed
            .as_ref()
            .is_none_or(|changed| changed.has_others || changed.has_nodes || changed.has_settings)
        {
            routes.update_cluster(controller);
        }
        // Settings apply to all topics.
        let affects_all = |changed: &Changed| changed.has_settings || routes.retirement != self.retirement;
        match changed.filter(|changed| !affects_all(changed)).zip(source.changed_leaders) {
            Some((changed, leaders)) => routes.update_changed(controller, source, &changed, leaders),
            None => routes.update_all(controller, source),
        }
        routes
    }

    fn update_cluster(&mut self, controller: &Controller) {
        let defaults = controller.settings().iter();
        self.topic_defaults = defaults
            .filter_map(|(name, value)| Some((name.strip_prefix(DEFAULT_PREFIX)?.to_owned(), value.clone())))
            .collect();
        self.kafka_addresses = controller.kafka_addresses().clone();
        self.level = controller.level();
        self.has_unlabeled_letters = controller.has_unlabeled_letters();
        if *self.access != *controller.access() {
            self.access = Arc::new(controller.access().clone());
        }
        self.schemas = Arc::clone(controller.schemas());
        let ids = || controller.nodes().keys().copied();
        self.declared_lost = ids().filter(|id| controller.is_declared_lost(*id)).collect();
        self.removals = controller.removals();
        self.stores = (controller.nodes().iter())
            .filter_map(|(id, node)| Some((*id, (node.store?, controller.store_epoch(*id)))))
            .filter(|(_, (_, epoch))| *epoch > LogIndex(0))
            .collect();
    }

    fn update_all(&mut self, controller: &Controller, source: &Source<'_>) {
        let is_gone = |topic: &&Arc<TopicRoute>| controller.topic_by_id(topic.id).is_none();
        let gone: Vec<TopicName> =
            self.topics.values().filter(is_gone).map(|topic| topic.name.clone()).collect();
        for name in &gone {
            self.topics.remove(name);
        }
        for (name, topic) in controller.topics() {
            self.update_topic(name, topic, controller, source);
        }
        let sets = controller.replica_sets().iter();
        self.healing = sets.filter_map(|(shard, set)| Some((*shard, healing(set)?))).collect();
    }

    fn update_changed(
        &mut self,
        controller: &Controller,
        source: &Source<'_>,
        changed: &Changed,
        leaders: &BTreeSet<ShardId>,
    ) {
        // Ids ascend, so a deleted topic is removed before a new one takes its name.
        for id in &changed.topics {
            if let Some((name, topic)) = controller.topic_by_id(*id) {
                self.update_topic(name, topic, controller, source);
            } else if let Some(name) = self.topics.by_id(*id).map(|topic| topic.name.clone()) {
                self.topics.remove(&name);
            }
        }
        // The set is ordered, so added partitions are appended in the order of their numbers.
        let mut edited: BTreeMap<&TopicName, TopicRoute> = BTreeMap::new();
        for shard in changed.shards.union(leaders).copied() {
            let Some((name, number, placed)) = controller.partition_of(shard) else { continue };
            let Some(topic) = self.topics.get(name) else { continue };
            let (number, new) =
                (number.get() as usize, partition(shard, &placed.replicas, controller, source));
            if topic.partitions.get(number) != Some(&new) {
                let partitions =
                    &mut edited.entry(name).or_insert_with(|| TopicRoute::clone(topic)).partitions;
                match partitions.get_mut(number) {
                    Some(old) => *old = new,
                    None => partitions.push(new),
                }
            }
        }
        for topic in edited.into_values() {
            self.topics.insert(Arc::new(topic));
        }
        for shard in &changed.shards {
            match controller.replica_sets().get(shard).and_then(healing) {
                Some(healing) => self.healing.insert(*shard, healing),
                None => self.healing.remove(shard),
            };
        }
    }

    fn update_topic(
        &mut self,
        name: &TopicName,
        topic: &Topic,
        controller: &Controller,
        source: &Source<'_>,
    ) {
        let settings = controller.settings();
        let restored_below = settings.get(RESTORED_BELOW).and_then(|index| index.parse().ok()).unwrap_or(0);
        let kafka = KafkaConfigs::new(&topic.config, &topic.labels, &self.topic_defaults);
        let mut resolved = kafka.effective(&topic.config).resolved();
        if controller.level() < FeatureLevel::V0_5 || controller.awaits_topic_migration() {
            resolved.dedup_window = resolved.dedup_window.filter(|_| topic.config.dedup_window.is_some());
            resolved.partitioner = topic.config.partitioner.unwrap_or(KeyHash::Any);
        }
        let partitions = topic.partitions.iter();
        self.topics.insert(Arc::new(TopicRoute {
            name: name.clone(),
            id: topic.id,
            config: topic.config.clone(),
            resolved,
            kafka,
            labels: topic.labels.clone(),
            created_at: topic.created_at,
            awaits_replicas: controller.awaiting_replicas().contains(&topic.id),
            earlier_counts: topic.earlier_counts.clone(),
            is_restoring: topic.id.get() < restored_below
                || settings.contains_key(&topic_restore_setting(topic.id)),
            is_retired: self.retirement.is_some(),
            partitions: partitions
                .map(|placed| partition(placed.shard, &placed.replicas, controller, source))
                .collect(),
        }));
    }
}

fn nodes(controller: &Controller, source: &Source<'_>) -> BTreeMap<NodeId, Node> {
    let members = controller.nodes().iter().filter(|(_, node)| !node.retired);
    let nodes = members.map(|(id, node)| {
        let node = Node {
            client: node.client.clone(),
            peer: node.peer.clone(),
            rack: node.rack.clone().unwrap_or_default(),
            online: (source.online)(*id),
            is_draining: controller.node_state(*id) != Some(NodeState::Active),
        };
        (*id, node)
    });
    nodes.collect()
}

fn partition(
    shard: ShardId,
    replicas: &[Replica],
    controller: &Controller,
    source: &Source<'_>,
) -> PartitionRoute {
    let set = controller.replica_sets().get(&shard);
    let leader = (source.leader)(shard).filter(|(node, _)| set.is_none_or(|set| !is_stale(set, *node)));
    PartitionRoute { shard, leader, replicas: replicas.iter().map(|replica| replica.node).collect() }
}

/// Whether a leader cannot serve since a store was replaced. Only an election would replace it, and its node is online.
pub(super) fn is_stale(set: &ReplicaSet, leader: NodeId) -> bool {
    let is_lost =
        set.members.iter().any(|member| member.id.node == leader && member.is_voter && member.is_lost());
    is_lost || set.has_lost_majority()
}

fn healing(set: &ReplicaSet) -> Option<Healing> {
    let nodes = |selects: fn(&Member) -> bool| -> Vec<NodeId> {
        set.members.iter().filter(|member| selects(member)).map(|member| member.id.node).collect()
    };
    let (rebuilding, lost) =
        (nodes(|member| member.state == MemberState::Rebuilding), nodes(Member::is_lost));
    (!rebuilding.is_empty() || !lost.is_empty()).then(|| Healing {
        rebuilding,
        lost,
        is_lost: set.has_lost_majority(),
    })
}
