//! Errors of proposals and of other operations on a shard.

use flotilla_types::{Generation, LevelTooLow, NodeId, ShardId, Term};

/// Why a proposal or a read barrier failed. Except for [`ProposeError::OutcomeUnknown`], nothing was written
/// and the command has no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This node does not lead the shard.
    #[error("this node does not lead the shard; {}", describe_leader(*leader))]
    NotLeader {
        /// The leader, as far as this node knows.
        leader: Option<(NodeId, Term)>,
    },
    /// This node leads but has not heard from a majority lately, or too many commands are waiting. Retry here
    /// after a pause.
    #[error("the shard cannot accept commands now: {why}")]
    Unavailable { why: &'static str },
    /// This node leads and a majority of the replicas is reachable, but their disks are behind. Retry here
    /// after a pause.
    #[error("a majority of the replicas is reachable but did not sync its entries in time")]
    Overloaded,
    /// The command was written to this node's log, then leadership or the node was lost. The command may
    /// still be applied, at most once.
    #[error("leadership was lost after the command was written; it may still be applied")]
    OutcomeUnknown {
        /// The present leader, as far as this node knows.
        leader: Option<(NodeId, Term)>,
    },
    /// The shard is stopped on this node.
    #[error("the shard is stopped on this node")]
    Stopped,
    /// The shard's state contradicts itself on this node.
    #[error("the shard is broken on this node: {why}")]
    Broken { why: String },
    /// The command requires a higher feature level than the cluster has.
    #[error(transparent)]
    LevelTooLow(LevelTooLow),
    /// The node is [frozen](crate::Host::set_frozen), and the command changes application data.
    #[error("the cluster is retired")]
    Frozen,
}

impl ProposeError {
    /// Whether the command may still take effect.
    pub const fn is_outcome_unknown(&self) -> bool {
        matches!(self, Self::OutcomeUnknown { .. })
    }
}

/// Why a shard stopped on this node. An I/O error does not stop a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokenCause {
    /// A stored row failed its checksum, or is missing.
    Corrupt,
    /// The hash chain differs from the leader's.
    Diverged,
    /// Any other contradiction. The replica may hold the only copy of acknowledged entries.
    Invariant,
}

/// Why another operation on a shard failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("raft settings: {why}")]
    Config { why: String },
    #[error("shard {shard} is not hosted by this node")]
    UnknownShard { shard: ShardId },
    #[error("this node does not lead shard {shard}; {}", describe_leader(*leader))]
    NotLeader {
        shard: ShardId,
        /// The leader, as far as this node knows.
        leader: Option<(NodeId, Term)>,
    },
    #[error("node {node} is not a voter of shard {shard}")]
    NotVoter { shard: ShardId, node: NodeId },
    /// The replica lacks too much of the log to lead: until it had everything, the shard would take no
    /// writes. Retry later.
    #[error("node {node} is {entries} entries behind, too far to become the leader of shard {shard} now")]
    Lagging { shard: ShardId, node: NodeId, entries: u64 },
    /// The stored data of the shard contradicts itself, or was written by a newer build.
    #[error("shard {shard} is broken on this node: {why}")]
    Broken { shard: ShardId, why: String },
    /// This node has another replica of the shard, or has removed this one.
    #[error("generation {wanted} of shard {shard} cannot start: this node has or had generation {found}")]
    OtherGeneration { shard: ShardId, wanted: Generation, found: Generation },
    /// An I/O error kept the shard from starting. Retry later.
    #[error("shard {shard} cannot be read now: {why}")]
    Unreadable { shard: ShardId, why: String },
    /// The operation was started and did not finish in time. It may still finish.
    #[error("shard {shard}: {what} did not complete within {ms} ms")]
    TimedOut { shard: ShardId, what: &'static str, ms: u64 },
    #[error("shard {shard}: {why}")]
    Refused { shard: ShardId, why: String },
    #[error("shard {shard} is stopped on this node")]
    Stopped { shard: ShardId },
}

fn describe_leader(leader: Option<(NodeId, Term)>) -> String {
    match leader {
        Some((node, term)) => format!("the leader is node {node} in term {term}"),
        None => "no leader is known".to_owned(),
    }
}
