//! Frames between nodes over gRPC: [`flotilla_raft::Transport`] outwards, [`flotilla_raft::Inbound`] inwards.
//!
//! To each peer a node keeps streams for two lanes, each on a connection of its own, so that votes never
//! wait behind entries. A stream is one-way; answers to a frame come as frames on the peer's own streams.
//! Whatever waits for a peer leaves as one packet. The queue of a lane is bounded in bytes and forgotten
//! when the connection is lost: Raft sends again what still matters.

pub(crate) mod callers;
mod connection_log;
pub(crate) mod discovery;
pub(crate) mod failure;
mod frames;
mod lanes;
mod link;
mod packets;
pub(crate) mod parallelism;
mod queue;
mod register;
pub(crate) mod seeds;
mod service;
#[cfg(test)]
mod tests;

pub use service::{Answer, PeerService};

use crate::config::is_advertisable;
use crate::identity::{Members, PeerRegistry};
use crate::metrics::Metrics;
use bytes::Bytes;
use flotilla_broker::{Forward, ForwardError};
use flotilla_proto::peer::v1 as wire;
use flotilla_raft::{Frame, Inbound, Lane, PeerState, Transport, Unreachable};
use flotilla_tls::NodeTls;
use flotilla_types::trace::TraceContext;
use flotilla_types::{LevelRange, LogIndex, NodeId, Random};
use futures::future::BoxFuture;
use lanes::Lanes;
use link::{Arrived, Link};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use tokio::sync::Notify;

/// The metadata of a refused handshake that contains the index of the caller's removal.
const REMOVED_AT: &str = "flotilla-removed-at";

/// Bounds and waits of the links; see [`crate::config::Peer`].
pub type Settings = crate::config::Peer;

/// This node's links to all others. Tasks run on the runtime it was started on.
#[derive(Debug)]
pub struct PeerTransport {
    pub(crate) shared: Arc<Shared>,
    links: RwLock<BTreeMap<NodeId, Arc<Link>>>,
    /// Locked while the links follow a change of the members.
    is_stopped: Mutex<bool>,
    runtime: tokio::runtime::Handle,
    /// Notified by `flotilla node heal`. Set only on a quarantined node that can heal.
    heal_requests: OnceLock<Arc<Notify>>,
}

/// What all links share.
pub(crate) struct Shared {
    pub(crate) registry: PeerRegistry,
    pub(crate) settings: Settings,
    /// Peers are reached without TLS if there is none.
    pub(crate) tls: Option<Arc<NodeTls>>,
    pub(crate) metrics: Metrics,
    pub(crate) random: Arc<dyn Random>,
    /// Weak, because the receiver of frames also sends here.
    pub(crate) inbound: OnceLock<Weak<dyn Inbound>>,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared")
            .field("registry", &self.registry)
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}

impl Shared {
    /// The receiver of frames; `None` before the start and after the end.
    pub(crate) fn inbound(&self) -> Option<Arc<dyn Inbound>> {
        self.inbound.get()?.upgrade()
    }
}

impl PeerTransport {
    /// Knows its peers and has no connection yet. `runtime` will carry the links.
    pub fn new(
        registry: PeerRegistry,
        settings: Settings,
        tls: Option<Arc<NodeTls>>,
        metrics: Metrics,
        random: Arc<dyn Random>,
        runtime: tokio::runtime::Handle,
    ) -> Arc<Self> {
        let shared = Shared { registry, settings, tls, metrics, random, inbound: OnceLock::new() };
        Arc::new(Self {
            shared: Arc::new(shared),
            links: RwLock::default(),
            is_stopped: Mutex::new(false),
            runtime,
            heal_requests: OnceLock::new(),
        })
    }

    /// Connects the links; to be called once. `inbound` receives frames and states of peers; the caller keeps it.
    pub fn start(&self, inbound: &Arc<dyn Inbound>) {
        assert!(self.shared.inbound.set(Arc::downgrade(inbound)).is_ok(), "a transport is started once");
        for link in self.links.read().values() {
            link.start(&self.shared, &self.runtime);
        }
    }

    /// Adds a peer with its configured address, which is tried besides the learned one until the peer is removed.
    pub fn configure(&self, peer: NodeId, endpoint: &str) {
        self.link_to(peer, endpoint, Some(endpoint.to_owned()));
    }

    /// Where a peer is. A new address takes effect at the next connect; an unknown peer gets links.
    pub fn learn(&self, peer: NodeId, endpoint: &str) {
        self.link_to(peer, endpoint, None);
    }

    fn link_to(&self, peer: NodeId, endpoint: &str, configured: Option<String>) {
        if peer == self.shared.registry.me().node {
            return;
        }
        let members = self.registry().members().read().addresses().count();
        let mut links = self.links.write();
        if let Some(link) = links.get(&peer) {
            link.moved_to(endpoint);
            return;
        }
        let (settings, threads) = (&self.shared.settings, self.runtime.metrics().num_workers());
        let connections =
            parallelism::data_connections(threads, settings.connections, members.max(links.len() + 2));
        let lanes = Lanes::new(connections, settings.queue_bytes.get());
        let link = Arc::new(Link::new(peer, endpoint, configured, lanes));
        if self.shared.inbound.get().is_some() {
            link.start(&self.shared, &self.runtime);
        }
        links.insert(peer, link);
    }

