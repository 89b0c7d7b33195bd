//! Forced recovery of the controller's state from one surviving replica.
//!
//! The lost replicas may have committed further commands, whose results clients and other shards have seen. Every
//! counter therefore skips far more values than those commands can have used.

use super::Controller;
use super::features::CLUSTER_FEATURE;
use super::node_states::NodeState;
use super::outcome::Refusal;
use crate::level::{GENERATIONS, NODES};
use flotilla_types::{
    Generation, LogIndex, Mutant, NodeId, ProducerId, ReplicaId, ShardId, StoreId, WriteSet, planted,
};
use std::collections::{BTreeMap, BTreeSet};

/// The `replaced_batch` of a store that a forced recovery has declared lost. No store reaches it, so it cannot return.
pub const DECLARED_LOST: u64 = u64::MAX;
/// Topic ids, store epochs and metadata versions are log indexes. Schema ids and versions skip ahead after this jump.
pub(crate) const SKIPPED_INDEXES: u64 = 1 << 32;
const SKIPPED_SHARDS: u32 = 1 << 20;
const SKIPPED_PRODUCERS: u64 = 1 << 40;
const SKIPPED_GENERATIONS: u32 = 1 << 16;

/// The upper half of a placeholder's id. No real store has it, because it is not a valid UUID version.
const PLACEHOLDER: u128 = u128::MAX << 64;

/// The id of a store that does not exist. It takes the place of a store that was declared lost.
pub const fn placeholder_store(random: u64) -> StoreId {
    StoreId::from_number(PLACEHOLDER | random as u128)
}

impl Controller {
    /// Whether a forced recovery has declared the node's store lost, and the node has not registered a new one since.
    pub fn is_declared_lost(&self, node: NodeId) -> bool {
        let store = self.nodes().get(&node).and_then(|node| node.store);
        store.is_some_and(|store| store.get() & PLACEHOLDER == PLACEHOLDER)
    }

    /// Makes `survivor` the only voter. Each node in `lost` gets the given placeholder as its store.
    pub(crate) fn recover(
        &mut self,
        at: LogIndex,
        survivor: ReplicaId,
        lost: &BTreeMap<NodeId, StoreId>,
    ) -> Result<(), Refusal> {
        if self.head.cluster.is_none() {
            return Err(Refusal::NotBootstrapped);
        }
        // The caller stores the whole state as a snapshot.
        let changes = &mut WriteSet::default();
        let level = self.level().max(GENERATIONS);
        self.features.set(CLUSTER_FEATURE, level.get(), changes)?;
        if !planted(Mutant::RecoveryReusesIds) {
            self.skip_ids(at, changes);
        }
        for (&node, &placeholder) in lost {
            if self.nodes.check_usable(node).is_ok() {
                self.replace_store(at, (node, placeholder), (None, DECLARED_LOST), changes)?;
            } else {
                // It joined with a command that is lost, so the cluster had the level that a node's state requires.
                self.features.set(CLUSTER_FEATURE, level.max(NODES).get(), changes)?;
                self.node_states.update(node, changes, |record| {
                    record.state = NodeState::Removed;
                    record.removed_at = Some(at);
                });
            }
        }
        let members = self.members();
        self.replica_sets.update(at, (ShardId::CONTROLLER, &members), changes, |set| {
            set.record(&BTreeSet::from([survivor]), &BTreeSet::new());
        });
        self.head.version = at;
        self.head.commands = 0;
        self.head.checkpoint = Some(at);
        Ok(())
    }

    pub(super) fn skip_ids(&mut self, at: LogIndex, changes: &mut WriteSet) {
        self.head.next_shard = ShardId(self.head.next_shard.get().saturating_add(SKIPPED_SHARDS));
        self.head.next_producer = ProducerId(self.head.next_producer.get().saturating_add(SKIPPED_PRODUCERS));
        let placed =
            self.placements().map(|(shard, replicas)| (shard, replicas.iter().map(|r| r.node).collect()));
        let shards: Vec<(ShardId, Vec<NodeId>)> =
            std::iter::once((ShardId::CONTROLLER, self.members())).chain(placed).collect();
        for (shard, nodes) in shards {
            self.replica_sets.update(at, (shard, &nodes), changes, |set| {
                set.generation = Generation(set.generation.get().saturating_add(SKIPPED_GENERATIONS));
                // A lost command may have moved the shard, so its leader must compare the membership again.
                set.is_moving = true;
            });
        }
    }
}
