//! Refuses partitions whose replicas do not fit a node's memory.

use super::placement::Candidate;
use super::{Admin, Error};
use crate::forward::RequestError;
use flotilla_types::{Action, Failure, NodeId, Reason};

/// The nodes that a move gives a new replica.
pub(super) fn gained(from: &[NodeId], to: &[NodeId]) -> Vec<NodeId> {
    to.iter().copied().filter(|node| !from.contains(node)).collect()
}

impl Admin {
    /// `placement` has the nodes that get a new replica, for each partition. A node that has not reported its limit is assumed to have this one's.
    pub(super) fn check_capacity(
        &self,
        candidates: &[Candidate],
        placement: &[Vec<NodeId>],
    ) -> Result<(), Error> {
        let limits = self.replica_limits.lock();
        for Candidate { node, replicas, .. } in candidates {
            let limit = limits.get(node).copied().unwrap_or(self.config.replicas_max);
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
