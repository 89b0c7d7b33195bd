//! The boundary between nodes: frames to a peer, frames from a peer. The server implements it over gRPC;
//! tests use [`memory`](crate::memory).

use bytes::Bytes;
use flotilla_types::trace::TraceContext;
use flotilla_types::{FeatureLevel, Generation, LevelRange, LogIndex, NodeId, ShardId};
use futures::future::BoxFuture;

/// One message between two nodes. All shards share the connections.
///
/// Frames of one shard, lane and direction arrive in the order they were sent, or not at all. An answer is a frame
/// of its own with the same `call`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// The shard that it is for; 0 where the kind is about the pair of nodes.
    pub shard: ShardId,
    /// For a request to a shard, the generation of the replica that it is for. The vote in the header names the sender's.
    pub generation: Generation,
    /// Chosen by the requesting node; 0 where no answer is expected.
    pub call: u64,
    /// The number of a [`crate::FrameKind`]. Frames of unknown kinds are dropped and counted.
    pub kind: u8,
    pub lane: Lane,
    /// The sender's feature level, set when the frame is sent. Its content may need this level.
    pub level: FeatureLevel,
    /// Encoded by this crate; versioned, with its own CRC.
    pub header: Bytes,
    /// Bodies of batches, shared and not copied.
    pub payloads: Vec<Bytes>,
    /// Sampled traces of entries in this frame. They are optional: a trace without a matching entry is
    /// ignored, and a transport may drop them.
    pub traces: Vec<EntryTrace>,
}

/// An entry, and the parent of the spans that its receiver records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryTrace {
    pub index: LogIndex,
    /// The sender's span.
    pub parent: TraceContext,
}

impl Frame {
    /// Approximate bytes on the wire.
    pub fn weight(&self) -> usize {
        32 + self.header.len()
            + self.payloads.iter().map(|payload| payload.len() + 8).sum::<usize>()
            + self.traces.len() * 40
    }
}

/// The connection that a frame takes. Small frames must not wait behind large ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Lane {
    /// Votes, heartbeats, liveness, answers.
    Control = 0,
    /// Entries and snapshots.
    Data = 1,
}

/// Which of `count` data connections carries the frames of a shard. Both nodes must agree on it.
pub fn data_connection(shard: ShardId, count: usize) -> usize {
    // Placement gives a leader every nth shard, so a plain remainder could select only one connection.
    ((u64::from(shard.get().wrapping_mul(0x9e37_79b9)) * count as u64) >> 32) as usize
}

/// Whether a peer can be reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerState {
    /// Both lanes are connected.
    Up,
    /// There is no connection, or it was just lost. The process may be alive, paused or cut off.
    Down,
    /// The process is gone: its connections are closed, in both directions, and its address refuses new ones.
    /// A closed connection or a failed attempt is not proof enough.
    Refused,
}

/// The peer cannot be reached now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("node {node} is unreachable: {why}")]
pub struct Unreachable {
    pub node: NodeId,
    pub why: String,
}

/// Sends frames.
pub trait Transport: Send + Sync + std::fmt::Debug + 'static {
    /// Queues a frame; waits while the peer's queue of that lane is full. `Ok` does not mean that the frame
    /// arrives. Fails at once without a connection. Dropping the future before it is done sends nothing.
    fn send(&self, to: NodeId, frame: Frame) -> BoxFuture<'_, Result<(), Unreachable>>;

    fn state(&self, peer: NodeId) -> PeerState;

    /// The number of connections of the data lane to `peer`. See [`data_connection`].
    fn data_connections(&self, peer: NodeId) -> usize {
        let _ = peer;
        1
    }

    /// The feature levels that the peer reported in its most recent handshake, if there was one.
    fn levels(&self, peer: NodeId) -> Option<LevelRange>;

    /// All other nodes that this one is configured or told to talk to.
    fn peers(&self) -> Vec<NodeId>;
}

/// Receives frames. The transport has verified that `from` is the sender.
pub trait Inbound: Send + Sync + 'static {
    /// A frame arrived. Must not block.
    fn receive(&self, from: NodeId, frame: Frame);

    /// Some bytes of an incomplete frame arrived on the data connection of `shard`.
    fn receive_part(&self, from: NodeId, shard: ShardId, bytes: usize) {
        let _ = (from, shard, bytes);
    }

    /// Waits while this node's disk is far behind what `from` has sent. To be called before the data lane is
    /// read on: then the sender waits, and memory stays bounded.
    fn room(&self, from: NodeId) -> BoxFuture<'_, ()> {
        let _ = from;
        Box::pin(std::future::ready(()))
    }

    /// The connections to a peer are up or lost, or its process is gone.
    fn peer_changed(&self, peer: NodeId, state: PeerState);
}
