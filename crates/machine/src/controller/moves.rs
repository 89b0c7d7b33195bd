//! Commands that change where a shard's replicas are. They update both its placement and its replica set.

use super::Controller;
use super::move_records::{Move, MoveReason, PlannedMove};
use super::outcome::{Outcome, Refusal};
use super::placement::{self, Replica};
use super::replica_set::{Member, MemberState, ReplicaSet};
use flotilla_types::{LogIndex, NodeId, ReplicaId, ShardId, TimestampMs, WriteSet};
use std::collections::BTreeMap;

impl Controller {
    /// The coordinators and then the partitions, each with its placement.
    pub fn placements(&self) -> impl Iterator<Item = (ShardId, &[Replica])> {
        let coordinators = self.coordinators().iter().map(|placed| (placed.shard, &placed.replicas[..]));
        let partitions = self.topics().values().flat_map(|topic| &topic.partitions);
        coordinators.chain(partitions.map(|placed| (placed.shard, &placed.replicas[..])))
    }

    /// The nodes of a partition or a coordinator, the preferred leader first. During a move, these are its target.
    pub fn placement(&self, shard: ShardId) -> Option<Vec<NodeId>> {
        let partition = self.partition_of(shard).map(|(_, _, placed)| &placed.replicas);
        let replicas = partition.or_else(|| self.coordinator(shard).map(|placed| &placed.replicas))?;
        Some(replicas.iter().map(|replica| replica.node).collect())
    }

    /// The shard's running move, unless it only heals.
    pub fn running_move(&self, shard: ShardId) -> Option<&Move> {
        self.moves.running(shard)
    }

    /// Whether an operator has chosen the shard's nodes. Only a drain or the loss of a node moves it then.
    pub fn is_pinned(&self, shard: ShardId) -> bool {
        self.moves.is_pinned(shard)
    }

    pub(super) fn move_replicas(
        &mut self,
        at: LogIndex,
        shard: ShardId,
        (from, to): (&[NodeId], &[NodeId]),
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        if !self.check_move(shard, from, to)? {
            return Ok(Outcome::ReplicasPlaced { shard });
        }
        if shard.is_partition() {
            self.topics.place_replicas(at, shard, None, to, &self.nodes, changes)?;
        } else {
            self.coordinators.place_replicas(at, shard, to, changes);
        }
        self.replica_sets.update(at, (shard, from), changes, |set| set.move_to(to));
        Ok(Outcome::ReplicasPlaced { shard })
    }

    /// Returns false for a retry, which finds the replicas at their target.
    fn check_move(&self, shard: ShardId, from: &[NodeId], to: &[NodeId]) -> Result<bool, Refusal> {
        let current = self.placement(shard).ok_or(Refusal::ShardUnknown { shard })?;
        placement::check(&self.nodes, to)?;
        if current != to && current != from {
            return Err(Refusal::PlacementChanged { shard });
        }
        Ok(current != to)
    }

    pub(super) fn start_moves(
        &mut self,
        at: LogIndex,
        moves: &[PlannedMove],
        now: TimestampMs,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        let mut is_new = BTreeMap::new();
        for PlannedMove { shard, from, to, .. } in moves {
            if is_new.insert(*shard, self.check_move(*shard, from, to)?).is_some() {
                let expected = "expected at most one move of each shard";
                return Err(Refusal::Invalid { field: "shard", value: shard.to_string(), expected });
            }
        }
        for planned in moves {
            let shard = planned.shard;
            self.move_replicas(at, shard, (&planned.from, &planned.to), changes)?;
            // A new order of the same nodes moves no data.
            let has_other_nodes = planned.from.len() != planned.to.len()
                || planned.to.iter().any(|node| !planned.from.contains(node));
            if is_new[&shard] && has_other_nodes {
                self.moves.start(planned, now, changes);
            }
            if planned.reason == MoveReason::Manual {
                self.moves.pin(shard, changes);
            }
        }
        Ok(Outcome::MovesStarted)
    }

    pub(super) fn rebuild_replica(
        &mut self,
        at: LogIndex,
        shard: ShardId,
        replica: ReplicaId,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        let refuse = |why| Err(Refusal::NotRebuildable { shard, why });
        if shard == ShardId::CONTROLLER {
            return refuse("it is the controller");
        }
        let nodes = self.placement(shard).ok_or(Refusal::ShardUnknown { shard })?;
        let set = self.replica_sets().get(&shard).cloned().unwrap_or_else(|| ReplicaSet::new(nodes.clone()));
        // A retry, or a replica that is leaving anyway.
        if !set.target().contains(&replica) {
            return Ok(Outcome::ReplicasPlaced { shard });
        }
        let others = || set.members.iter().filter(|member| member.id != replica);
        if !others().any(|member| member.is_voter) {
            return refuse("it has no other replica");
        }
        let is_healing = |member: &Member| member.is_replaced() || member.state == MemberState::Rebuilding;
        if others().any(is_healing) {
            return refuse("another replica is damaged, lost or being rebuilt");
        }
        self.replica_sets.update(at, (shard, &nodes), changes, |set| set.rebuild(replica));
        Ok(Outcome::ReplicasPlaced { shard })
    }

    /// `PlaceReplicas` issues no generations, so it must not change the nodes of a shard once moves are possible.
    pub(super) fn check_same_nodes(&self, shard: ShardId, nodes: &[NodeId]) -> Result<(), Refusal> {
        let has_generations =
            self.level() >= crate::level::GENERATIONS || self.replica_sets().contains_key(&shard);
        let differs = |current: Vec<NodeId>| {
            current.len() != nodes.len() || current.iter().any(|node| !nodes.contains(node))
        };
        if has_generations && self.placement(shard).is_some_and(differs) {
            return Err(Refusal::PlacementChanged { shard });
        }
        Ok(())
    }
}
