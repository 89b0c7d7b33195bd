//! One node: its parts, in the order they start and, reversed, stop.

mod admission;
mod blocking;
mod context;
mod error;
mod peers;
mod ports;
mod records;
mod services;
mod start;
mod storage;
#[cfg(test)]
mod tests;
mod watch;

pub use error::StartError;
pub use ports::Addresses;
pub use storage::Startup;

use crate::config::Config;
use crate::http::Pages;
use crate::identity::Exclusion;
use crate::peer::PeerTransport;
use crate::shutdown::{Phase, Phases};
use blocking::blocking;
use flotilla_broker::Broker;
use flotilla_broker::store::Store;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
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
    /// The client listener and what watches the broker.
    tasks: JoinSet<()>,
    /// The http listener: answers until the end.
    probes: JoinSet<()>,
    /// Raft and its traffic. `None` only while stopping.
    peer_runtime: Option<tokio::runtime::Runtime>,
}

impl Node {
    /// Starts everything. Returns when the node serves what it can; it is ready when the cluster is.
    /// With an empty or copied directory it first waits for the other initial nodes.
    pub async fn start(config: Config, startup: impl Into<Startup>) -> Result<Self, StartError> {
        Box::pin(start::start(config, startup.into())).await
    }

    /// Waits until a peer that was unreachable at the start shows that this node has lost data.
    pub async fn excluded(&self) -> Exclusion {
        self.transport.registry().excluded().await
    }

    /// Leaves consensus at once, records why, and stops. Returns how to start the node again.
    pub async fn quarantine(self, exclusion: Exclusion) -> Startup {
        self.transport.stop();
        let (data_dir, store) = (self.data_dir.clone(), self.transport.registry().me().store);
        let why = blocking(move || exclusion.record(&data_dir, store)).await;
        self.stop().await;
        Startup::Quarantined(why)
    }

    /// Returns once clients may be sent here, or `limit` has passed: whether it is ready.
    pub async fn wait_ready(&self, limit: Duration) -> bool {
        tokio::time::timeout(limit, self.phases.reached(Phase::Serving)).await.is_ok()
    }

    /// How far it is.
    pub fn phases(&self) -> &Phases {
        &self.phases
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
