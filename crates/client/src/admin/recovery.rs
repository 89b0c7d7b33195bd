//! Forced recovery after the loss of a majority. The calls are methods of [`Admin`].

use super::nodes::{ids_to_wire, unsigned};
use super::{Admin, cluster};
use crate::call::{Repeat, anywhere};
use crate::error::Result;
use flotilla_proto::convert::timestamp_from_wire;
use flotilla_proto::v1::{self, recovery_plan as wire};
use flotilla_types::{NodeId, Offset, PartitionId, ProducerEpoch, ProducerId, ShardId, TimestampMs};
use std::ops::Range;

/// A plan is one message. With the most partitions and the longest topic names, its shards alone exceed 100 MiB.
const PLAN_MAX_BYTES: usize = 512 << 20;

/// What a forced recovery does, and what it may lose.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecoveryPlan {
    /// The argument of [`Admin::apply_recovery`]. Empty if `shards` is empty.
    pub id: String,
    /// The recovery rejects the data directories of these nodes permanently.
    pub lost_nodes: Vec<NodeId>,
    /// The shards without a majority: the controller, then coordinators, then partitions.
    pub shards: Vec<ShardRecovery>,
    /// Shards without a majority that remain unavailable.
    pub skipped: Vec<SkippedShard>,
    /// The committed offsets that the recovery resets.
    pub groups: Vec<GroupRewind>,
    /// The transactions that the recovery ends.
    pub transactions: Vec<EndedTransaction>,
    /// What the archive has of the lost data, and how to restore it.
    pub archive_notes: Vec<String>,
}

/// How one shard continues.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShardRecovery {
    /// The shard's id.
    pub shard: ShardId,
    /// The name of its log: `orders/3`, `coordinator 2` or `controller`.
    pub log: String,
    /// The node whose replica becomes the only voter.
    pub node: NodeId,
    /// No surviving node has any of its entries, so it is recreated empty.
    pub is_empty: bool,
    /// When `node` lost contact with the first of the lost replicas. Later changes may be lost, and earlier ones too if its
    /// replica was lagging. `None` if unknown, for example after a restart.
    pub last_contact_time: Option<TimestampMs>,
    /// `None` for the controller and the coordinators.
    pub partition: Option<PartitionLoss>,
}

/// The records that a partition may lose. Only the lost replicas had their number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionLoss {
    /// The topic name.
    pub topic: String,
    /// The partition number.
    pub partition: PartitionId,
    /// Acknowledged records from this offset on may be missing.
    pub first_missing_offset: Offset,
    /// The next offset after the recovery. The records from `first_missing_offset` to here are kept, although they may not
    /// have been acknowledged.
    pub end_offset: Offset,
    /// The highest offset that a group has committed, if it is beyond `end_offset`. The records in between are certainly
    /// lost.
    pub known_lost_end_offset: Option<Offset>,
    /// The append time of the last record that is kept.
    pub last_record_time: Option<TimestampMs>,
    /// Compacted records that no surviving node has, in ascending order. They are certainly lost.
    pub lost_ranges: Vec<Range<Offset>>,
}

/// A shard that cannot be recovered now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SkippedShard {
    /// As in [`ShardRecovery::log`].
    pub log: String,
    /// The cause and the remedy.
    pub reason: String,
}

/// A committed offset that is beyond the end of a recovered partition, and is reset to that end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupRewind {
    /// The consumer group's id.
    pub group: String,
    /// The topic name.
    pub topic: String,
    /// The partition number.
    pub partition: PartitionId,
    /// The offset that the group has committed.
    pub from: Offset,
    /// The end of the recovered partition.
    pub to: Offset,
}

/// A transaction that is open in a recovered shard, or whose coordinator is recovered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct EndedTransaction {
    /// The transactional id.
    pub id: String,
    /// The producer's id.
    pub producer: ProducerId,
    /// The producer's epoch, which identifies the transaction.
    pub epoch: ProducerEpoch,
    /// Whether it is committed or aborted.
    pub commit: bool,
    /// No surviving node has its outcome. It is aborted, although its commit may have been acknowledged.
    pub is_uncertain: bool,
    /// Where it is open: `orders/3` or `group billing`.
    pub participants: Vec<String>,
}

