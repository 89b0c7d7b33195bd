//! A snapshot of the nodes and of all replicas, on which moves are planned and checked. It does no I/O.

mod balance;
mod choose;
mod drain;
#[cfg(any(test, feature = "testing"))]
pub mod model;
#[cfg(test)]
mod tests;
mod voters;

pub(crate) use crate::placement::{NodeLayout, REPLACE_AFTER};
pub(crate) use balance::{DiskReport, Policy, Usage};

use crate::placement::{self, Nodes, Spread};
use flotilla_machine::controller::{Controller, MoveReason, NodeCounts, PlannedMove, ReplicaSet};
use flotilla_types::{NodeId, ShardId, TopicId};
use std::collections::{BTreeMap, BTreeSet};

/// Replicas of a coordinator, or all nodes if they are fewer.
pub(crate) const COORDINATOR_REPLICAS: usize = 3;

#[derive(Clone, Debug)]
pub(crate) struct Layout {
    /// The members.
    pub nodes: Nodes,
    /// The coordinators and partitions.
    pub shards: BTreeMap<ShardId, ShardLayout>,
    /// The spread of each topic, and of the coordinators, once all running moves have completed.
    topics: BTreeMap<Option<TopicId>, Spread>,
    pub controller: ShardLayout,
    /// The replicas that each coordinator should have.
    pub coordinator_replicas: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct ShardLayout {
    /// `None` unless it is a partition.
    pub topic: Option<TopicId>,
    /// The placement, with the preferred leader first.
    pub target: Vec<NodeId>,
    /// The nodes with a replica in any state.
    pub hosts: BTreeSet<NodeId>,
    /// The nodes with a voter that is not lost.
    pub voters: BTreeSet<NodeId>,
    /// The number of voters that make a majority.
    pub quorum: usize,
    /// Whether it is moving or healing.
    pub is_moving: bool,
    /// The reason of its running move.
    pub reason: Option<MoveReason>,
    pub is_pinned: bool,
}

impl ShardLayout {
    /// A shard that has never moved.
    pub fn new(target: Vec<NodeId>) -> Self {
        let hosts: BTreeSet<NodeId> = target.iter().copied().collect();
        let quorum = target.len() / 2 + 1;
        Self {
            topic: None,
            target,
            voters: hosts.clone(),
            hosts,
            quorum,
            is_moving: false,
            reason: None,
            is_pinned: false,
        }
    }

    fn of(target: Vec<NodeId>, set: &ReplicaSet) -> Self {
        let voters = || set.members.iter().filter(|member| member.is_voter);
        Self {
            hosts: set.members.iter().map(|member| member.id.node).collect(),
            voters: voters().filter(|member| !member.is_lost()).map(|member| member.id.node).collect(),
            quorum: voters().count() / 2 + 1,
            is_moving: set.is_moving,
            ..Self::new(target)
        }
    }
}

impl Layout {
    /// A layout without shards.
    pub fn empty(mut nodes: Nodes, controller: ShardLayout) -> Self {
        for node in nodes.values_mut() {
            (node.partitions, node.coordinators) = Default::default();
        }
        Self {
            nodes,
            shards: BTreeMap::new(),
            topics: BTreeMap::new(),
            controller,
            coordinator_replicas: COORDINATOR_REPLICAS,
        }
    }

    pub fn new(controller: &Controller, nodes: Nodes) -> Self {
        let set = controller.controller_set();
        let voters = set.target().into_iter().map(|id| id.node).collect();
        let mut layout = Self::empty(nodes, ShardLayout::of(voters, &set));
        let coordinators =
            controller.coordinators().iter().map(|placed| (None, placed.shard, &placed.replicas));
        let partitions = controller.topics().values().flat_map(|topic| {
            topic.partitions.iter().map(|placed| (Some(topic.id), placed.shard, &placed.replicas))
        });
        for (topic, id, replicas) in coordinators.chain(partitions) {
            let target: Vec<NodeId> = replicas.iter().map(|replica| replica.node).collect();
            let shard = match controller.replica_sets().get(&id) {
                Some(set) => ShardLayout::of(target, set),
                None => ShardLayout::new(target),
            };
            let reason = controller.running_move(id).map(|running| running.reason);
            layout.insert(id, ShardLayout { topic, reason, is_pinned: controller.is_pinned(id), ..shard });
        }
        layout
    }

