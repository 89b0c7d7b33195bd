//! Waits until this node, or every node, has applied the controller's log up to a position.

use super::{ControllerLeader, Error, read_state};
use crate::core::Core;
use crate::forward::{Component, RequestError, Retry, Wire, declare_request};
use crate::routes::Routes;
use flotilla_machine::controller::Controller;
use flotilla_types::{LogIndex, NodeId, ShardId};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The timeout of each step of [`Core::freshen`].
const FRESHEN_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a change waits for each node to apply it.
const SPREAD_TIMEOUT: Duration = Duration::from_secs(2);
const CATCH_UP_BACKOFF: Duration = Duration::from_millis(100);

/// The position in the controller's log that a response reflects.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Version {
    pub version: LogIndex,
}

/// Returns what the controller's leader has applied, confirmed by a majority.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct GetVersion;

declare_request! {
    type GetVersion;
    wire: Wire::new("Version", "Version"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::Safe,
    handle: |_, core: &Core| -> Version { core.version_here().await }
}

declare_request! {
    /// Returns once the node has applied the controller's log up to `version`.
    struct AwaitVersion { version: LogIndex }
    wire: Wire::new("Reach", "Done"),
    handle: |request, core: &Core| -> Version { core.reach(request.version).await }
}

impl Core {
    /// Waits until this node has applied every change that the controller had applied before the call. After a restart or
    /// during a network partition, its own state may be outdated without any sign of it.
    pub(crate) async fn freshen(&self) -> Result<(), Error> {
        self.serving().map_err(Error::quarantined)?;
        let version = match tokio::time::timeout(FRESHEN_TIMEOUT, self.call(GetVersion)).await {
            Ok(response) => response?.version,
            Err(_) => {
                let timeout = flotilla_types::duration::format(FRESHEN_TIMEOUT);
                return Err(Error::ControllerAway(format!("no response within {timeout}")));
            }
        };
        if self.await_version(version, FRESHEN_TIMEOUT).await {
            self.has_caught_up.store(true, Ordering::Relaxed);
            return Ok(());
        }
        let here = self.routes().version;
        Err(Error::ControllerAway(format!(
            "this node has applied the controller's log up to {here} of {version}: try another node"
        )))
    }

    /// Queries the controller after a caller was denied because of a token or ACL that this node may not have applied yet.
    pub(crate) async fn run_controller_catch_up(self: Arc<Self>) {
        self.must_catch_up.notified().await;
        while self.freshen().await.is_err() {
            tokio::time::sleep(CATCH_UP_BACKOFF).await;
        }
    }

    /// Whether this node has applied `version` in time.
    pub(crate) async fn await_version(&self, version: LogIndex, wait: Duration) -> bool {
        self.await_routes(wait, |routes| routes.version >= version).await
    }

    /// Whether the routes meet the condition in time. The routes of a stopped broker no longer change, so the wait ends
    /// with the broker, and the caller responds before its connection is closed.
    pub(crate) async fn await_routes(&self, wait: Duration, is_met: impl Fn(&Routes) -> bool) -> bool {
        let mut routes = self.watch_routes();
        tokio::select! {
            biased;
            met = routes.wait_for(|routes| is_met(routes)) => met.is_ok(),
            () = self.background.stopped() => false,
            () = tokio::time::sleep(wait) => false,
        }
    }

    /// Waits until the nodes have applied the controller's log up to `version`. Returns those that did not confirm it.
    pub(crate) async fn spread(&self, version: LogIndex) -> Vec<NodeId> {
        let (_, missing) = self.gather_all(self, SPREAD_TIMEOUT, AwaitVersion { version }).await.partial();
        missing.into_keys().collect()
    }

    pub(crate) async fn version_here(&self) -> Result<Version, Error> {
        let controller = self.controller()?;
        let confirmed = tokio::time::timeout(self.config.forward_timeout, controller.read_barrier()).await;
        match confirmed {
            Ok(Ok(_)) => {
                let version = read_state(&controller, Controller::version)?;
                Ok(Version { version })
            }
            Ok(Err(error)) => Err(self.propose_error(ShardId::CONTROLLER, error)),
            Err(_) => {
                Err(Error::ControllerAway("a majority of its replicas did not respond in time".to_owned()))
            }
        }
    }

    /// Waits until this node has applied the controller's log up to `version`.
    async fn reach(&self, version: LogIndex) -> Result<Version, Error> {
        if self.await_version(version, SPREAD_TIMEOUT).await {
            Ok(Version { version })
        } else {
            Err(Error::ControllerAway("this node has not caught up with the controller's log".to_owned()))
        }
    }
}
