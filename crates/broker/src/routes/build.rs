//! Makes the table anew whenever intent or a leader changes, sharing what stayed the same.

use super::{
    DEFAULT_PREFIX, Healing, KafkaConfigs, Node, PartitionRoute, RESTORED_BELOW, Routes, TopicRoute,
};
use flotilla_machine::controller::{
    Controller, Member, MemberState, NodeState, ReplicaSet, TOPIC_RESTORE_PREFIX, Topic,
};
use flotilla_raft::KnownLeaders;
use flotilla_types::{LogIndex, NodeId, ShardId, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What a table is made of besides intent.
pub(crate) struct Source<'a> {
    /// The leaders, as nodes tell.
    pub leaders: &'a KnownLeaders,
    /// Whether a node is reachable.
    pub online: &'a dyn Fn(NodeId) -> bool,
}

impl Routes {
    /// The next table.
    pub(crate) fn build(before: &Self, controller: &Controller, source: &Source<'_>) -> Self {
        let nodes: BTreeMap<_, _> = controller
            .nodes()
            .iter()
            .filter(|(_, node)| !node.retired)
            .map(|(id, node)| {
                let node = Node {
                    client: node.client.clone(),
                    peer: node.peer.clone(),
                    rack: node.rack.clone().unwrap_or_default(),
                    online: (source.online)(*id),
                    is_draining: controller.node_state(*id) != Some(NodeState::Active),
                };
                (*id, node)
            })
            .collect();
        let nodes = if nodes == *before.nodes { before.nodes.clone() } else { Arc::new(nodes) };
        let settings = controller.settings().iter();
        let topic_defaults: BTreeMap<_, _> = settings
            .filter_map(|(name, value)| Some((name.strip_prefix(DEFAULT_PREFIX)?.to_owned(), value.clone())))
            .collect();
        let restored_below =
            controller.settings().get(RESTORED_BELOW).and_then(|index| index.parse().ok()).unwrap_or(0);
        let restoring =
            controller.settings().keys().filter_map(|name| name.strip_prefix(TOPIC_RESTORE_PREFIX));
        let restoring: BTreeSet<u64> = restoring.filter_map(|id| id.parse().ok()).collect();
        let topics = controller.topics().iter().map(|(name, topic)| {
            let is_restoring = topic.id.get() < restored_below || restoring.contains(&topic.id.get());
            let new = TopicRoute { is_restoring, ..route(name, topic, source.leaders, &topic_defaults) };
            let old = before.topics.get(name).filter(|old| ***old == new);
            (name.clone(), old.cloned().unwrap_or_else(|| Arc::new(new)))
        });
        // A change of them is a new version, like all others.
        let is_same = controller.version() == before.version || *before.access == *controller.access();
        let access = if is_same { before.access.clone() } else { Arc::new(controller.access().clone()) };
        Self {
            cluster: controller.cluster_id(),
            controller: source.leaders.get(&ShardId::CONTROLLER).copied(),
            nodes,
            kafka_addresses: controller.kafka_addresses().clone(),
            topics: topics.collect(),
            topic_defaults,
            coordinators: controller
                .coordinators()
                .iter()
                .map(|placed| PartitionRoute {
                    shard: placed.shard,
                    leader: source.leaders.get(&placed.shard).copied(),
                    replicas: placed.replicas.iter().map(|replica| replica.node).collect(),
                })
                .collect(),
            version: controller.version(),
            next_shard: controller.next_shard_id(),
            level: controller.level(),
            access,
            schemas: Arc::clone(controller.schemas()),
            healing: controller
                .replica_sets()
                .iter()
                .filter_map(|(shard, set)| Some((*shard, healing(set)?)))
                .collect(),
            declared_lost: controller
                .nodes()
                .keys()
                .copied()
                .filter(|id| controller.is_declared_lost(*id))
                .collect(),
            removals: controller.removals(),
            stores: controller
                .nodes()
                .iter()
                .filter_map(|(id, node)| Some((*id, (node.store?, controller.store_epoch(*id)))))
                .filter(|(_, (_, epoch))| *epoch > LogIndex(0))
                .collect(),
        }
    }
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

fn route(
    name: &TopicName,
    topic: &Topic,
    leaders: &KnownLeaders,
    defaults: &BTreeMap<String, String>,
) -> TopicRoute {
    let kafka = KafkaConfigs::new(&topic.config, &topic.labels, defaults);
    let partitions = topic.partitions.iter().map(|placed| PartitionRoute {
        shard: placed.shard,
        leader: leaders.get(&placed.shard).copied(),
        replicas: placed.nodes().collect(),
    });
    TopicRoute {
        name: name.clone(),
        id: topic.id,
        config: topic.config.clone(),
        resolved: kafka.effective(&topic.config).resolved(),
        kafka,
        labels: topic.labels.clone(),
        created_at: topic.created_at,
        is_restoring: false,
        partitions: partitions.collect(),
    }
}
