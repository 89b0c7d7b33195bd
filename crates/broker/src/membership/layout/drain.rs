//! The moves that follow from the set of nodes: replicas leave draining nodes, and coordinators grow with the cluster.

use super::{Layout, NodeLayout, REPLACE_AFTER, ShardLayout};
use crate::placement::Duty;
use flotilla_machine::controller::{MoveReason, NodeState, PlannedMove};
use flotilla_types::{Mutant, NodeId, ShardId, planted};
use std::collections::BTreeSet;
use std::fmt;

/// Why a shard cannot move now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Blocker {
    /// The replication factor exceeds the number of active nodes.
    TooFewNodes { factor: usize, active: usize },
    /// These active nodes could take the replica, but they are offline or full.
    NoDestination(Vec<NodeId>),
    /// These nodes with a voter are offline. If there are none, the voters were lost.
    NoMajority(Vec<NodeId>),
    /// This node is to receive a replica, but it is offline or full.
    DestinationUnavailable(NodeId),
}

impl fmt::Display for Blocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list =
            |nodes: &[NodeId]| nodes.iter().map(|node| format!("node {node}")).collect::<Vec<_>>().join(", ");
        match self {
            Self::TooFewNodes { factor, active } => write!(
                f,
                "its replication factor, {factor}, exceeds the number of nodes that remain, {active}; add a node, or \
                 lower the factor with `flotilla topic update --replication-factor`"
            ),
            Self::NoDestination(nodes) => write!(
                f,
                "every node that could take a replica is offline or has a full disk or memory ({}); start or add a node, \
                 free disk space, or raise broker.replicas_max",
                list(nodes)
            ),
            Self::NoMajority(nodes) if nodes.is_empty() => {
                f.write_str("a majority of its replicas is lost; see the health check `healing`")
            }
            Self::NoMajority(nodes) => {
                write!(f, "a majority of its replicas is offline; start {}", list(nodes))
            }
            Self::DestinationUnavailable(node) => {
                write!(f, "its new replica is on node {node}, which is offline or has a full disk")
            }
        }
    }
}

impl Layout {
    /// The nodes that are draining or being removed.
    pub fn leaving_nodes(&self) -> BTreeSet<NodeId> {
        self.nodes.iter().filter(|(_, node)| !node.is_active()).map(|(id, _)| *id).collect()
    }

    /// Plans the required moves, as long as fewer than `moving_max` shards move. A moving shard can always get a new
    /// target. Blocked shards do not count, so that they cannot hold up the others.
    pub fn required_moves(&mut self, moving_max: usize) -> Vec<PlannedMove> {
        let mut moving = self.running_moves();
        let mut moves = Vec::new();
        for id in self.shards.keys().copied().collect::<Vec<_>>() {
            let shard = &self.shards[&id];
            if (!shard.is_moving && moving >= moving_max) || !self.has_majority(shard) {
                continue;
            }
            if let Some((to, reason)) = self.required_target(id, shard) {
                moving += usize::from(!shard.is_moving);
                moves.extend(self.plan(id, to, reason));
            }
        }
        moves
    }

    pub fn has_required_moves(&self) -> bool {
        self.shards
            .iter()
            .any(|(id, shard)| self.has_majority(shard) && self.required_target(*id, shard).is_some())
    }

    /// The number of shards that are moving or healing, and are not blocked.
    pub fn running_moves(&self) -> usize {
        self.shards.values().filter(|shard| shard.is_moving && self.blocker_of_move(shard).is_none()).count()
    }

    fn required_target(&self, id: ShardId, shard: &ShardLayout) -> Option<(Vec<NodeId>, MoveReason)> {
        let drained = self.drained(id, shard).ok().filter(|target| *target != shard.target);
        let drained = drained.map(|target| (target, MoveReason::Drain));
        drained.or_else(|| self.redirected(id, shard)).or_else(|| self.grown(id, shard))
    }

