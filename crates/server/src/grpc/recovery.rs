//! Converts the messages of `Cluster.PlanRecovery` and `Cluster.ApplyRecovery`.

use flotilla_broker::recovery::{
    EndedTransaction, GroupRewind, PartitionLoss, RecoveryPlan, ShardRecovery, SkippedShard,
};
use flotilla_proto::convert::{self, Invalid, timestamp_to_wire};
use flotilla_proto::v1::{self, recovery_plan as wire};
use flotilla_types::NodeId;
use std::collections::BTreeSet;
use std::time::Duration;

/// Added to the default deadline, because both calls read every replica in the cluster.
pub(super) const EXTRA_TIME: Duration = Duration::from_secs(3600);

pub(super) fn lost_from_wire(request: &v1::PlanRecoveryRequest) -> Result<BTreeSet<NodeId>, Invalid> {
    request.lost_node_ids.iter().map(|id| convert::node_id("lost_node_ids", *id)).collect()
}

pub(super) fn id_from_wire(request: v1::ApplyRecoveryRequest) -> Result<String, Invalid> {
    if !request.accept_data_loss {
        let why = "is false, expected true: a forced recovery can lose acknowledged records";
        return Err(Invalid::new("accept_data_loss", why));
    }
    Ok(request.plan_id)
}

pub(super) fn to_wire(plan: RecoveryPlan) -> v1::RecoveryPlan {
    let skipped = |shard: SkippedShard| wire::SkippedShard { log: shard.log, reason: shard.reason };
    v1::RecoveryPlan {
        plan_id: plan.id,
        lost_node_ids: plan.lost_nodes.iter().map(|node| node.get() as i32).collect(),
        shards: plan.shards.into_iter().map(shard_to_wire).collect(),
        skipped_shards: plan.skipped.into_iter().map(skipped).collect(),
        archive_notes: plan.archive_notes,
        groups: plan.groups.into_iter().map(rewind_to_wire).collect(),
        transactions: plan.transactions.into_iter().map(transaction_to_wire).collect(),
    }
}

fn shard_to_wire(shard: ShardRecovery) -> wire::Shard {
    wire::Shard {
        shard_id: i64::from(shard.shard.get()),
        log: shard.log,
        node_id: shard.node.get() as i32,
        empty: shard.is_empty,
        last_contact_time: shard.last_contact_at.map(timestamp_to_wire),
        partition: shard.partition.map(loss_to_wire),
    }
}

fn loss_to_wire(loss: PartitionLoss) -> wire::PartitionLoss {
    wire::PartitionLoss {
        topic: loss.topic.to_string(),
        partition: loss.partition.get() as i32,
        first_missing_offset: loss.first_missing_offset.get() as i64,
        end_offset: loss.end_offset.get() as i64,
        known_lost_end_offset: loss.known_lost_end.map(|end| end.get() as i64),
        last_record_time: loss.last_record_at.map(timestamp_to_wire),
        lost_ranges: loss
            .lost_ranges
            .iter()
            .map(|range| wire::OffsetRange {
                start_offset: range.start.get() as i64,
                end_offset: range.end.get() as i64,
            })
            .collect(),
    }
}

fn rewind_to_wire(rewind: GroupRewind) -> wire::GroupRewind {
    wire::GroupRewind {
        group_id: rewind.group.to_string(),
        topic: rewind.topic.to_string(),
        partition: rewind.partition.get() as i32,
        from_offset: rewind.from.get() as i64,
        to_offset: rewind.to.get() as i64,
    }
}

fn transaction_to_wire(transaction: EndedTransaction) -> wire::EndedTransaction {
    wire::EndedTransaction {
        transactional_id: transaction.id.to_string(),
        producer_id: transaction.producer.get() as i64,
        producer_epoch: transaction.epoch.get() as i64,
        commit: transaction.commit,
        uncertain: transaction.is_uncertain,
        participants: transaction.participants,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::error::Describe;

    #[test]
    fn a_plan_is_applied_only_if_the_loss_is_accepted() {
        let request =
            |accept_data_loss| v1::ApplyRecoveryRequest { plan_id: "p".to_owned(), accept_data_loss };
        assert_eq!(id_from_wire(request(true)).unwrap(), "p");
        let message = id_from_wire(request(false)).unwrap_err().describe().message;
        assert!(message.contains("accept_data_loss is false, expected true"), "{message}");
    }

    #[test]
    fn lost_nodes_are_a_set_of_valid_ids() {
        let lost =
            |ids: &[i32]| lost_from_wire(&v1::PlanRecoveryRequest { lost_node_ids: ids.to_vec() }).ok();
        assert_eq!(lost(&[]), Some(BTreeSet::new()));
        assert_eq!(lost(&[3, 2, 3]), Some(BTreeSet::from([NodeId(2), NodeId(3)])));
        assert_eq!(lost(&[2, 0]), None);
        assert_eq!(lost(&[-1]), None);
    }
}
