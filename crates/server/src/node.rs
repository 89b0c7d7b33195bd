//! One node: its parts, in the order they start and, reversed, stop.

mod admission;
mod records;
mod start;
#[cfg(test)]
mod tests;
mod watch;

use crate::config::{Config, InitialNode};
use crate::http::Pages;
use crate::identity::Exclusion;
use crate::peer::PeerTransport;
use crate::shutdown::{Phase, Phases};
use flotilla_broker::Broker;
use flotilla_broker::store::{OpenMode, Store};
use flotilla_types::NodeId;
use std::net::SocketAddr;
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

/// What a node does with its data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Startup {
    /// Opens its store, and refuses an empty directory.
    Existing,
    /// In an empty directory, creates a store once all initial nodes have confirmed that this is safe.
    InitAll,
    /// The same, but a majority is enough when the other nodes have been unreachable for 30 s.
    InitMajority,
    /// Leaves the directory alone, for this reason.
    Quarantined(String),
}

impl From<OpenMode> for Startup {
    fn from(mode: OpenMode) -> Self {
        match mode {
            OpenMode::Existing => Self::Existing,
            OpenMode::Init => Self::InitAll,
        }
    }
}

/// Where a node listens: as bound, so with real ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// gRPC for clients.
    pub client: SocketAddr,
    /// gRPC for nodes.
    pub peer: SocketAddr,
    /// Health and metrics.
    pub http: SocketAddr,
}

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// An address is taken or not ours.
    #[error("cannot listen on {address} ({key}): {error}")]
    Listen {
        /// The setting.
        key: &'static str,
        /// Its value.
        address: String,
        /// The system's reason.
        error: std::io::Error,
    },
    /// A new node would do what anybody on another machine wants.
    #[error(
        "{why}. Refusing to initialize a node that other hosts can reach: configure [tls] and auth.mode \
         = \"required\", or set listen.insecure = true to give all of them full access"
    )]
    Exposed {
        /// How, and what changes it.
        why: &'static str,
    },
    /// The node cannot speak TLS with these files.
    #[error("{}: {error}", .error.part.setting())]
    Tls {
        /// Which file, and what is wrong with it.
        #[from]
        error: flotilla_tls::Unusable,
    },
    /// The data directory cannot be used.
    #[error("{0}")]
    Store(#[from] flotilla_broker::store::OpenError),
    /// Raft did not start.
    #[error("{0}")]
    Raft(#[from] flotilla_raft::Error),
    /// A thread pool could not be made, and the like.
    #[error("cannot start: {0}")]
    System(String),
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

/// Blocking work of the node itself; the broker has its own pool.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    #[expect(clippy::disallowed_methods, reason = "at most one such call runs per task")]
    let done = tokio::task::spawn_blocking(work).await;
    match done {
        Ok(value) => value,
        // The panic has ended the process already, or the test that made it.
        Err(error) => std::panic::resume_unwind(error.into_panic()),
    }
}

/// This node's entry of the list; made from where it listens, if it is not in it.
fn own_entry(config: &Config, addresses: &Addresses) -> InitialNode {
    let listed = config.initial_nodes.iter().find(|node| node.node_id == config.node_id).cloned();
    listed.unwrap_or_else(|| InitialNode {
        node_id: config.node_id,
        peer: addresses.peer.to_string(),
        client: addresses.client.to_string(),
        rack: config.rack.clone(),
    })
}

/// A node as the broker names it.
fn spec(node: &InitialNode) -> flotilla_broker::NodeSpec {
    flotilla_broker::NodeSpec {
        id: NodeId(node.node_id.get()),
        peer: node.peer.clone(),
        client: node.client.clone(),
        rack: (!node.rack.is_empty()).then(|| node.rack.clone()),
    }
}
