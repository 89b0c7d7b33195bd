//! A network in memory, for tests with several nodes in one process. Its connections can be cut.

use crate::host::Host;
use crate::transport::{Frame, Inbound, Lane, PeerState, Transport, Unreachable};
use flotilla_types::{LevelRange, NodeId};
use futures::future::BoxFuture;
use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

/// Whether a node's process has ended. Clones share it.
///
/// The tasks of a killed node cannot be ended in the middle of what they do. Its process has ended instead:
/// nothing that it sends arrives any more.
#[derive(Clone, Debug, Default)]
pub struct Process(Arc<AtomicBool>);

impl Process {
    pub fn end(&self) {
        self.0.store(true, Ordering::Release);
    }

    pub fn has_ended(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

/// The connections between the nodes of one test.
#[derive(Debug, Default)]
pub struct MemoryNetwork {
    hosts: RwLock<BTreeMap<NodeId, Weak<Host>>>,
    /// Nodes whose address refuses new connections.
    refused: RwLock<BTreeSet<NodeId>>,
    /// Nodes whose frames vanish without an error, in both directions.
    isolated: RwLock<BTreeSet<NodeId>>,
    /// The same for single pairs: sender and receiver.
    cut: RwLock<BTreeSet<(NodeId, NodeId)>>,
    /// The same for the data lane only.
    stalled: RwLock<BTreeSet<(NodeId, NodeId)>>,
    /// Pairs without a connection: sender and receiver.
    apart: RwLock<BTreeSet<(NodeId, NodeId)>>,
    /// Frames that are delayed until they are released, by sender and receiver.
    held: RwLock<BTreeMap<(NodeId, NodeId), Vec<Frame>>>,
    /// Number of frames sent so far.
    pub frames: AtomicU64,
}

impl MemoryNetwork {
    /// The transport of node `from` to the other `nodes`.
    pub fn transport(self: &Arc<Self>, from: NodeId, nodes: &[NodeId], process: Process) -> MemoryTransport {
        let peers = nodes.iter().copied().filter(|node| *node != from).collect();
        MemoryTransport { network: self.clone(), from, peers, process }
    }

    fn others(&self, node: NodeId) -> Vec<(NodeId, Arc<Host>)> {
        let hosts = self.hosts.read();
        let others = hosts.iter().filter(|(id, _)| **id != node);
        others.filter_map(|(id, host)| Some((*id, host.upgrade()?))).collect()
    }

    /// Connects a node that has started with all others.
    pub fn connect(&self, node: NodeId, host: &Arc<Host>) {
        self.refused.write().remove(&node);
        self.hosts.write().insert(node, Arc::downgrade(host));
        for (other, peer) in self.others(node) {
            peer.peer_changed(node, PeerState::Up);
            host.peer_changed(other, PeerState::Up);
        }
    }

    /// Removes a node. With `is_refused`, its address refuses new connections from now on. The others learn
    /// of it by [`MemoryNetwork::report`].
    pub fn remove(&self, node: NodeId, is_refused: bool) {
        if is_refused {
            self.refused.write().insert(node);
        }
        self.hosts.write().remove(&node);
    }

    /// Tells all other nodes the state of the connections to `node`.
    pub fn report(&self, node: NodeId, state: PeerState) {
        for (_, peer) in self.others(node) {
            peer.peer_changed(node, state);
        }
    }

    /// From now on, frames from and to the node vanish.
    pub fn isolate(&self, node: NodeId) {
        self.isolated.write().insert(node);
    }

    pub fn is_isolated(&self, node: NodeId) -> bool {
        self.isolated.read().contains(&node)
    }

    /// From now on, frames between the two nodes vanish.
    pub fn cut(&self, a: NodeId, b: NodeId) {
        self.cut.write().extend([(a, b), (b, a)]);
    }

    /// From now on, the frames of the data lane from one node to another vanish.
    pub fn stall_data(&self, from: NodeId, to: NodeId) {
        self.stalled.write().insert((from, to));
    }

    /// Whether frames from one node to another vanish.
    pub fn is_silent(&self, from: NodeId, to: NodeId) -> bool {
        self.is_isolated(from) || self.is_isolated(to) || self.cut.read().contains(&(from, to))
    }

    /// Delays all frames from one node to another until [`MemoryNetwork::release`].
    pub fn hold(&self, from: NodeId, to: NodeId) {
        self.held.write().entry((from, to)).or_default();
    }

    /// Delivers the delayed frames, even if the nodes have been cut off since.
    pub fn release(&self, from: NodeId, to: NodeId) {
        let frames = self.held.write().remove(&(from, to)).unwrap_or_default();
        let host = self.hosts.read().get(&to).and_then(Weak::upgrade);
        if let Some(host) = host {
            frames.into_iter().for_each(|frame| host.receive(from, frame));
        }
    }

    /// No frames vanish any more.
    pub fn heal(&self) {
        self.isolated.write().clear();
        self.cut.write().clear();
        self.stalled.write().clear();
    }

    /// From now on `from` has no connection to `to`, which may have one in the other direction.
    pub fn part(&self, from: NodeId, to: NodeId) {
        self.apart.write().insert((from, to));
    }

    /// Undoes [`MemoryNetwork::part`].
    pub fn join(&self, from: NodeId, to: NodeId) {
        self.apart.write().remove(&(from, to));
        let host = self.hosts.read().get(&from).and_then(Weak::upgrade);
        if let Some(host) = host {
            host.peer_changed(to, PeerState::Up);
        }
    }
}

/// Sends the frames of one node.
#[derive(Debug)]
pub struct MemoryTransport {
    network: Arc<MemoryNetwork>,
    from: NodeId,
    peers: Vec<NodeId>,
    process: Process,
}

impl Transport for MemoryTransport {
    fn send(&self, to: NodeId, frame: Frame) -> BoxFuture<'_, Result<(), Unreachable>> {
        Box::pin(async move {
            self.network.frames.fetch_add(1, Ordering::Relaxed);
            let host = self.network.hosts.read().get(&to).and_then(Weak::upgrade);
            let is_apart = self.network.apart.read().contains(&(self.from, to));
            let Some(host) = host.filter(|_| !self.process.has_ended() && !is_apart) else {
                return Err(Unreachable { node: to, why: "not connected".into() });
            };
            let is_stalled =
                frame.lane == Lane::Data && self.network.stalled.read().contains(&(self.from, to));
            if is_stalled || self.network.is_silent(self.from, to) {
                return Ok(());
            }
            if let Some(held) = self.network.held.write().get_mut(&(self.from, to)) {
                held.push(frame);
                return Ok(());
            }
            host.receive(self.from, frame);
            Ok(())
        })
    }

    fn state(&self, peer: NodeId) -> PeerState {
        if self.network.hosts.read().contains_key(&peer) {
            PeerState::Up
        } else if self.network.refused.read().contains(&peer) {
            PeerState::Refused
        } else {
            PeerState::Down
        }
    }

    fn levels(&self, peer: NodeId) -> Option<LevelRange> {
        let host = self.network.hosts.read().get(&peer).and_then(Weak::upgrade)?;
        host.support(peer).levels
    }

    fn peers(&self) -> Vec<NodeId> {
        self.peers.clone()
    }
}
