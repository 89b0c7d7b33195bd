//! Why each shard is moving and where it came from, and which shards are pinned. Moves work without these records; they
//! serve operators and the planner.

use crate::encoding::{Variants, fields};
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{NodeId, ShardId, TimestampMs, WriteSet};
use std::collections::BTreeMap;

/// Why a shard moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Variants)]
pub enum MoveReason {
    /// An operator chose the nodes.
    #[kind(0)]
    Manual,
    /// A node is draining or being removed.
    #[kind(1)]
    Drain,
    /// The number of replicas changes.
    #[kind(2)]
    ReplicationFactor,
    /// An earlier move is reverted.
    #[kind(3)]
    Cancel,
    /// A node has been unreachable for too long.
    #[kind(4)]
    NodeDown,
    /// The replicas can be spread over more racks.
    #[kind(5)]
    Racks,
    /// A node's disk is too full.
    #[kind(6)]
    DiskUsage,
    /// The nodes have uneven numbers of replicas or bytes.
    #[kind(7)]
    Balance,
}

impl MoveReason {
    /// In the order of their stored values.
    pub const ALL: [Self; 8] = [
        Self::Manual,
        Self::Drain,
        Self::ReplicationFactor,
        Self::Cancel,
        Self::NodeDown,
        Self::Racks,
        Self::DiskUsage,
        Self::Balance,
    ];

    /// The name in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Manual => "manual",
            Self::Drain => "drain",
            Self::ReplicationFactor => "replication_factor",
            Self::Cancel => "cancel",
            Self::NodeDown => "node_down",
            Self::Racks => "racks",
            Self::DiskUsage => "disk_usage",
            Self::Balance => "balance",
        }
    }
}

/// A request to move one partition or coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    pub shard: ShardId,
    /// The placement when the move was planned. The command is refused if it has changed since.
    pub from: Vec<NodeId>,
    /// The first is the preferred leader.
    pub to: Vec<NodeId>,
    pub reason: MoveReason,
}

fields!(PlannedMove { shard, from, to, reason });

/// A running move. Its target is the shard's placement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The placement before the shard started to move. A change of the target keeps it.
    pub origin: Vec<NodeId>,
    pub reason: MoveReason,
    pub started_at: TimestampMs,
}

fields!(Move { origin, reason, started_at });

#[derive(Clone, Debug, Default, PartialEq)]
struct Record {
    running: Option<Move>,
    is_pinned: bool,
}

fields!(Record { running, is_pinned });

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct MoveRecords(BTreeMap<ShardId, Record>);

impl MoveRecords {
    pub fn running(&self, shard: ShardId) -> Option<&Move> {
        self.0.get(&shard)?.running.as_ref()
    }

    pub fn is_pinned(&self, shard: ShardId) -> bool {
        self.0.get(&shard).is_some_and(|record| record.is_pinned)
    }

    /// Records a move that has changed the shard's target replicas.
    pub fn start(&mut self, planned: &PlannedMove, now: TimestampMs, changes: &mut WriteSet) {
        self.update(planned.shard, changes, |record| {
            let origin = record.running.take().map_or_else(|| planned.from.clone(), |earlier| earlier.origin);
            record.running = Some(Move { origin, reason: planned.reason, started_at: now });
        });
    }

    pub fn finish(&mut self, shard: ShardId, changes: &mut WriteSet) {
        self.update(shard, changes, |record| record.running = None);
    }

    pub fn pin(&mut self, shard: ShardId, changes: &mut WriteSet) {
        self.update(shard, changes, |record| record.is_pinned = true);
    }

    pub fn unpin(&mut self, shard: ShardId, changes: &mut WriteSet) {
        self.update(shard, changes, |record| record.is_pinned = false);
    }

    pub fn delete(&mut self, shards: &[ShardId], changes: &mut WriteSet) {
        for shard in shards {
            self.update(*shard, changes, |record| *record = Record::default());
        }
    }

    /// A record without content has no row.
    fn update(&mut self, shard: ShardId, changes: &mut WriteSet, change: impl FnOnce(&mut Record)) {
        let before = self.0.get(&shard).cloned().unwrap_or_default();
        let mut record = before.clone();
        change(&mut record);
        if record == before {
            return;
        }
        if record == Record::default() {
            row::delete(changes, RowKind::ShardMove, &shard.get().to_be_bytes());
            self.0.remove(&shard);
        } else {
            row::put(changes, RowKind::ShardMove, &shard.get().to_be_bytes(), &record);
            self.0.insert(shard, record);
        }
    }

    pub fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        out.extend(
            self.0
                .iter()
                .map(|(shard, record)| row::row(RowKind::ShardMove, &shard.get().to_be_bytes(), record)),
        );
    }

    pub fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        self.0.insert(ShardId(row.id_u32()?), row.value()?);
        Ok(())
    }
}
