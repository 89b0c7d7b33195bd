//! A snapshot of the nodes and of all replicas, on which moves are planned and checked. It does no I/O.

mod balance;
mod choose;
mod drain;
#[cfg(test)]
mod tests;
mod voters;

pub(crate) use balance::{DiskReport, Policy, Usage};

use flotilla_machine::controller::{Controller, MoveReason, NodeState, PlannedMove, ReplicaSet};
use flotilla_types::{NodeId, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Replicas of a coordinator, or all nodes if they are fewer.
pub(crate) const COORDINATOR_REPLICAS: usize = 3;
/// After this time, another node takes over an unreachable node's vote in the controller, and its unfinished replicas.
pub(crate) const REPLACE_AFTER: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
pub(crate) struct Layout {
    /// The members.
    pub nodes: BTreeMap<NodeId, NodeLayout>,
    /// The coordinators and partitions.
    pub shards: BTreeMap<ShardId, ShardLayout>,
    pub controller: ShardLayout,
    /// The replicas that each coordinator should have.
    pub coordinator_replicas: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct NodeLayout {
    /// Empty if it has none.
    pub rack: String,
    pub state: NodeState,
    /// How long it has been unreachable; `None` while it is online.
    pub silence: Option<Duration>,
    /// Whether its disk accepts new replicas.
    pub has_room: bool,
    /// Its disk report is missing, so `has_room` is an assumption. It is then the last choice for a new replica, but
    /// keeps its running moves, whose progress would be lost.
    pub is_unreported: bool,
    /// Its replicas once all running moves have completed.
    pub replicas: u32,
}

#[derive(Clone, Debug)]
pub(crate) struct ShardLayout {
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

impl NodeLayout {
    pub fn is_active(&self) -> bool {
        self.state == NodeState::Active
    }

    pub fn is_online(&self) -> bool {
        self.silence.is_none()
    }

    /// Whether a new replica can start and catch up there now.
    pub fn is_available(&self) -> bool {
        self.is_active() && self.is_online() && self.has_room
    }

    pub fn is_silent_for(&self, time: Duration) -> bool {
        self.silence.is_some_and(|silence| silence >= time)
    }
}

impl ShardLayout {
    /// A shard that has never moved.
    pub fn new(target: Vec<NodeId>) -> Self {
        let hosts: BTreeSet<NodeId> = target.iter().copied().collect();
        let quorum = target.len() / 2 + 1;
        Self {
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
    /// All nodes have room until [`Layout::set_room`] is called.
    pub fn new(controller: &Controller, silence: impl Fn(NodeId) -> Option<Duration>) -> Self {
        let members = controller.nodes().iter().filter(|(_, node)| !node.retired);
        let nodes = members.map(|(id, node)| {
            let (rack, state) =
                (node.rack.clone().unwrap_or_default(), controller.node_state(*id).unwrap_or_default());
            (
                *id,
                NodeLayout {
                    rack,
                    state,
                    silence: silence(*id),
                    has_room: true,
                    is_unreported: false,
                    replicas: 0,
                },
            )
        });
        let mut nodes: BTreeMap<NodeId, NodeLayout> = nodes.collect();
        let mut shards = BTreeMap::new();
        for (id, replicas) in controller.placements() {
            let target: Vec<NodeId> = replicas.iter().map(|replica| replica.node).collect();
            for node in &target {
                nodes.entry(*node).and_modify(|node| node.replicas += 1);
            }
            let shard = match controller.replica_sets().get(&id) {
                Some(set) => ShardLayout::of(target, set),
                None => ShardLayout::new(target),
            };
            let reason = controller.running_move(id).map(|running| running.reason);
            shards.insert(id, ShardLayout { reason, is_pinned: controller.is_pinned(id), ..shard });
        }
        let set = controller.controller_set();
        let voters = set.target().into_iter().map(|id| id.node).collect();
        Self {
            nodes,
            shards,
            controller: ShardLayout::of(voters, &set),
            coordinator_replicas: COORDINATOR_REPLICAS,
        }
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
        for (id, node) in &mut self.nodes {
            node.replicas = node.replicas + u32::from(to.contains(id)) - u32::from(from.contains(id));
        }
        Some(PlannedMove { shard: id, from, to, reason })
    }
}
