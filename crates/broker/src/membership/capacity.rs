//! Refuses partitions whose replicas do not fit a node's memory.

use super::MembershipManager;
use super::placement::Candidate;
use crate::core::control::Error;
use crate::forward::RequestError;
use flotilla_machine::controller::{Controller, NodeState};
use flotilla_types::{Action, Failure, NodeId, Reason};
use std::collections::BTreeMap;

/// The nodes that a move gives a new replica.
pub(crate) fn gained(from: &[NodeId], to: &[NodeId]) -> Vec<NodeId> {
    to.iter().copied().filter(|node| !from.contains(node)).collect()
}

impl MembershipManager {
    /// Where new replicas can go: the active nodes.
    pub(crate) fn candidates(&self, state: &Controller) -> Vec<Candidate> {
        let mut loads: BTreeMap<NodeId, (u32, u32)> = BTreeMap::new();
        for topic in state.topics().values() {
            for placed in &topic.partitions {
                for (place, node) in placed.nodes().enumerate() {
                    let load = loads.entry(node).or_default();
                    load.0 += 1;
                    load.1 += u32::from(place == 0);
                }
            }
        }
        let usable = state.nodes().iter().filter(|(id, _)| state.node_state(**id) == Some(NodeState::Active));
        let candidate = |(id, node): (&NodeId, &flotilla_machine::controller::Node)| {
            let (replicas, leaders) = loads.get(id).copied().unwrap_or_default();
            Candidate {
                node: *id,
                rack: node.rack.clone().unwrap_or_default(),
                replicas,
                leaders,
                is_online: self.core.is_online(*id),
            }
        };
        usable.map(candidate).collect()
    }

    /// `placement` has the nodes that get a new replica, for each partition. A node that has not reported its limit is
    /// assumed to have this node's.
    pub(crate) fn check_capacity(
        &self,
        candidates: &[Candidate],
        placement: &[Vec<NodeId>],
    ) -> Result<(), Error> {
        let limits = self.core.replica_limits.lock();
        for Candidate { node, replicas, .. } in candidates {
            let limit = limits.get(node).copied().unwrap_or(self.core.config.replicas_max);
            let added = placement.iter().filter(|nodes| nodes.contains(node)).count() as u32;
            if limit > 0 && added > 0 && replicas + added > limit {
                let message = format!(
                    "node {node} has {replicas} replicas, and {added} more would exceed its limit of {limit}, which follows \
                     from its memory; use fewer partitions, add nodes or memory, or set broker.replicas_max"
                );
                return Err(Error::remote(Failure::new(Reason::QuotaExceeded, message).action(Action::Fail)));
            }
        }
        Ok(())
    }
}
