//! What a reader asks and what it hears.

use super::tail::FetchedBatch;
use flotilla_filter::Filter;
pub use flotilla_types::api::Isolation;
use flotilla_types::{Failure, LeaderHint, NodeId, Offset, PartitionId, Term, TopicId, TopicName};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A long poll over some partitions.
#[derive(Clone, Debug)]
pub struct Request {
    /// What to read, in this order, unless an earlier fetch has passed over one of them.
    pub partitions: Vec<FetchPartition>,
    /// Answer as soon as there are this many bytes, or as many as fit; 0 and 1 = anything.
    pub min_bytes: usize,
    /// Stop at this many; 0 = the node's limit. The first batch is returned even if it is larger.
    pub max_bytes: usize,
    /// Wait at most this long for `min_bytes`.
    pub max_wait: Duration,
    /// What may be seen.
    pub isolation: Isolation,
    /// Whether the client reads `offset_delta` and accepts gaps at both isolation levels.
    pub sparse: bool,
    /// Selects the records to return. The size limits apply to the selected records.
    pub filter: Option<Filter>,
    /// If set, the leader returns about this many committed records, cut from their batches, without compression or checksums.
    pub max_records: Option<usize>,
    /// The nodes in the reader's rack to which it can connect. If there are none, it reads from leaders.
    pub local_nodes: Vec<NodeId>,
}

/// One partition of a fetch.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FetchPartition {
    pub topic: TopicName,
    pub partition: PartitionId,
    /// Refuses a topic that was deleted and made again.
    pub topic_id: Option<TopicId>,
    /// Where to begin.
    pub offset: Offset,
    /// Fences a client, or this node, with stale knowledge.
    pub leader_epoch: Option<Term>,
    /// The leader epoch in which the client reached `offset`. Enables divergence detection.
    pub last_fetched_epoch: Option<Term>,
    /// Stop this partition at this many bytes; 0 = the node's default.
    pub max_bytes: usize,
}

/// One partition of the answer. Order is the request's.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FetchedPartition {
    pub topic: TopicName,
    pub partition: PartitionId,
    /// Whose leadership answered.
    pub leader_epoch: Term,
    /// First offset that is not committed.
    pub high_watermark: Offset,
    /// First offset that is not decided.
    pub last_stable: Offset,
    /// First offset that is kept.
    pub log_start: Offset,
    /// In offset order; the first may begin before the offset asked for.
    #[serde(with = "crate::forward::batches")]
    pub batches: Vec<FetchedBatch>,
    /// Where to go on, also when `batches` is empty.
    pub next_offset: Offset,
    /// Set if a forced recovery has lost the records from this offset up to the requested one. It equals `next_offset`.
    pub diverging_offset: Option<Offset>,
    /// Whether records below `next_offset` may have been filtered out or removed from storage. Set only if the request is
    /// sparse.
    pub sparse: bool,
    /// Whether compaction may have removed records below `next_offset`. Their replacements are below `last_stable`.
    pub compacted: bool,
    /// The stored size of the batches that a filter has examined.
    pub scanned_bytes: usize,
    /// The replica from which a reader with [`Request::local_nodes`] should continue. With an `error`, it is the leader.
    #[serde(skip)]
    pub preferred_replica: Option<LeaderHint>,
    /// Why there is nothing.
    #[serde(with = "crate::forward::failure::optional")]
    pub error: Option<Failure>,
}

impl FetchedPartition {
    /// Whether it only reports that the reader is at the end of the log.
    pub(crate) fn is_idle(&self) -> bool {
        self.batches.is_empty()
            && self.error.is_none()
            && self.diverging_offset.is_none()
            && self.next_offset == self.high_watermark
            && self.next_offset == self.last_stable
            && !self.sparse
            && !self.compacted
            && self.scanned_bytes == 0
    }
}
