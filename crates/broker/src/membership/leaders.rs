//! Requests that transfer a shard's leadership and set its preferred leader.

use super::MembershipManager;
use crate::core::control::{ControllerLeader, Error, Version, read_state};
use crate::forward::{RequestError, Retry, Wire, declare_request};
use flotilla_machine::controller::Command;
use flotilla_types::{NodeId, ShardId};

declare_request! {
    struct TransferLeadership { shard: ShardId, to: Option<NodeId> }
    wire: Wire::new("Transfer", "Done"),
    handle: |request, manager: &MembershipManager| -> Version { manager.transfer_here(request.shard, request.to).await }
}

declare_request! {
    /// Makes a replica its partition's preferred leader.
    struct PreferLeader { shard: ShardId, leader: NodeId }
    wire: Wire::new("Prefer", "Done"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, manager: &MembershipManager| -> Version { manager.prefer_here(request.shard, request.leader).await }
}

impl MembershipManager {
    /// Hands over the leadership of a shard that this node leads.
    async fn transfer_here(&self, id: ShardId, to: Option<NodeId>) -> Result<Version, Error> {
        let shard = self.core.confirmed_shard(id).await;
        let shard = shard.ok_or_else(|| Error::shard_unavailable(id, "leadership moved"))?;
        let own = self.core.info.id;
        if to == Some(own) {
            return Ok(self.core.done());
        }
        let replicas = shard.replicas();
        let fit = replicas.iter().filter(|r| r.voter && r.node != own && self.core.is_online(r.node));
        let best = match to {
            None => self.core.successor(&shard, |node| self.core.is_online(node)),
            Some(node) => fit.map(|r| r.node).find(|fit| *fit == node),
        };
        let Some(best) = best else {
            let is_voter = |node: &NodeId| replicas.iter().any(|r| r.voter && r.node == *node);
            let fault = to.filter(is_voter).and_then(|node| self.core.fault(node));
            let cause = fault.map(|fault| format!(": it {fault}")).unwrap_or_default();
            return Err(Error::NotTransferable {
                node: to.unwrap_or(own).get(),
                why: format!("it is not a reachable voter of the partition{cause}"),
            });
        };
        let moved =
            tokio::time::timeout(self.core.config.forward_timeout, shard.transfer_leadership(best)).await;
        match moved {
            Ok(Ok(())) => Ok(self.core.done()),
            Ok(Err(flotilla_raft::Error::Lagging { node, entries, .. })) => {
                Err(Error::Lagging { node: node.get(), entries })
            }
            Ok(Err(error)) => Err(Error::NotTransferable { node: best.get(), why: error.to_string() }),
            Err(_) => Err(Error::outcome_unknown("the leadership transfer timed out and may still complete")),
        }
    }

    async fn prefer_here(&self, shard: ShardId, leader: NodeId) -> Result<Version, Error> {
        let controller = self.core.confirmed_controller().await?;
        let placed: Option<Vec<NodeId>> = read_state(&controller, |state| {
            state.partition_of(shard).map(|(_, _, placed)| placed.nodes().collect())
        })?;
        let from = placed.filter(|nodes| nodes.contains(&leader)).ok_or_else(|| Error::NotFound {
            what: "replica",
            name: format!("of shard {shard} on node {leader}"),
        })?;
        let others = from.iter().copied().filter(|node| *node != leader);
        let replicas = std::iter::once(leader).chain(others).collect();
        self.core.command(Command::PlaceReplicas { shard, from: Some(from), replicas }).await?;
        Ok(self.core.done())
    }
}
