//! A cluster that exists only as a layout, for property tests and benchmarks of planning.

#[cfg(test)]
mod tests;

use super::{DiskReport, Layout, NodeLayout, Policy, ShardLayout, Usage};
use crate::placement::{self, Spread};
use flotilla_machine::controller::{NodeState, PlannedMove};
use flotilla_types::{NodeId, ShardId, TopicId};
use std::time::Duration;

const NODE_DOWN_AFTER: Duration = Duration::from_secs(900);

/// Nodes and partitions, on which the planner's decisions take effect at once.
#[derive(Clone, Debug)]
pub struct PlacementModel {
    layout: Layout,
    /// The size of each disk, and of each shard.
    usage: Usage,
}

impl Default for PlacementModel {
    fn default() -> Self {
        Self {
            layout: Layout::empty(Default::default(), ShardLayout::new(Vec::new())),
            usage: Usage::default(),
        }
    }
}

impl PlacementModel {
    /// Adds a node. 0 means no limit.
    pub fn add_node(&mut self, rack: &str, replicas_max: u32, disk_bytes: u64) -> NodeId {
        let id = NodeId(self.layout.nodes.len() as u32 + 1);
        self.layout
            .nodes
            .insert(id, NodeLayout { rack: rack.to_owned(), replicas_max, ..NodeLayout::default() });
        self.usage.disks.insert(id, DiskReport { total: disk_bytes, ..DiskReport::default() });
        id
    }

    /// Starts to drain a node.
    pub fn drain(&mut self, node: NodeId) {
        self.layout.nodes.entry(node).and_modify(|node| node.state = NodeState::Draining);
    }

    /// Makes a node unreachable for so long that its replicas are replaced.
    pub fn fail(&mut self, node: NodeId) {
        self.layout.nodes.entry(node).and_modify(|node| node.silence = Some(NODE_DOWN_AFTER));
    }

    /// Creates a topic whose partitions have `bytes` each. Returns false if it is refused.
    pub fn create_topic(&mut self, partitions: u32, replication: u32, bytes: u64) -> bool {
        let placed = placement::place(&self.layout.nodes, &Spread::default(), partitions, replication);
        let Ok(placed) = placed else { return false };
        let topic = Some(TopicId(self.layout.shards.len() as u64));
        for target in placed {
            let id = ShardId(ShardId::FIRST_PARTITION.get() + self.layout.shards.len() as u32);
            self.layout.insert(id, ShardLayout { topic, ..ShardLayout::new(target) });
            self.usage.sizes.insert(id, bytes);
        }
        true
    }

    /// Plans one round with at most `moves_max` copies, and completes its moves. Returns their number.
    pub fn plan(&mut self, moves_max: usize) -> usize {
        self.round(moves_max).len()
    }

    fn round(&mut self, moves_max: usize) -> Vec<PlannedMove> {
        let policy = Policy {
            node_down_after: NODE_DOWN_AFTER,
            disk_percent: 80,
            repairs_max: moves_max,
            moves_max,
            spreads_leaders: true,
        };
        let usage = self.measure();
        let mut moves = self.layout.required_moves(moves_max);
        moves.extend(self.layout.balance(&usage, policy));
        for planned in &moves {
            self.layout.shards.entry(planned.shard).and_modify(|shard| {
                *shard = ShardLayout { topic: shard.topic, ..ShardLayout::new(shard.target.clone()) };
            });
        }
        moves
    }

    fn measure(&self) -> Usage {
        let mut usage = self.usage.clone();
        for (shard, size) in self.layout.shards.values().zip(self.usage.sizes.values()) {
            for node in &shard.target {
                usage.disks.entry(*node).and_modify(|disk| disk.used += size);
            }
        }
        usage
    }
}
