//! Conversions for the `Cluster` calls that list and cancel moves and update the balancer.

use flotilla_broker::membership::{
    BalancerPlan, BalancerStatus, CancelMoves, CancelledMoves, MoveCause, MoveDescription, MoveList,
    UpdateBalancer,
};
use flotilla_proto::convert::{self, Invalid};
use flotilla_proto::v1;
use flotilla_proto::v1::shard_move::Cause;
use flotilla_types::NodeId;

pub(super) fn cancel_from_wire(wire: v1::CancelMovesRequest) -> Result<CancelMoves, Invalid> {
    let partition = match (wire.all, wire.topic.is_empty(), wire.partition) {
        (true, true, None) => None,
        (true, ..) => return Err(Invalid::new("all", "cannot be combined with topic or partition")),
        (false, true, _) => {
            return Err(Invalid::new("topic", "is missing, expected a topic and partition, or all"));
        }
        (false, false, None) => return Err(Invalid::missing("partition")),
        (false, false, Some(partition)) => {
            Some((convert::topic_name(&wire.topic)?, convert::partition_id(partition)?))
        }
    };
    Ok(CancelMoves { partition })
}

pub(super) fn update_from_wire(wire: v1::UpdateBalancerRequest) -> Result<UpdateBalancer, Invalid> {
    let rate = wire.bytes_per_second.map(u64::try_from).transpose();
    let bytes_per_second = rate.map_err(|_| Invalid::new("bytes_per_second", "must not be negative"))?;
    Ok(UpdateBalancer { enabled: wire.enabled, bytes_per_second, validate_only: wire.validate_only })
}

pub(super) fn cancelled_to_wire(cancelled: CancelledMoves) -> v1::CancelMovesResponse {
    v1::CancelMovesResponse { shards: cancelled.shards as i64, warnings: cancelled.warnings }
}

pub(super) fn list_to_wire(list: MoveList) -> v1::ListMovesResponse {
    v1::ListMovesResponse {
        moves: list.moves.into_iter().map(move_to_wire).collect(),
        total: list.total as i64,
        remaining_bytes: list.remaining_bytes as i64,
        balancer: Some(status_to_wire(list.balancer)),
    }
}

pub(super) fn plan_to_wire(plan: BalancerPlan) -> v1::UpdateBalancerResponse {
    v1::UpdateBalancerResponse {
        balancer: Some(status_to_wire(plan.status)),
        moves: plan.moves.into_iter().map(move_to_wire).collect(),
        warnings: plan.warnings,
    }
}

fn status_to_wire(status: BalancerStatus) -> v1::Balancer {
    v1::Balancer {
        enabled: status.is_enabled,
        paused_for: status.paused_for.map(convert::duration_to_wire),
        bytes_per_second: i64::try_from(status.bytes_per_second).unwrap_or(i64::MAX),
    }
}

fn move_to_wire(described: MoveDescription) -> v1::ShardMove {
    let cause = match described.cause {
        MoveCause::Manual => Cause::Manual,
        MoveCause::Drain => Cause::Drain,
        MoveCause::ReplicationFactor => Cause::ReplicationFactor,
        MoveCause::Cancel => Cause::Cancel,
        MoveCause::NodeDown => Cause::NodeDown,
        MoveCause::Racks => Cause::Racks,
        MoveCause::DiskUsage => Cause::DiskUsage,
        MoveCause::Balance => Cause::Balance,
        MoveCause::Healing => Cause::Healing,
        _ => Cause::Unspecified,
    };
    let ids = |nodes: &[NodeId]| -> Vec<i32> { nodes.iter().map(|node| node.get() as i32).collect() };
    let partition = described.partition.as_ref();
    v1::ShardMove {
        shard_id: i64::from(described.shard.get()),
        topic: partition.map(|(topic, _)| topic.to_string()).unwrap_or_default(),
        partition: partition.map_or(0, |(_, partition)| partition.get() as i32),
        reason: cause.into(),
        from_node_ids: ids(&described.from),
        to_node_ids: ids(&described.to),
        start_time: described.started_at.map(convert::timestamp_to_wire),
        size_bytes: described.bytes as i64,
        copied_bytes: described.copied_bytes as i64,
        bytes_per_second: described.bytes_per_second as i64,
        time_left: described.time_left().map(convert::duration_to_wire),
        waiting: described.waiting.unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cancellation_names_either_one_partition_or_all() {
        for (all, topic, partition, expected) in [
            (true, "", None, Some("all")),
            (false, "orders", Some(0), Some("orders/0")),
            (false, "", None, None),
            (false, "", Some(0), None),
            (false, "orders", None, None),
            (false, "orders", Some(-1), None),
            (true, "orders", Some(0), None),
            (true, "", Some(0), None),
        ] {
            let request =
                cancel_from_wire(v1::CancelMovesRequest { all, topic: topic.to_owned(), partition });
            assert_eq!(
                request.ok().map(|request| request.to_string()).as_deref(),
                expected,
                "{all} {topic} {partition:?}"
            );
        }
    }
}
