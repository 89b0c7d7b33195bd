//! The places of the coordinators' replicas. The number of coordinators is chosen once.

use super::nodes::Nodes;
use super::outcome::{Outcome, Refusal};
use super::placement::{Replica, check, places};
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{LogIndex, NodeId, ShardId, WriteSet};

/// A coordinator and the places of its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacedCoordinator {
    pub shard: ShardId,
    /// The first is the preferred leader.
    pub replicas: Vec<Replica>,
}

/// All coordinators, by number.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Coordinators(Vec<PlacedCoordinator>);

impl Coordinators {
    pub fn all(&self) -> &[PlacedCoordinator] {
        &self.0
    }

    pub fn of(&self, shard: ShardId) -> Option<&PlacedCoordinator> {
        self.0.iter().find(|placed| placed.shard == shard)
    }

    /// Places the coordinators, unless they are placed already.
    pub fn place(
        &mut self,
        at: LogIndex,
        placement: &[Vec<NodeId>],
        nodes: &Nodes,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        if self.0.is_empty() {
            let most = ShardId::FIRST_PARTITION.get() as usize - 1;
            if placement.is_empty() || placement.len() > most {
                return Err(Refusal::Invalid {
                    field: "placement",
                    value: placement.len().to_string(),
                    expected: "expected 1 to 1023 coordinators",
                });
            }
            placement.iter().try_for_each(|replicas| check(nodes, replicas))?;
            for (number, replicas) in (0u32..).zip(placement) {
                let Some(shard) = ShardId::coordinator(number) else { break };
                let placed = PlacedCoordinator { shard, replicas: places(&[], replicas, at) };
                row::put(changes, RowKind::PlacedCoordinator, &shard.get().to_be_bytes(), &placed.replicas);
                self.0.push(placed);
            }
        }
        Ok(Outcome::CoordinatorsPlaced { shards: self.0.iter().map(|placed| placed.shard).collect() })
    }

    /// Changes the nodes of one coordinator. The caller has checked them.
    pub fn place_replicas(&mut self, at: LogIndex, shard: ShardId, nodes: &[NodeId], changes: &mut WriteSet) {
        if let Some(placed) = self.0.iter_mut().find(|placed| placed.shard == shard) {
            placed.replicas = places(&placed.replicas, nodes, at);
            row::put(changes, RowKind::PlacedCoordinator, &shard.get().to_be_bytes(), &placed.replicas);
        }
    }

    pub fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        out.extend(self.0.iter().map(|placed| {
            row::row(RowKind::PlacedCoordinator, &placed.shard.get().to_be_bytes(), &placed.replicas)
        }));
    }

    pub fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        let shard = ShardId(row.id_u32()?);
        self.0.push(PlacedCoordinator { shard, replicas: row.value()? });
        Ok(())
    }
}
