//! Tracks where each address comes from and which node it reaches, so that errors name the setting to correct.

use crate::error::Error;
use flotilla_types::{NodeId, Reason};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};

/// The target of the `tracing` warning about a misconfigured advertised address. A client emits it at most once, when
/// it connects.
pub const ADDRESS_WARNINGS: &str = "flotilla_client::addresses";

/// The metadata key of the node that advertises the address in an error.
pub(crate) const ADVERTISED_BY: &str = "advertised_by";
const SETTING: &str = "advertise.client or initial_nodes.client";

#[derive(Debug)]
pub(crate) struct Addresses {
    seeds: Vec<String>,
    advertised: Mutex<BTreeMap<NodeId, String>>,
    /// The node of the last successful handshake at each address.
    reached: Mutex<HashMap<String, NodeId>>,
}

impl Addresses {
    pub(crate) fn new(seeds: Vec<String>) -> Self {
        Self { seeds, advertised: Mutex::default(), reached: Mutex::default() }
    }

    pub(crate) fn seeds(&self) -> &[String] {
        &self.seeds
    }

    pub(crate) fn set_advertised(&self, nodes: &BTreeMap<NodeId, String>) {
        self.advertised.lock().clone_from(nodes);
    }

    pub(crate) fn set_reached(&self, address: &str, node: NodeId) {
        self.reached.lock().insert(address.to_owned(), node);
    }

    pub(crate) fn remove(&self, address: &str) {
        self.reached.lock().remove(address);
    }

    pub(crate) fn was_reached(&self, address: &str) -> bool {
        self.reached.lock().contains_key(address)
    }

    /// Whether the node that advertises `address` has responded, but only at another address.
    pub(crate) fn responds_elsewhere(&self, address: &str) -> bool {
        let nodes = self.advertisers(address);
        !self.was_reached(address) && self.reached.lock().values().any(|node| nodes.contains(node))
    }

    /// Adds the origin of `address` to the error of a failed connection.
    pub(crate) fn explain_failure(&self, address: &str, error: Error) -> Error {
        let error = error.with("address", address);
        match self.advertisers(address).first() {
            Some(node) if !self.seeds.iter().any(|seed| seed == address) => error
                .note(format!("node {node} advertises this address in {SETTING}"))
                .with(ADVERTISED_BY, node),
            _ => error,
        }
    }

    /// Adds the cause to a redirect that cannot be followed, because the leader's address leads to another node.
    pub(crate) fn explain_redirect(&self, error: Error) -> Error {
        let is_new =
            error.reason() == Some(Reason::NotLeader) && !error.metadata().contains_key(ADVERTISED_BY);
        let Some(leader) = error.leader().filter(|_| is_new).cloned() else { return error };
        match self.misdirection(&leader.endpoint) {
            Some(why) => error.note(why).with("address", leader.endpoint).with(ADVERTISED_BY, leader.node),
            None => error,
        }
    }

    /// Why `address` does not identify the node that advertises it.
    pub(crate) fn misdirection(&self, address: &str) -> Option<String> {
        let problem = match self.advertisers(address).as_slice() {
            [] => return None,
            [node] => {
                let other = self.reached.lock().get(address).copied().filter(|other| other != node)?;
                format!("node {node} advertises {address}, but that address reaches node {other}")
            }
            [first, second, ..] => format!("nodes {first} and {second} both advertise {address}"),
        };
        Some(format!("{problem}: each node needs its own address in {SETTING}"))
    }

    fn advertisers(&self, address: &str) -> Vec<NodeId> {
        self.advertised.lock().iter().filter(|(_, known)| *known == address).map(|(node, _)| *node).collect()
    }
}