impl Admin {
    /// Plans a forced recovery of the shards that have no majority without the `lost` nodes, and changes nothing. The lost
    /// nodes must not be connected, and all other members must be. With no nodes, the plan covers the shards that are lost
    /// although their nodes have healed.
    ///
    /// The call works while the controller has no leader. [`Options::call_timeout`](crate::Options::call_timeout) limits
    /// only the search for a surviving node, which then has about an hour to respond.
    pub async fn plan_recovery(&self, lost: &[NodeId]) -> Result<RecoveryPlan> {
        let request = v1::PlanRecoveryRequest { lost_node_ids: ids_to_wire(lost) };
        let response = anywhere(&self.client, Repeat::LongRead, |channel| {
            let request = request.clone();
            async move { cluster(channel).max_decoding_message_size(PLAN_MAX_BYTES).plan_recovery(request).await }
        });
        response.await.map(plan_from_wire)
    }

    /// Applies the plan with this id and returns it. **This accepts the loss of acknowledged records, and cannot be
    /// undone.** Fails if the surviving replicas have changed since the plan.
    ///
    /// The timeouts are those of [`Self::plan_recovery`]. The recovery continues if the future is dropped. After a failure
    /// or an unknown outcome, a new plan covers the remaining shards.
    pub async fn apply_recovery(&self, plan_id: &str) -> Result<RecoveryPlan> {
        let request = v1::ApplyRecoveryRequest { plan_id: plan_id.to_owned(), accept_data_loss: true };
        let response = anywhere(&self.client, Repeat::LongChange, |channel| {
            let request = request.clone();
            async move { cluster(channel).max_decoding_message_size(PLAN_MAX_BYTES).apply_recovery(request).await }
        });
        response.await.map(plan_from_wire)
    }
}

fn plan_from_wire(plan: v1::RecoveryPlan) -> RecoveryPlan {
    let skipped = |shard: wire::SkippedShard| SkippedShard { log: shard.log, reason: shard.reason };
    RecoveryPlan {
        id: plan.plan_id,
        lost_nodes: plan.lost_node_ids.into_iter().map(|id| NodeId(id as u32)).collect(),
        shards: plan.shards.into_iter().map(shard_from_wire).collect(),
        skipped: plan.skipped_shards.into_iter().map(skipped).collect(),
        archive_notes: plan.archive_notes,
        groups: plan.groups.into_iter().map(rewind_from_wire).collect(),
        transactions: plan.transactions.into_iter().map(transaction_from_wire).collect(),
    }
}

fn shard_from_wire(shard: wire::Shard) -> ShardRecovery {
    ShardRecovery {
        shard: ShardId(shard.shard_id as u32),
        log: shard.log,
        node: NodeId(shard.node_id as u32),
        is_empty: shard.empty,
        last_contact_time: shard
            .last_contact_time
            .and_then(|time| timestamp_from_wire("last_contact_time", time).ok()),
        partition: shard.partition.map(loss_from_wire),
    }
}

fn loss_from_wire(loss: wire::PartitionLoss) -> PartitionLoss {
    PartitionLoss {
        topic: loss.topic,
        partition: PartitionId(loss.partition as u32),
        first_missing_offset: Offset(unsigned(loss.first_missing_offset)),
        end_offset: Offset(unsigned(loss.end_offset)),
        known_lost_end_offset: loss.known_lost_end_offset.map(|end| Offset(unsigned(end))),
        last_record_time: loss
            .last_record_time
            .and_then(|time| timestamp_from_wire("last_record_time", time).ok()),
        lost_ranges: loss
            .lost_ranges
            .iter()
            .map(|range| Offset(unsigned(range.start_offset))..Offset(unsigned(range.end_offset)))
            .collect(),
    }
}

fn rewind_from_wire(rewind: wire::GroupRewind) -> GroupRewind {
    GroupRewind {
        group: rewind.group_id,
        topic: rewind.topic,
        partition: PartitionId(rewind.partition as u32),
        from: Offset(unsigned(rewind.from_offset)),
        to: Offset(unsigned(rewind.to_offset)),
    }
}

fn transaction_from_wire(transaction: wire::EndedTransaction) -> EndedTransaction {
    EndedTransaction {
        id: transaction.transactional_id,
        producer: ProducerId(unsigned(transaction.producer_id)),
        epoch: ProducerEpoch(unsigned(transaction.producer_epoch)),
        commit: transaction.commit,
        is_uncertain: transaction.uncertain,
        participants: transaction.participants,
    }
}
