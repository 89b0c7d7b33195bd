//! The consensus library's type configuration, and conversions to and from its numbers.

use bytes::Bytes;
use flotilla_types::trace::{Journey, SpanIds};
use flotilla_types::{self as types, Generation, LogIndex, NodeId, ReplicaId, Term};
use openraft::raft::responder::Responder;
use openraft::vote::leader_id_std;
use std::sync::Arc;

/// One leader per term, so that (term, index) names an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Types {}

impl openraft::RaftTypeConfig for Types {
    type D = Data;
    type R = flotilla_machine::Outcome;
    type NodeId = u64;
    type Node = openraft::EmptyNode;
    type Term = u64;
    type LeaderId = leader_id_std::LeaderId<u64, u64>;
    type Vote = openraft::Vote<Self::LeaderId>;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<u64, openraft::EmptyNode>;
    type Payload = openraft::EntryPayload<Data, Membership>;
    type Entry = openraft::Entry<leader_id_std::CommittedLeaderId<u64>, Self::Payload>;
    type Responder<T>
        = Reply<T>
    where
        T: Send + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: Send + 'static;
    type AsyncRuntime = openraft::TokioRuntime;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

pub(crate) type LogId = openraft::alias::LogIdOf<Types>;
pub(crate) type Vote = openraft::alias::VoteOf<Types>;
pub(crate) type Entry = openraft::alias::EntryOf<Types>;
pub(crate) type Membership = openraft::Membership<u64, openraft::EmptyNode>;
pub(crate) type StoredMembership = openraft::alias::StoredMembershipOf<Types>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<Types>;
pub(crate) type Snapshot = openraft::alias::SnapshotOf<Types, Bytes>;
pub(crate) type Raft = openraft::Raft<Types, crate::applier::Applier>;

/// An entry's content: an encoded command and the batch it is about, shared and not copied.
#[derive(Clone, Default)]
pub struct Data {
    pub header: Bytes,
    /// The bodies of its batches; empty for other commands.
    pub payload: Bytes,
    /// When the entry passed each stage on this node, and its parent span. Neither sent nor stored.
    pub journey: Option<Arc<Journey>>,
}

impl Data {
    /// Neither timed nor traced.
    pub(crate) fn new(header: Bytes, payload: Bytes) -> Self {
        Self { header, payload, journey: None }
    }

    /// The size of the header and the payload.
    pub(crate) fn bytes(&self) -> usize {
        self.header.len() + self.payload.len()
    }

    /// The entry's parent span, if its trace is sampled.
    pub(crate) fn place(&self) -> Option<SpanIds> {
        self.journey.as_ref().and_then(|journey| journey.place())
    }
}

impl std::fmt::Debug for Data {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Data({} + {} bytes)", self.header.len(), self.payload.len())
    }
}

impl std::fmt::Display for Data {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Debug::fmt(self, f)
    }
}

/// Receives the result of a command from consensus. Dropped without one when the shard stops.
pub struct Reply<T>(Box<dyn FnOnce(T) + Send>);

impl<T> Reply<T> {
    pub(crate) fn new(tell: impl FnOnce(T) + Send + 'static) -> Self {
        Self(Box::new(tell))
    }
}

impl<T: Send + 'static> Responder<Types, T> for Reply<T> {
    fn on_complete(self, result: T) {
        (self.0)(result);
    }
}

/// Our log id in the library's terms.
pub(crate) fn to_raft(id: types::LogId) -> LogId {
    LogId { leader_id: leader_id_std::CommittedLeaderId::new(id.term.0), index: id.index.0 }
}

/// The library's log id in ours.
pub(crate) fn from_raft(id: &LogId) -> types::LogId {
    types::LogId { term: Term(*id.leader_id), index: LogIndex(id.index) }
}

/// The library's id of a replica. For the first generation it equals the node id.
pub(crate) fn raft_id(replica: ReplicaId) -> u64 {
    u64::from(replica.generation.0) << 32 | u64::from(replica.node.0)
}

/// The inverse of [`raft_id`].
pub(crate) fn replica_id(id: u64) -> ReplicaId {
    ReplicaId { node: node(id), generation: Generation((id >> 32) as u32) }
}

/// The node that hosts the replica with this id.
pub(crate) fn node(id: u64) -> NodeId {
    NodeId(id as u32)
}
