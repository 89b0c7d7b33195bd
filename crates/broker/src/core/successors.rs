//! Chooses the next leaders of shards whose leadership is handed over.

use super::Core;
use crate::placement::{Choice, Nodes, Spread};
use flotilla_machine::controller::NodeState;
use flotilla_raft::Shard;
use flotilla_types::{NodeId, ShardId, TopicId};
use std::collections::BTreeMap;

impl Core {
    /// The best candidate of each shard, which must have one. Each choice counts toward the load of the later ones.
    pub(crate) fn successors(&self, shards: &[(ShardId, Vec<NodeId>)]) -> Vec<NodeId> {
        let routes = self.routes();
        let mut nodes = Nodes::new();
        for id in shards.iter().flat_map(|(_, candidates)| candidates) {
            nodes.entry(*id).or_insert_with(|| {
                let mut node = self.node_capacity(*id);
                node.partitions.leaders =
                    routes.topics.totals().leaders.get(id).map_or(0, |count| *count as u32);
                if routes.nodes.get(id).is_some_and(|node| node.is_draining) {
                    node.state = NodeState::Draining;
                }
                node
            });
        }
        // The current leaders of each topic. The coordinators count as one topic.
        let mut topics: BTreeMap<Option<TopicId>, Spread> = BTreeMap::new();
        let choose = |(shard, candidates): &(ShardId, Vec<NodeId>)| {
            let topic = routes.of_shard(*shard).map(|(topic, ..)| topic);
            let spread = topics.entry(topic.map(|topic| topic.id)).or_insert_with(|| {
                let mut spread = Spread::default();
                for placed in topic.map_or(&routes.coordinators, |topic| &topic.partitions) {
                    spread.add(placed.leader.map(|(node, _)| node), 1);
                }
                spread
            });
            let preferred = routes.route_of(*shard).and_then(|placed| placed.replicas.first());
            let rank = |id: &NodeId| nodes[id].rank(Choice::leader(Some(id) == preferred, spread.of(*id)));
            let best = candidates.iter().copied().min_by_key(rank).unwrap_or(self.info.id);
            spread.add([best], 1);
            nodes.entry(best).and_modify(|node| node.partitions.leaders += 1);
            best
        };
        shards.iter().map(choose).collect()
    }

    pub(crate) fn best_leader(&self, shard: ShardId, candidates: Vec<NodeId>) -> Option<NodeId> {
        (!candidates.is_empty()).then(|| self.successors(&[(shard, candidates)])[0])
    }

    /// The next leader of a shard that this node leads, among the voters that are targets.
    pub(crate) fn successor(&self, shard: &Shard, is_target: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        self.best_leader(shard.id(), shard.successors(is_target))
    }
}