    /// Adds a shard that the layout does not have.
    pub fn insert(&mut self, id: ShardId, shard: ShardLayout) {
        self.count(id, shard.topic, &shard.target, 1);
        self.shards.insert(id, shard);
    }

    fn count(&mut self, id: ShardId, topic: Option<TopicId>, target: &[NodeId], change: i32) {
        self.topics.entry(topic).or_default().add(target.iter().copied(), change);
        for (position, node) in target.iter().enumerate() {
            if let Some(node) = self.nodes.get_mut(node) {
                let counts = if id.is_partition() { &mut node.partitions } else { &mut node.coordinators };
                counts.add(position == 0, change);
            }
        }
    }

    /// A node's part of a topic, or of the coordinators.
    pub fn share(&self, topic: Option<TopicId>, node: NodeId) -> NodeCounts {
        self.topics.get(&topic).map(|spread| spread.of(node)).unwrap_or_default()
    }

    /// The number of shards that each rack's loss would leave without a majority. Shards with fewer than three replicas
    /// do not count, because they do not survive the loss of a node either.
    pub fn rack_dependencies(&self) -> BTreeMap<&str, usize> {
        let mut counts = BTreeMap::new();
        for shard in self.shards.values().chain([&self.controller]).filter(|shard| shard.target.len() >= 3) {
            for rack in placement::critical_racks(&self.nodes, shard.voters.iter(), shard.quorum) {
                *counts.entry(rack).or_default() += 1;
            }
        }
        counts
    }

    /// Whether a shard depends on a rack although another placement would avoid that.
    pub fn has_avoidable_rack_dependency(&self) -> bool {
        self.shards.values().chain([&self.controller]).any(|shard| {
            shard.target.len() >= 3
                && !placement::critical_racks(&self.nodes, shard.voters.iter(), shard.quorum).is_empty()
                && placement::can_survive_rack_loss(&self.nodes, shard.target.len())
        })
    }

    /// Applies the nodes' disk reports. `has_room` returns `None` for a node without a report.
    pub fn set_room(&mut self, has_room: impl Fn(NodeId) -> Option<bool>) {
        for (id, node) in &mut self.nodes {
            let reported = has_room(*id);
            (node.has_room, node.is_unreported) = (reported.unwrap_or(true), reported.is_none());
        }
    }

    pub fn active_nodes(&self) -> usize {
        self.nodes.values().filter(|node| node.is_active()).count()
    }

    /// The further partition replicas that fit the active nodes. `None` if one has no limit.
    pub fn free_replicas(&self) -> Option<u64> {
        let free = |node: &NodeLayout| {
            (node.replicas_max > 0)
                .then(|| u64::from(node.replicas_max.saturating_sub(node.partitions.replicas)))
        };
        self.nodes.values().filter(|node| node.is_active()).map(free).sum()
    }

    pub fn is_online(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(NodeLayout::is_online)
    }

    /// Whether the shard can elect a leader, which every step of a move needs.
    pub fn has_majority(&self, shard: &ShardLayout) -> bool {
        shard.voters.iter().filter(|node| self.is_online(**node)).count() >= shard.quorum
    }

    /// The partitions and coordinators with a replica on one of these nodes.
    pub fn shards_on<'a>(
        &'a self,
        nodes: &'a BTreeSet<NodeId>,
    ) -> impl Iterator<Item = (ShardId, &'a ShardLayout)> {
        self.shards
            .iter()
            .filter(|(_, shard)| !shard.hosts.is_disjoint(nodes))
            .map(|(id, shard)| (*id, shard))
    }

    /// Plans a move, and counts it as completed in later decisions.
    pub fn plan(&mut self, id: ShardId, to: Vec<NodeId>, reason: MoveReason) -> Option<PlannedMove> {
        let shard = self.shards.get_mut(&id).filter(|shard| shard.target != to)?;
        let from = std::mem::replace(&mut shard.target, to.clone());
        shard.hosts.extend(&to);
        (shard.is_moving, shard.reason) = (true, Some(reason));
        let topic = shard.topic;
        self.count(id, topic, &from, -1);
        self.count(id, topic, &to, 1);
        Some(PlannedMove { shard: id, from, to, reason })
    }
}
