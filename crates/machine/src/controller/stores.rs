//! Replaces a node's store, and remembers the earlier stores that still hold needed replicas.

use super::Controller;
use super::outcome::{Outcome, Refusal};
use super::replica_set::MemberState;
use crate::encoding::fields;
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{Generation, LogIndex, Mutant, NodeId, ShardId, StoreId, WriteSet, planted};
use std::collections::{BTreeMap, BTreeSet};

/// The history of each node whose store was replaced.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct StoreHistories(BTreeMap<NodeId, StoreHistory>);

#[derive(Clone, Debug, Default, PartialEq)]
struct StoreHistory {
    epoch: LogIndex,
    /// Earlier stores with lost replicas, each with the batch that it must have to return.
    former: BTreeMap<StoreId, u64>,
}
fields!(StoreHistory { epoch, former });

impl StoreHistories {
    /// Starts the history of a node that has joined.
    pub fn start(&mut self, at: LogIndex, node: NodeId, changes: &mut WriteSet) {
        self.put(node, StoreHistory { epoch: at, former: BTreeMap::new() }, changes);
    }

    fn put(&mut self, node: NodeId, history: StoreHistory, changes: &mut WriteSet) {
        row::put(changes, RowKind::StoreHistory, &node.get().to_be_bytes(), &history);
        self.0.insert(node, history);
    }

    pub fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        out.extend(
            self.0
                .iter()
                .map(|(node, history)| row::row(RowKind::StoreHistory, &node.get().to_be_bytes(), history)),
        );
    }

    pub fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        self.0.insert(NodeId(row.id_u32()?), row.value()?);
        Ok(())
    }
}

impl Controller {
    /// The log index of the command that registered the node's current store, or 0 for a founder's first store. Of two stores of
    /// one node, the one with the higher epoch is valid.
    pub fn store_epoch(&self, node: NodeId) -> LogIndex {
        self.stores.0.get(&node).map_or(LogIndex(0), |history| history.epoch)
    }

    pub(super) fn replace_store(
        &mut self,
        at: LogIndex,
        (node, store): (NodeId, StoreId),
        (last_batch, replaced_batch): (Option<u64>, u64),
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        let current = self.nodes.check_usable(node)?.store;
        // A retry.
        if current == Some(store) {
            return Ok(self.registered(node));
        }
        let mut history = self.stores.0.get(&node).cloned().unwrap_or_default();
        let needed = self.stores_with_lost_replicas(node);
        history.former.retain(|former, _| needed.contains(former));
        if let Some(last_batch) = last_batch {
            let is_current = |synced: &u64| last_batch >= *synced || planted(Mutant::OldCopyRestored);
            if !history.former.get(&store).is_some_and(is_current) {
                return Ok(Outcome::StoreOutdated);
            }
        }
        self.nodes.replace_store(node, store, changes)?;
        // A node can have voted before its first registration was committed. That store cannot return.
        let old = current.unwrap_or(StoreId::from_number(0));
        for (shard, nodes) in self.shards_on(node) {
            let returning = last_batch.map(|_| store);
            self.replica_sets
                .update(at, (shard, &nodes), changes, |set| set.replace_store(node, old, returning));
        }
        history.former.insert(old, replaced_batch);
        history.epoch = at;
        self.stores.put(node, history, changes);
        Ok(self.registered(node))
    }

    pub(super) fn registered(&self, node: NodeId) -> Outcome {
        let member = self.replica_sets().get(&ShardId::CONTROLLER).and_then(|set| set.member_on(node));
        let controller = member.map_or(Generation::FIRST, |member| member.id.generation);
        Outcome::StoreRegistered { epoch: self.store_epoch(node), controller }
    }

    fn stores_with_lost_replicas(&self, node: NodeId) -> BTreeSet<StoreId> {
        let members = self.replica_sets().values().flat_map(|set| &set.members);
        let stores = members.filter_map(|member| match member.state {
            MemberState::Lost(store) if member.id.node == node => Some(store),
            _ => None,
        });
        stores.collect()
    }

    /// The shards with a replica on `node`, each with its placement. Every node has a replica of the controller.
    pub(super) fn shards_on(&self, node: NodeId) -> Vec<(ShardId, Vec<NodeId>)> {
        let members = self.members();
        let placed =
            self.placements().map(|(shard, replicas)| (shard, replicas.iter().map(|r| r.node).collect()));
        let has_replica = |(shard, nodes): &(ShardId, Vec<NodeId>)| match self.replica_sets().get(shard) {
            Some(set) => set.members.iter().any(|member| member.id.node == node),
            None => nodes.contains(&node),
        };
        std::iter::once((ShardId::CONTROLLER, members)).chain(placed).filter(has_replica).collect()
    }
}
