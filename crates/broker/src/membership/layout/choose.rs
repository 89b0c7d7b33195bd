//! Chooses the node that gains or loses a replica of an existing shard: by rack first, then by load.

use super::{Layout, NodeLayout, ShardLayout};
use flotilla_types::NodeId;
use std::cmp::Reverse;

impl Layout {
    /// The number of `others` in the rack of `node`. A node without a rack shares it with none.
    pub fn rack_peers(&self, node: NodeId, others: &[NodeId]) -> usize {
        let rack =
            |id: NodeId| self.nodes.get(&id).map(|node| node.rack.as_str()).filter(|rack| !rack.is_empty());
        others
            .iter()
            .filter(|other| **other != node && rack(node).is_some() && rack(**other) == rack(node))
            .count()
    }

    /// The best node for a further replica beside those on `staying`. A node that still has the data is preferred.
    pub fn destination(
        &self,
        shard: &ShardLayout,
        staying: &[NodeId],
        accepts: impl Fn(&NodeLayout) -> bool,
    ) -> Option<NodeId> {
        let candidates = self.nodes.iter().filter(|(id, node)| !staying.contains(id) && accepts(node));
        let best = candidates.min_by_key(|(id, node)| {
            let rack_peers = self.rack_peers(**id, staying);
            (
                !node.is_available(),
                node.is_unreported,
                rack_peers,
                !shard.voters.contains(id),
                node.replicas,
                **id,
            )
        });
        best.map(|(id, _)| *id)
    }

    /// The shard's target with `factor` replicas, or `None` if there are too few active nodes.
    pub fn resized(&self, shard: &ShardLayout, factor: usize) -> Option<Vec<NodeId>> {
        let mut target = shard.target.clone();
        while target.len() < factor {
            target.push(self.destination(shard, &target, NodeLayout::is_active)?);
        }
        while target.len() > factor {
            let least_useful = target.iter().copied().max_by_key(|id| {
                let node = self.nodes.get(id);
                (
                    !self.is_online(*id),
                    !shard.voters.contains(id),
                    !node.is_some_and(NodeLayout::is_active),
                    self.rack_peers(*id, &target),
                    node.map(|node| node.replicas),
                    Reverse(Some(id) == target.first()),
                )
            })?;
            target.retain(|id| *id != least_useful);
        }
        Some(target)
    }
}
