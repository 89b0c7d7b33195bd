//! Adds a node with an empty store to the cluster. A member sends the request on its behalf.

use super::MembershipManager;
use crate::core::Registration;
use crate::core::control::{ControllerLeader, Error, read_state};
use crate::forward::{Component, RequestError, Retry, Wire, declare_request};
use flotilla_machine::controller::{Command, Controller, NodeSpec, NodeState, Outcome};
use flotilla_types::{Failure, Mutant, NodeId, Reason, StoreId, planted};
use serde::{Deserialize, Serialize};

/// A request to join the cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JoinNode {
    /// Without an id, the node is the member with the same peer address, or else gets an unused id.
    pub node: Option<NodeId>,
    /// The address for peers, `host:port`.
    pub peer: String,
    /// The address for clients, `host:port`.
    pub client: String,
    /// The node's failure domain.
    pub rack: Option<String>,
    /// The id of its empty store. Retries must use the same one.
    pub store: StoreId,
    /// Whether its data directory belonged to a removed node. Such a node needs approval.
    pub was_removed: bool,
}

/// The response to [`JoinNode`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Joined {
    /// The node is a member with the requested store.
    Registered(NodeId, Registration),
    /// The node is a member with another store, and must heal. Nothing was changed.
    Member(NodeId),
}

declare_request! {
    type JoinNode;
    wire: Wire::new("JoinNode", "Joined"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, manager: &MembershipManager| -> Joined { manager.join_here(request).await }
}

impl MembershipManager {
    pub(crate) async fn join_node(&self, request: JoinNode) -> Result<Joined, Error> {
        self.call(request).await
    }

    async fn join_here(&self, request: JoinNode) -> Result<Joined, Error> {
        let _decision = self.placement_decision.lock().await;
        let controller = self.core.confirmed_controller().await?;
        let (node, known) = read_state(&controller, |state| {
            let node = self.identify(state, &request)?;
            let known = state.nodes().get(&node).filter(|known| !known.retired);
            Ok::<_, Error>((node, known.map(|known| known.store)))
        })??;
        let JoinNode { peer, client, rack, store, .. } = request;
        if known.is_some_and(|known| known != Some(store)) {
            return Ok(Joined::Member(node));
        }
        let spec = NodeSpec { id: node, peer, client, rack };
        let Outcome::StoreRegistered { epoch, controller: controller_generation } =
            self.core.command(Command::JoinNode { node: spec, store }).await?
        else {
            return Err(Error::unexpected("joining"));
        };
        if known.is_none() {
            tracing::info!(%node, %store, %epoch, "node joined the cluster");
        }
        let level = read_state(&controller, Controller::level)?;
        Ok(Joined::Registered(node, Registration { epoch, controller_generation, level }))
    }

    /// The id of the requesting node, if it is a member or may become one.
    fn identify(&self, state: &Controller, request: &JoinNode) -> Result<NodeId, Error> {
        let members = || state.nodes().iter().filter(|(_, node)| !node.retired);
        let by_store = members().find(|(_, node)| node.store == Some(request.store));
        let by_address = members().find(|(_, node)| node.peer == request.peer);
        let states = state.node_states();
        let unused = || states.last_key_value().map_or(NodeId(1), |(last, _)| last.next());
        let node = request.node.or(by_store.or(by_address).map(|(id, _)| *id)).unwrap_or_else(unused);

        for (other, known) in members().filter(|(id, _)| **id != node) {
            let addresses = [(&known.peer, &request.peer), (&known.client, &request.client)];
            if let Some((address, _)) =
                addresses.into_iter().find(|(known, requested)| known.eq_ignore_ascii_case(requested))
            {
                let why = format!(
                    "address {address} belongs to node {other}: advertise another address, set node_id = {other} to \
                     replace that node, or run `flotilla node remove {other}` first"
                );
                return Err(Error::remote(Failure::new(Reason::AlreadyExists, why)));
            }
        }
        let is_member = members().any(|(id, _)| *id == node);
        // At the same address it is the member itself, which stopped before it had saved its registration.
        if is_member && request.was_removed && by_address.is_none() {
            return Err(Error::NotApproved(format!(
                "node {node} was removed from the cluster, and another node has joined with its id: stop this node"
            )));
        }
        if is_member || states.get(&node) == Some(&NodeState::Approved) {
            return Ok(node);
        }
        let approve = format!("run `flotilla node add {node}`");
        if request.was_removed && !planted(Mutant::RemovedNodeRejoins) {
            return Err(Error::NotApproved(format!(
                "node {node} was removed from the cluster: stop it, or {approve}"
            )));
        }
        match (self.core.config.join_listed_only, request.node) {
            (false, _) => Ok(node),
            (true, Some(_)) => Err(Error::NotApproved(format!("broker.join_listed_only is set: {approve}"))),
            (true, None) => Err(Error::NotApproved(format!(
                "broker.join_listed_only is set: set node_id = {node} and {approve}"
            ))),
        }
    }
}
