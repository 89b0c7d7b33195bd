//! The replica sets of all shards that have moved. Other shards have no row: their replicas are of the first generation.

use super::replica_set::{MembershipReport, ReplicaSet};
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{LogIndex, NodeId, ShardId, WriteSet};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ReplicaSets(BTreeMap<ShardId, ReplicaSet>);

impl ReplicaSets {
    pub fn all(&self) -> &BTreeMap<ShardId, ReplicaSet> {
        &self.0
    }

    pub fn is_moving(&self, shard: ShardId) -> bool {
        self.0.get(&shard).is_some_and(|set| set.is_moving)
    }

    /// Changes a shard's set, and writes its row if it differs. `nodes` are the replicas of a shard that has no row.
    pub fn update(
        &mut self,
        at: LogIndex,
        (shard, nodes): (ShardId, &[NodeId]),
        changes: &mut WriteSet,
        change: impl FnOnce(&mut ReplicaSet),
    ) {
        let before = self.0.get(&shard).cloned().unwrap_or_else(|| ReplicaSet::new(nodes.to_vec()));
        let mut set = before.clone();
        change(&mut set);
        if set != before {
            set.version = at;
            row::put(changes, RowKind::ReplicaSet, &shard.get().to_be_bytes(), &set);
            self.0.insert(shard, set);
        }
    }

    /// Applies the reports that refer to the current version of their set.
    pub fn record(&mut self, at: LogIndex, reports: &[MembershipReport], changes: &mut WriteSet) {
        for MembershipReport { shard, version, voters, learners } in reports {
            if self.0.get(shard).is_some_and(|set| set.version == *version) {
                self.update(at, (*shard, &[]), changes, |set| set.record(voters, learners));
            }
        }
    }

    pub fn delete(&mut self, shards: &[ShardId], changes: &mut WriteSet) {
        for shard in shards {
            if self.0.remove(shard).is_some() {
                row::delete(changes, RowKind::ReplicaSet, &shard.get().to_be_bytes());
            }
        }
    }

    pub fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        out.extend(
            self.0.iter().map(|(shard, set)| row::row(RowKind::ReplicaSet, &shard.get().to_be_bytes(), set)),
        );
    }

    pub fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        self.0.insert(ShardId(row.id_u32()?), row.value()?);
        Ok(())
    }
}