    /// The target without the nodes that are leaving. A coordinator shrinks if too few nodes remain.
    fn drained(&self, id: ShardId, shard: &ShardLayout) -> Result<Vec<NodeId>, Blocker> {
        let is_active = |node: &NodeId| self.nodes.get(node).is_some_and(NodeLayout::is_active);
        let mut target = shard.target.clone();
        while let Some(position) = target.iter().position(|node| !is_active(node)) {
            target.remove(position);
            let staying: Vec<NodeId> = target.iter().copied().filter(is_active).collect();
            let (factor, active) = (target.len() + 1, self.active_nodes());
            if factor > active && active > 0 && !id.is_partition() {
                continue;
            }
            if factor > active {
                return Err(Blocker::TooFewNodes { factor, active });
            }
            let others =
                || self.nodes.keys().copied().filter(|node| is_active(node) && !staying.contains(node));
            let destination =
                self.destination(id, &staying).ok_or_else(|| Blocker::NoDestination(others().collect()))?;
            // A node that is only restarting must not cost the shard a rack.
            let peers = self.rack_peers(destination, &staying);
            let is_better = |node: &NodeId| {
                let layout = &self.nodes[node];
                !layout.is_online()
                    && !layout.is_silent_for(REPLACE_AFTER)
                    && layout.has_memory(Duty::replica_of(id))
                    && self.rack_peers(*node, &staying) < peers
            };
            if peers > 0 && others().any(|node| is_better(&node)) {
                return Err(Blocker::NoDestination(others().filter(is_better).collect()));
            }
            target.insert(position, destination);
        }
        Ok(target)
    }

    /// Another destination for an automatic move whose destination has failed.
    fn redirected(&self, id: ShardId, shard: &ShardLayout) -> Option<(Vec<NodeId>, MoveReason)> {
        let reason =
            shard.reason.filter(|reason| !matches!(reason, MoveReason::Manual | MoveReason::Cancel))?;
        let has_failed = |id: &NodeId| {
            let node = self.nodes.get(id).filter(|_| !shard.voters.contains(id));
            node.is_some_and(|node| node.is_silent_for(REPLACE_AFTER) || !node.has_room)
        };
        let mut target = shard.target.clone();
        let position = target.iter().position(has_failed)?;
        target.remove(position);
        let destination = self.destination(id, &target)?;
        target.insert(position, destination);
        Some((target, reason))
    }

    /// A coordinator of a cluster that has grown gets further replicas.
    fn grown(&self, id: ShardId, shard: &ShardLayout) -> Option<(Vec<NodeId>, MoveReason)> {
        if id.is_partition() || shard.is_pinned {
            return None;
        }
        let mut target = shard.target.clone();
        while target.len() < self.coordinator_replicas
            && let Some(node) = self.destination(id, &target)
        {
            target.push(node);
        }
        (target != shard.target).then_some((target, MoveReason::ReplicationFactor))
    }

    /// Why a shard that is moving, or has a replica on a leaving node, makes no progress.
    pub fn blocker(&self, id: ShardId) -> Option<Blocker> {
        let shard = self.shards.get(&id)?;
        self.drained(id, shard).err().or_else(|| self.blocker_of_move(shard))
    }

    fn blocker_of_move(&self, shard: &ShardLayout) -> Option<Blocker> {
        if !self.has_majority(shard) {
            let offline = shard.voters.iter().copied().filter(|node| !self.is_online(*node));
            return Some(Blocker::NoMajority(offline.collect()));
        }
        let is_unavailable = |id: &&NodeId| {
            let node = self.nodes.get(id).filter(|node| node.is_active() && !shard.voters.contains(id));
            node.is_some_and(|node| !node.is_available())
        };
        shard.target.iter().find(is_unavailable).map(|node| Blocker::DestinationUnavailable(*node))
    }

    /// The shards that must move, or have a recorded move, and cannot continue.
    pub fn blocked(&self) -> Vec<(ShardId, Blocker)> {
        let leaving = self.leaving_nodes();
        let due = self
            .shards
            .iter()
            .filter(|(_, shard)| shard.reason.is_some() || !shard.hosts.is_disjoint(&leaving));
        due.filter_map(|(id, _)| Some((*id, self.blocker(*id)?))).collect()
    }

    /// Whether the node has no replica left but a controller replica that does not vote.
    pub fn is_drained(&self, node: NodeId) -> bool {
        let votes = self.controller.voters.contains(&node) || self.controller.target.contains(&node);
        let is_needed = |shard: &ShardLayout| {
            shard.target.contains(&node)
                || (shard.hosts.contains(&node) && !planted(Mutant::NodeRemovedEarly))
        };
        !votes && !self.shards.values().any(is_needed)
    }

    /// The nodes whose removal can be completed.
    pub fn removable_nodes(&self) -> Vec<NodeId> {
        let removing =
            self.nodes.iter().filter(|(_, node)| node.state == NodeState::Removing).map(|(id, _)| *id);
        removing.filter(|node| !self.controller.is_moving && self.is_drained(*node)).collect()
    }
}
