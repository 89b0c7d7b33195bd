//! Applies the ranking to choose the node that gains or loses a replica of an existing shard.

use super::{Layout, NodeLayout, ShardLayout};
use crate::placement::{self, Choice, Duty, Rank};
use flotilla_types::{NodeId, ShardId};
use std::cmp::Reverse;

impl Layout {
    /// The number of `others` in the rack of `node`. A node without a rack shares it with none.
    pub fn rack_peers(&self, node: NodeId, others: &[NodeId]) -> usize {
        let rack = |id: &NodeId| self.nodes.get(id).map(|node| node.rack.as_str());
        let Some(own) = rack(&node).filter(|rack| !rack.is_empty()) else { return 0 };
        others.iter().filter(|other| **other != node && rack(other) == Some(own)).count()
    }

    /// Ranks nodes for a replica of a shard, beside those on `staying`.
    pub(super) fn ranking<'a>(
        &'a self,
        id: ShardId,
        staying: &[NodeId],
    ) -> impl Fn(NodeId, &NodeLayout) -> Rank + use<'a> {
        let (shard, racks) = (&self.shards[&id], placement::racks(&self.nodes, staying));
        move |node, layout| {
            let (is_incumbent, topic) = (shard.voters.contains(&node), self.share(shard.topic, node));
            layout.rank(Choice { duty: Duty::replica_of(id), racks: &racks, is_incumbent, topic })
        }
    }

    /// The best node that accepts a further replica now.
    pub fn destination(&self, id: ShardId, staying: &[NodeId]) -> Option<NodeId> {
        self.best(id, staying, |node| node.accepts(Duty::replica_of(id)))
    }

    fn best(&self, id: ShardId, staying: &[NodeId], accepts: impl Fn(&NodeLayout) -> bool) -> Option<NodeId> {
        let candidates =
            self.nodes.iter().filter(|(node, layout)| !staying.contains(node) && accepts(layout));
        let rank = self.ranking(id, staying);
        candidates
            .min_by_key(|(node, layout)| (rank(**node, layout), layout.coordinators.replicas))
            .map(|(node, _)| *node)
    }

    /// `target` with `factor` replicas, or `None` if there are too few active nodes.
    pub fn resized(&self, id: ShardId, mut target: Vec<NodeId>, factor: usize) -> Option<Vec<NodeId>> {
        let ShardLayout { voters, .. } = self.shards.get(&id)?;
        while target.len() < factor {
            target.push(self.best(id, &target, NodeLayout::is_active)?);
        }
        let rank = self.ranking(id, &[]);
        while target.len() > factor {
            // The remaining replicas must be able to commit, whatever their rank.
            let least_useful = target.iter().copied().max_by_key(|node| {
                let layout = self.nodes.get(node);
                (
                    !self.is_online(*node),
                    !voters.contains(node),
                    !layout.is_some_and(NodeLayout::is_active),
                    self.rack_peers(*node, &target),
                    layout.map(|layout| rank(*node, layout).without_leaders()),
                    Reverse(Some(node) == target.first()),
                )
            })?;
            target.retain(|node| *node != least_useful);
        }
        Some(target)
    }
}
