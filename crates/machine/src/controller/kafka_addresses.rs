//! The advertised address of each node's Kafka listener.

use super::Controller;
use super::nodes::check_text;
use super::outcome::{Outcome, Refusal};
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{NodeId, WriteSet};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct KafkaAddresses(BTreeMap<NodeId, String>);

impl KafkaAddresses {
    fn insert(&mut self, node: NodeId, address: &str, changes: &mut WriteSet) {
        let address = address.to_owned();
        if self.0.get(&node) != Some(&address) {
            row::put(changes, RowKind::KafkaAddress, &node.get().to_be_bytes(), &address);
            self.0.insert(node, address);
        }
    }

    /// Writes nothing if the node has no address, so its removal has the same hash in builds without these rows.
    pub fn remove(&mut self, node: NodeId, changes: &mut WriteSet) {
        if self.0.remove(&node).is_some() {
            row::delete(changes, RowKind::KafkaAddress, &node.get().to_be_bytes());
        }
    }

    pub fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        for (node, address) in &self.0 {
            out.push(row::row(RowKind::KafkaAddress, &node.get().to_be_bytes(), address));
        }
    }

    pub fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        self.0.insert(NodeId(row.id_u32()?), row.value()?);
        Ok(())
    }
}

impl Controller {
    /// The `host:port` of each member that has a Kafka listener.
    pub fn kafka_addresses(&self) -> &BTreeMap<NodeId, String> {
        &self.kafka_addresses.0
    }

    pub(super) fn set_kafka_address(
        &mut self,
        node: NodeId,
        address: Option<&str>,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        self.nodes.check_usable(node)?;
        match address {
            Some(address) => {
                check_text("kafka.advertise", address)?;
                self.kafka_addresses.insert(node, address, changes);
            }
            None => self.kafka_addresses.remove(node, changes),
        }
        Ok(Outcome::NodeKnown { node })
    }
}