    /// Changes the members and updates the links. Excludes this node if it was removed.
    pub(crate) fn update_members(&self, change: impl FnOnce(&mut Members)) {
        change(&mut self.registry().members().write());
        self.sync_links();
        self.registry().exclude_if_removed();
    }

    /// Creates a link to each member, and closes those of removed nodes.
    pub(crate) fn sync_links(&self) {
        let is_stopped = self.is_stopped.lock();
        if *is_stopped {
            return;
        }
        let members = self.registry().members().read().clone();
        for (peer, address) in members.addresses() {
            self.learn(peer, address);
        }
        for peer in self.peers().into_iter().filter(|peer| members.is_removed(*peer)) {
            let link = self.links.write().remove(&peer);
            if let Some(link) = link {
                tracing::info!(%peer, "disconnected from a removed node");
                link.close(&self.shared);
            }
        }
    }

    /// Records the address in an accepted hello. This node may have missed the sender's join or its change of address.
    fn record_hello(&self, hello: &wire::Hello) {
        let (peer, epoch, address) =
            (NodeId(hello.node_id), LogIndex(hello.store_epoch), &hello.peer_address);
        if !is_advertisable(address) {
            return;
        }
        let is_newer = self.registry().members().read().is_newer(peer, epoch);
        if is_newer && epoch > LogIndex(0) {
            self.update_members(|members| members.add(peer, address, epoch));
        }
        self.set_announced(peer, address);
    }

    /// The addresses that peers have reported for themselves.
    pub(crate) fn announced(&self) -> Vec<(NodeId, String)> {
        self.links.read().iter().filter_map(|(peer, link)| Some((*peer, link.announced()?))).collect()
    }

    /// Adds the address that a known peer has reported for itself to those that are tried.
    pub(crate) fn set_announced(&self, peer: NodeId, address: &str) {
        if let Some(link) = self.links.read().get(&peer).filter(|_| is_advertisable(address)) {
            link.set_announced(address);
        }
    }

    /// Closes every link. Frames that still wait are forgotten.
    pub fn stop(&self) {
        *self.is_stopped.lock() = true;
        for link in std::mem::take(&mut *self.links.write()).into_values() {
            link.stop();
        }
    }

    /// A peer has opened a stream to this node; see [`Link::arrive`].
    fn arrive(&self, peer: NodeId) -> Option<Arrived> {
        self.links.read().get(&peer).map(|link| link.arrive(&self.shared))
    }

    pub(crate) fn registry(&self) -> &PeerRegistry {
        &self.shared.registry
    }

    pub(crate) fn knows(&self, peer: NodeId) -> bool {
        self.links.read().contains_key(&peer)
    }

    /// The link for an outgoing frame or call. Nothing is sent to a build that is too old for this node's level.
    fn link(&self, peer: NodeId) -> Result<Arc<Link>, Unreachable> {
        let supported = self.shared.registry.levels().check(peer);
        supported.map_err(|refused| Unreachable { node: peer, why: refused.to_string() })?;
        let unknown = || Unreachable { node: peer, why: "unknown node".to_owned() };
        self.links.read().get(&peer).cloned().ok_or_else(unknown)
    }
}

impl Drop for PeerTransport {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Transport for PeerTransport {
    fn send(&self, to: NodeId, frame: Frame) -> BoxFuture<'_, Result<(), Unreachable>> {
        Box::pin(async move {
            let link = self.link(to)?;
            link.lanes.queue_for(&frame).push(frame).await.map_err(|why| Unreachable { node: to, why })
        })
    }

    fn state(&self, peer: NodeId) -> PeerState {
        self.links.read().get(&peer).map_or(PeerState::Down, |link| link.state())
    }

    fn data_connections(&self, peer: NodeId) -> usize {
        self.links.read().get(&peer).map_or(1, |link| link.lanes.data_connections())
    }

    fn levels(&self, peer: NodeId) -> Option<LevelRange> {
        self.shared.registry.levels().of(peer)
    }

    fn peers(&self) -> Vec<NodeId> {
        self.links.read().keys().copied().collect()
    }
}

impl Forward for PeerTransport {
    fn call(
        &self,
        to: NodeId,
        request: Bytes,
        trace: Option<TraceContext>,
    ) -> BoxFuture<'_, Result<Bytes, ForwardError>> {
        Box::pin(async move {
            let link = self.link(to).map_err(|e| ForwardError::Unreachable { node: to, why: e.why })?;
            link.forward(&self.shared, request, trace).await
        })
    }

    fn why_out_of_service(&self, node: NodeId) -> BoxFuture<'_, Option<String>> {
        Box::pin(self.probe_reason(node))
    }

    fn has_recorded(&self, node: NodeId, epoch: flotilla_types::LogIndex) -> bool {
        self.registry().stores().of(node).is_some_and(|known| known.epoch >= epoch)
    }
}

/// A lane as the wire names it.
const fn wire_lane(lane: Lane) -> wire::Lane {
    match lane {
        Lane::Control => wire::Lane::Control,
        Lane::Data => wire::Lane::Data,
    }
}

/// A lane as metrics name it.
const fn lane_name(lane: Lane) -> &'static str {
    match lane {
        Lane::Control => "control",
        Lane::Data => "data",
    }
}
