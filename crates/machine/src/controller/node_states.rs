//! The state that an operator has requested for each node. A member without a row is active.

use crate::encoding::{Variants, fields};
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{LogIndex, NodeId, WriteSet};
use std::collections::BTreeMap;

/// A node's relation to the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Variants)]
pub enum NodeState {
    /// It may receive replicas.
    #[default]
    #[kind(0)]
    Active,
    /// Its replicas move to other nodes, and it remains a member.
    #[kind(1)]
    Draining,
    /// It is removed once its replicas have moved.
    #[kind(2)]
    Removing,
    /// It is no longer a member.
    #[kind(3)]
    Removed,
    /// It is not a member, and an operator has allowed it to join.
    #[kind(4)]
    Approved,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct NodeRecord {
    pub state: NodeState,
    /// The log index of the last removal. It outlasts a later join, so that the earlier store stays rejected.
    pub removed_at: Option<LogIndex>,
}

fields!(NodeRecord { state, removed_at });

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct NodeStates(BTreeMap<NodeId, NodeRecord>);

impl NodeStates {
    pub fn all(&self) -> &BTreeMap<NodeId, NodeRecord> {
        &self.0
    }

    /// Changes a node's record, and writes its row if it differs.
    pub fn update(&mut self, node: NodeId, changes: &mut WriteSet, change: impl FnOnce(&mut NodeRecord)) {
        let before = self.0.get(&node).copied().unwrap_or_default();
        let mut record = before;
        change(&mut record);
        if record != before {
            row::put(changes, RowKind::NodeState, &node.get().to_be_bytes(), &record);
            self.0.insert(node, record);
        }
    }

    pub fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        out.extend(
            self.0
                .iter()
                .map(|(node, record)| row::row(RowKind::NodeState, &node.get().to_be_bytes(), record)),
        );
    }

    pub fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        self.0.insert(NodeId(row.id_u32()?), row.value()?);
        Ok(())
    }
}
