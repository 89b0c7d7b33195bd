//! Selects the release whose [rules](flotilla_types::behavior) the cluster follows.

use super::MembershipManager;
use crate::core::control::{ControllerLeader, Error, Version, read_state};
use crate::forward::{Component, Retry, Wire, declare_request};
use flotilla_types::behavior::Release;

declare_request! {
    struct SetBehavior { release: Release }
    wire: Wire::new("SetBehavior", "Done"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, manager: &MembershipManager| -> Version {
        let _decision = manager.upgrade.decision.lock().await;
        manager.core.version_here().await?;
        manager.store_behavior(request.release).await?;
        Ok(manager.core.done())
    }
}

impl MembershipManager {
    /// Returns when all reachable nodes follow the release. Requires feature level 17.
    pub async fn set_behavior(&self, release: Release) -> Result<(), Error> {
        let version = self.call(SetBehavior { release }).await?.version;
        self.core.spread(version).await;
        Ok(())
    }

    /// The caller leads the controller, and holds the lock of decisions.
    pub(super) async fn store_behavior(&self, release: Release) -> Result<(), Error> {
        let command = read_state(&*self.core.controller()?, |state| state.select_behavior(release))?;
        self.core.command(command).await.map(drop)
    }
}
