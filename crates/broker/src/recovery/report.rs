//! A recovery plan as an operator sees it.

use flotilla_types::{
    GroupId, NodeId, Offset, PartitionId, ProducerEpoch, ProducerId, ShardId, TimestampMs, TopicName,
    TransactionalId,
};
use std::collections::BTreeSet;
use std::ops::Range;

/// What a forced recovery does, and what it may lose.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryPlan {
    /// Identifies the lost nodes and the logs that the shards continue from. Empty if `shards` is.
    pub id: String,
    /// The nodes whose data directories are rejected from now on.
    pub lost_nodes: BTreeSet<NodeId>,
    /// The shards without a majority: the controller, then coordinators, then partitions.
    pub shards: Vec<ShardRecovery>,
    /// Shards without a majority that this plan leaves unavailable.
    pub skipped: Vec<SkippedShard>,
    /// Committed offsets that are beyond the end of a recovered partition, and are set to that end.
    pub groups: Vec<GroupRewind>,
    /// The transactions that the recovery ends.
    pub transactions: Vec<EndedTransaction>,
    /// What the archive has of the lost data, and how to restore it.
    pub archive_notes: Vec<String>,
}

/// How one shard continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardRecovery {
    pub shard: ShardId,
    /// `orders/3`, `coordinator 2` or `controller`.
    pub log: String,
    /// The node whose replica becomes the only voter.
    pub node: NodeId,
    /// No survivor has any of its entries, so it is recreated empty.
    pub is_empty: bool,
    /// When `node` lost contact with the first of the lost replicas. Later changes are lost, and earlier ones too if its
    /// replica was lagging. `None` if the node does not know, for example because it has restarted since.
    pub last_contact_at: Option<TimestampMs>,
    /// `None` for the controller and the coordinators.
    pub partition: Option<PartitionLoss>,
}

/// The records that a partition may lose. Only the lost replicas knew how many there are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionLoss {
    pub topic: TopicName,
    pub partition: PartitionId,
    /// Acknowledged records from this offset on may be missing.
    pub first_missing_offset: Offset,
    /// The next offset after the recovery. The records from `first_missing_offset` to here are kept, but the survivor does
    /// not know whether they were committed.
    pub end_offset: Offset,
    /// The highest offset that a group has committed, if it is beyond `end_offset`. The records in between are lost.
    pub known_lost_end: Option<Offset>,
    /// The append time of the last record that is kept.
    pub last_record_at: Option<TimestampMs>,
    /// The offsets of compacted records that no survivor has, in ascending order. They become gaps.
    pub lost_ranges: Vec<Range<Offset>>,
}

/// A shard that cannot be recovered now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SkippedShard {
    /// As in [`ShardRecovery::log`].
    pub log: String,
    /// The cause and the remedy.
    pub reason: String,
}

/// A committed offset that moves back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupRewind {
    /// The consumer group.
    pub group: GroupId,
    /// The partition's topic.
    pub topic: TopicName,
    pub partition: PartitionId,
    /// The offset that the group has committed.
    pub from: Offset,
    /// The end of the recovered partition.
    pub to: Offset,
}

/// A transaction that is open in a recovered shard, or whose coordinator is recovered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndedTransaction {
    pub id: TransactionalId,
    pub producer: ProducerId,
    /// The producer's epoch, which identifies the transaction.
    pub epoch: ProducerEpoch,
    /// Whether it is committed or aborted.
    pub commit: bool,
    /// No survivor knows its outcome. It is aborted, although its commit may have been acknowledged.
    pub is_uncertain: bool,
    /// Where it is open: `orders/3` or `group billing`.
    pub participants: Vec<String>,
}
