//! Callbacks for events of this node's shards.

use crate::error::BrokenCause;
use crate::status::Leadership;
use bytes::Bytes;
use flotilla_machine::{Command, Outcome};
use flotilla_types::trace::{Journey, Tracer};
use flotilla_types::{IndexRow, LogId, LogIndex, NodeId, ShardId};

/// An entry that was just applied on this node.
#[derive(Clone, Copy, Debug)]
pub struct AppliedEntry<'a> {
    pub id: LogId,
    /// `None` for Raft's own entries.
    pub command: Option<&'a Command>,
    /// The bodies of its batches; empty for other commands.
    pub payload: &'a Bytes,
    pub outcome: &'a Outcome,
    /// The index rows it added.
    pub index: &'a [IndexRow],
    /// When the entry passed each stage on this node, if it is timed or traced.
    pub journey: Option<&'a Journey>,
}

/// Receives events of this node's shards, on the task where they occur: no method may block.
pub trait Observer: Send + Sync + 'static {
    /// The source of spans. Called once, at the start.
    fn tracer(&self) -> Tracer {
        Tracer::off()
    }

    /// Entries were applied, in order. Called before progress is published.
    fn applied(&self, shard: ShardId, batch: &[AppliedEntry<'_>]);

    /// The leader or the voters changed, as far as this node knows, or whether this node can serve as the
    /// leader.
    fn leadership(&self, shard: ShardId, leadership: &Leadership);

    /// The shard's entry in [`Host::known_leaders`](crate::Host::known_leaders) has changed, or its replica has stopped.
    fn known_leader_changed(&self, shard: ShardId) {
        let _ = shard;
    }

    /// Chooses the next leader of each shard among its candidates, of which it has at least one.
    fn successors(&self, shards: &[(ShardId, Vec<NodeId>)]) -> Vec<NodeId> {
        shards.iter().map(|(shard, candidates)| candidates[shard.get() as usize % candidates.len()]).collect()
    }

    /// A snapshot replaced the shard's state: drop what was kept of its entries.
    fn installed(&self, shard: ShardId) {
        let _ = shard;
    }

    /// The shard stopped on this node, for good: raise an alarm. The rest of the node goes on.
    fn broken(&self, shard: ShardId, cause: BrokenCause, why: &str);

    /// A read found a damaged entry. Return true to repair it in the store: the read is then retried, and this is called
    /// again after each failure. Otherwise the shard breaks.
    fn repair(&self, shard: ShardId, index: LogIndex) -> bool {
        let _ = (shard, index);
        false
    }

    /// The replica on `peer` lost entries that it had acknowledged: raise an alarm. This leader sends it no
    /// more entries.
    fn reverted(&self, shard: ShardId, peer: NodeId, why: &str) {
        let _ = (shard, peer, why);
    }

    /// Consensus cannot go on in this process, which must end.
    fn fatal(&self, shard: ShardId, why: &str);
}
