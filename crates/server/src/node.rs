//! One node: its parts, in the order they start and, reversed, stop.

mod admission;
mod advertised;
mod blocking;
mod client_ports;
mod context;
mod error;
mod heal;
mod join;
mod migration;
mod peers;
mod ports;
mod quarantine;
mod records;
mod restart_check;
pub mod restore;
mod scrub;
mod services;
mod start;
mod startup;
mod storage;
#[cfg(test)]
mod tests;
mod watch;

pub use error::StartError;
pub use ports::Addresses;
pub use quarantine::Quarantine;
pub use restart_check::ReadConfig;
pub use startup::Startup;

use crate::config::Config;
use crate::http::Pages;
use crate::identity::Exclusion;
use crate::peer::PeerTransport;
use crate::shutdown::{Phase, Phases};
use blocking::blocking;
use flotilla_broker::Broker;
use flotilla_broker::store::Store;
use flotilla_tls::NodeTls;
use restart_check::RestartCheck;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinSet;

/// A node that runs.
#[derive(Debug)]
pub struct Node {
    /// Does what is asked.
    pub broker: Arc<Broker>,
    /// Where it listens.
    pub addresses: Addresses,
    /// Why it serves no data, if so.
    pub quarantined: Option<String>,
    data_dir: PathBuf,
    phases: Phases,
    pages: Pages,
    store: Option<Arc<dyn Store>>,
    transport: Arc<PeerTransport>,
    /// The TLS files of the node and of its listeners.
    tls: Vec<Arc<NodeTls>>,
    /// Notified when healing requires a restart.
    restart: Arc<Notify>,
    /// The client listener and what watches the broker.
    tasks: JoinSet<()>,
    /// The http listener: answers until the end.
    probes: JoinSet<()>,
    /// Raft and its traffic. `None` only while stopping.
    peer_runtime: Option<tokio::runtime::Runtime>,
}

/// Why a running node must start again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Restart {
    /// A peer has shown that this node has lost data or was removed.
    Excluded(Exclusion),
    /// A quarantined node has registered a store, or its data directory has changed.
    Healing,
}

impl Node {
    /// Starts everything. Returns when the node serves what it can; it is ready when the cluster is.
    /// With an empty or copied directory it first waits for the other nodes.
    pub async fn start(config: Config, startup: impl Into<Startup>) -> Result<Self, StartError> {
        Box::pin(start::start(config, startup.into())).await
    }

    /// From now on, reports whether the node could start with the settings that `read` returns.
    pub fn check_restarts(&mut self, running: Config, read: ReadConfig) {
        let check = RestartCheck { running, read, tls: self.tls.clone() };
        self.tasks.spawn(check.run(Arc::clone(&self.broker), self.phases.clone()));
    }

    /// Waits until the node must start again.
    pub async fn needs_restart(&self) -> Restart {
        tokio::select! {
            exclusion = self.transport.registry().excluded() => Restart::Excluded(exclusion),
            () = self.restart.notified() => Restart::Healing,
        }
    }

    /// Stops, and returns how to start the node again. An excluded node first leaves consensus and records why.
    pub async fn stop_for(self, restart: Restart) -> Startup {
        let Restart::Excluded(exclusion) = restart else {
            self.stop().await;
            return Startup::Existing;
        };
        self.transport.stop();
        let registry = self.transport.registry();
        let (data_dir, id, start_batch) =
            (self.data_dir.clone(), registry.me().store, registry.start_batch());
        let quarantine = blocking(move || Quarantine::record(&data_dir, &exclusion, id, start_batch)).await;
        let store = self.store.clone();
        self.stop().await;
        if let Some(store) = store {
            release(store).await;
        }
        Startup::Quarantined(quarantine)
    }

    /// Returns once clients may be sent here, or `limit` has passed: whether it is ready.
    pub async fn wait_ready(&self, limit: Duration) -> bool {
        tokio::time::timeout(limit, self.phases.reached(Phase::Serving)).await.is_ok()
    }

    /// How far it is.
    pub fn phases(&self) -> &Phases {
        &self.phases
    }

    /// Returns when the disk hangs, so that [`Node::stop`] cannot complete.
    pub fn disk_hangs(&self) -> impl Future<Output = ()> + use<> {
        crate::shutdown::disk_hangs(self.store.as_ref().map(Arc::downgrade))
    }

    /// Stops: not ready any more, answers in flight come, leadership goes to others, connections close, the
    /// store leaves an exact marker.
    pub async fn stop(mut self) {
        self.pages.set(crate::http::Readiness::Not("stopping".to_owned()));
        self.phases.reach(Phase::Draining);
        self.broker.shutdown().await;
        self.phases.reach(Phase::Closing);
        while self.tasks.join_next().await.is_some() {}
        self.transport.stop();
        if let Some(store) = self.store.take() {
            let closed = blocking(move || store.close()).await;
            if let Err(error) = closed {
                tracing::error!("the store was not closed: {error}");
            }
        }
        self.probes.shutdown().await;
        if let Some(runtime) = self.peer_runtime.take() {
            blocking(move || runtime.shutdown_timeout(PEER_RUNTIME_STOP)).await;
        }
    }
}

/// Waits for aborted tasks to drop the closed store, which unlocks the data directory for healing.
async fn release(store: Arc<dyn Store>) {
    let unused = async {
        while Arc::strong_count(&store) > 1 {
            tokio::time::sleep(RELEASE_INTERVAL).await;
        }
    };
    if tokio::time::timeout(RELEASE_TIMEOUT, unused).await.is_err() {
        tracing::warn!("the closed store is still in use; healing may require a restart of the process");
    }
    blocking(move || drop(store)).await;
}

const RELEASE_INTERVAL: Duration = Duration::from_millis(10);
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// Its tasks have been told to end; this is how long they may take to hear it.
const PEER_RUNTIME_STOP: Duration = Duration::from_secs(1);

impl Drop for Node {
    fn drop(&mut self) {
        // Tests delete the data directory next, which is fatal while the store is open.
        #[cfg(test)]
        if let (Some(store), Some(runtime)) = (self.store.clone(), self.peer_runtime.take()) {
            std::thread::spawn(move || drop(runtime)).join().ok();
            store.close().ok();
        }
        // A runtime must not be dropped within another.
        if let Some(runtime) = self.peer_runtime.take() {
            runtime.shutdown_background();
        }
    }
}
