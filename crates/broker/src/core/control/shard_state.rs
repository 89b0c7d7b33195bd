//! The state of a shard as its leader reports it.

use flotilla_machine::partitions::Partition;
use flotilla_types::skipped::SkippedOffsets;
use flotilla_types::{LogIndex, NodeId, Offset, ShardId, Term};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A partition as its leader reports it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct StateDto {
    pub shard: ShardId,
    pub leader: Option<NodeId>,
    pub term: Term,
    pub replicas: Vec<ReplicaDto>,
    pub log_start: Offset,
    pub last_stable: Offset,
    pub high_watermark: Offset,
    pub size_bytes: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compaction: Option<Compacted>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remote_end: Option<Offset>,
    #[serde(default, skip_serializing_if = "SkippedOffsets::is_empty")]
    pub skipped: SkippedOffsets,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ReplicaDto {
    pub node: NodeId,
    pub role: Role,
    pub matched: LogIndex,
    pub lag_entries: u64,
    pub lag_ms: u64,
}

impl ReplicaDto {
    pub fn is_in_sync(&self) -> bool {
        crate::core::followers::is_in_sync(Duration::from_millis(self.lag_ms), self.lag_entries)
    }
}

/// The role of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// The leader.
    Leader,
    /// A voter that does not lead.
    Follower,
    /// Replicates the log, but does not vote.
    Learner,
    /// Placed but not a member yet, or lost with its store.
    Missing,
}

/// The compacted range of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compacted {
    /// The records before this offset are compacted.
    pub end: Offset,
    /// The number of chunks.
    pub chunks: u32,
    /// The total size of the chunks.
    pub bytes: u64,
}

impl Compacted {
    pub(super) fn of(partition: &Partition) -> Option<Self> {
        let chunks = partition.chunks();
        chunks.local().next().map(|_| Self {
            end: partition.compacted_end(),
            chunks: chunks.local().count() as u32,
            bytes: chunks.local_bytes(),
        })
    }
}
