//! Commands that change where a shard's replicas are. They update both its placement and its replica set.

use super::Controller;
use super::outcome::{Outcome, Refusal};
use super::placement::{self, Replica};
use flotilla_types::{ChangeSet, FeatureLevel, LogIndex, NodeId, ShardId};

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

    pub(super) fn move_replicas(
        &mut self,
        at: LogIndex,
        shard: ShardId,
        (from, to): (&[NodeId], &[NodeId]),
        changes: &mut ChangeSet,
    ) -> Result<Outcome, Refusal> {
        let current = self.placement(shard).ok_or(Refusal::ShardUnknown { shard })?;
        placement::check(&self.nodes, to)?;
        // A retry finds the replicas at their target.
        if current == to {
            return Ok(Outcome::ReplicasPlaced { shard });
        }
        if current != from {
            return Err(Refusal::PlacementChanged { shard });
        }
        if shard.is_partition() {
            self.topics.place_replicas(at, shard, None, to, &self.nodes, changes)?;
        } else {
            self.coordinators.place_replicas(at, shard, to, changes);
        }
        self.replica_sets.update(at, (shard, &current), changes, |set| set.move_to(to));
        Ok(Outcome::ReplicasPlaced { shard })
    }

    /// `PlaceReplicas` issues no generations, so it must not change the nodes of a shard once moves are possible.
    pub(super) fn check_same_nodes(&self, shard: ShardId, nodes: &[NodeId]) -> Result<(), Refusal> {
        let has_generations =
            self.level() >= FeatureLevel::GENERATIONS || self.replica_sets().contains_key(&shard);
        let differs = |current: Vec<NodeId>| {
            current.len() != nodes.len() || current.iter().any(|node| !nodes.contains(node))
        };
        if has_generations && self.placement(shard).is_some_and(differs) {
            return Err(Refusal::PlacementChanged { shard });
        }
        Ok(())
    }
}
