//! The status that a shard reports.

use flotilla_types::{LogId, LogIndex, NodeId, Offset, ShardId, Term};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The leader and the replicas of a shard, as far as this node knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The leader, once a majority elected it.
    pub leader: Option<NodeId>,
    /// The leader's term, or that of the newest vote.
    pub term: Term,
    /// This node leads and has applied everything from before its term: it can serve.
    pub is_leader: bool,
    /// This node leads but cannot reach a majority, or its disk has stalled, so the others may have elected another
    /// leader. It refuses requests and does not advertise itself until that ends.
    pub is_isolated: bool,
    /// Both sets are shared, because every request copies this struct.
    pub voters: Arc<BTreeSet<NodeId>>,
    pub learners: Arc<BTreeSet<NodeId>>,
}

impl Leadership {
    pub fn known(&self) -> Option<(NodeId, Term)> {
        self.leader.filter(|_| !self.is_isolated).map(|leader| (leader, self.term))
    }

    /// Whether requests may be routed here. No proof of leadership: see
    /// [`Shard::confirm_leadership`](crate::Shard::confirm_leadership).
    pub const fn can_serve(&self) -> bool {
        self.is_leader && !self.is_isolated
    }
}

/// How far a replica is. Offsets are 0 for shards without a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The last applied entry; `None` before the first.
    pub applied: Option<LogId>,
    /// First offset that is not committed.
    pub high_watermark: Offset,
    /// First offset of an open transaction, or the high watermark.
    pub last_stable: Offset,
    /// First offset that is kept.
    pub log_start: Offset,
    /// The first offset that is read from the log. Earlier records are in chunks.
    pub entries_start: Offset,
    /// Compaction may have removed records below this offset.
    pub compacted_end: Offset,
    /// The end of the last range of skipped offsets.
    pub skipped_end: Offset,
    /// The hash chain after the last entry.
    pub chain: u128,
}

/// A replica as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    pub node: NodeId,
    /// The last entry that the replica is known to have.
    pub matched: Option<LogIndex>,
    /// Number of entries that the replica lacks.
    pub lag: u64,
    pub voter: bool,
}

/// The leader of every shard, as nodes have reported them.
pub type KnownLeaders = BTreeMap<ShardId, (NodeId, Term)>;

/// Why a node does not work, as another node sees it. The numbers appear in liveness frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Fault {
    Disconnected = 1,
    /// Its liveness frames do not arrive.
    Silent = 2,
    /// It reports that this node's liveness frames do not arrive.
    Unheard = 3,
    /// A data connection in either direction makes no progress, or passes only small frames.
    DataStalled = 4,
    /// Its request threads do not run, while those of another node do. It can still be a follower.
    RequestsStalled = 5,
    /// A read or write of its disk does not return, while those of another node do. It can still vote if its writes work.
    DiskStalled = 6,
}

impl Fault {
    pub const ALL: [Self; 6] = [
        Self::Disconnected,
        Self::Silent,
        Self::Unheard,
        Self::DataStalled,
        Self::RequestsStalled,
        Self::DiskStalled,
    ];

    /// As it appears in labels.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Disconnected => "disconnected",
            Self::Silent => "silent",
            Self::Unheard => "unheard",
            Self::DataStalled => "data_stalled",
            Self::RequestsStalled => "requests_stalled",
            Self::DiskStalled => "disk_stalled",
        }
    }

    /// Whether the two nodes cannot replicate. Either of them may be the cause.
    pub const fn is_of_link(self) -> bool {
        !matches!(self, Self::RequestsStalled | Self::DiskStalled)
    }
}

/// Completes a sentence about the node.
impl std::fmt::Display for Fault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Disconnected => "is not connected",
            Self::Silent => "does not respond",
            Self::Unheard => "does not receive this node's frames",
            Self::DataStalled => "has stalled data connections",
            Self::RequestsStalled => "has stalled request threads",
            Self::DiskStalled => "has a stalled disk",
        })
    }
}
