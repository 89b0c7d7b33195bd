//! Registers a new or returning store for a node that has lost its data. A peer sends the request on its behalf.

use super::MembershipManager;
use crate::core::Registration;
use crate::core::control::{ControllerLeader, Error, read_state};
use crate::forward::{Component, RequestError, Retry, Wire, declare_request};
use flotilla_machine::controller::{Command, Controller, Outcome};
use flotilla_types::{Failure, NodeId, Reason, StoreId};
use serde::{Deserialize, Serialize};

/// A request to make `store` the store of `node`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RegisterStore {
    /// The node that has lost its data.
    pub node: NodeId,
    /// The id of its new or returning store.
    pub store: StoreId,
    /// The last batch in a store that the node had before. `None` for an empty store.
    pub last_batch: Option<u64>,
    /// The highest batch that any peer has recorded as synced by the store that is being replaced.
    pub replaced_batch: u64,
}

declare_request! {
    type RegisterStore;
    wire: Wire::new("RegisterStore", "Registration"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, manager: &MembershipManager| -> Option<Registration> { manager.register_store_here(request).await }
}

impl MembershipManager {
    pub(crate) async fn register_store(&self, request: RegisterStore) -> Result<Option<Registration>, Error> {
        self.call(request).await
    }

    async fn register_store_here(&self, request: RegisterStore) -> Result<Option<Registration>, Error> {
        let RegisterStore { node, store, last_batch, replaced_batch } = request;
        let controller = self.core.confirmed_controller().await?;
        let current = read_state(&controller, |state| state.nodes().get(&node).and_then(|node| node.store))?;
        if current != Some(store) && self.core.is_connected(node) {
            let why =
                format!("node {node} is still running with another data directory: stop that process first");
            return Err(Error::remote(Failure::new(Reason::AlreadyExists, why)));
        }
        if last_batch.is_some() && read_state(&controller, |state| state.is_declared_lost(node))? {
            return Err(Error::Refused(format!(
                "a forced recovery has declared the data of node {node} lost, and this directory may hold the only copy of \
                 lost records: stop the node, move the directory away, and start the node again"
            )));
        }
        match self.core.command(Command::ReplaceStore { node, store, last_batch, replaced_batch }).await? {
            Outcome::StoreRegistered { epoch, controller: controller_generation } => {
                if current != Some(store) {
                    tracing::warn!(%node, %store, %epoch, "registered another store for a node; its replicas are rebuilt");
                }
                Ok(Some(Registration {
                    epoch,
                    controller_generation,
                    level: read_state(&controller, Controller::level)?,
                }))
            }
            Outcome::StoreOutdated => Ok(None),
            _ => Err(Error::unexpected("registering a store")),
        }
    }
}
