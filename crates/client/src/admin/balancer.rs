//! Lists and cancels moves, and controls the balancer. The calls are methods of [`Admin`].

use super::nodes::unsigned;
use super::view::node_id;
use super::{Admin, cluster};
use crate::call::{Repeat, anywhere};
use crate::error::Result;
use flotilla_proto::convert::{duration_from_wire, timestamp_from_wire};
use flotilla_proto::v1;
use flotilla_proto::v1::shard_move::Cause;
pub use flotilla_types::api::MoveReason;
use flotilla_types::{NodeId, PartitionId, TimestampMs};
use std::time::Duration;

/// The result of [`Admin::list_moves`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MoveList {
    /// At most 1,000 moves: those that are copying, then the blocked ones, then the others.
    pub moves: Vec<ShardMove>,
    /// The number of moves, including those that are not listed.
    pub total: u64,
    /// The bytes that all of them have yet to copy.
    pub remaining_bytes: u64,
    /// The balancer's settings.
    pub balancer: Balancer,
}

/// A move of one partition or coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShardMove {
    /// The shard ID.
    pub shard: u64,
    /// The topic and the partition, or `None` for a coordinator.
    pub partition: Option<(String, PartitionId)>,
    /// Why it moves.
    pub reason: MoveReason,
    /// Its nodes before the move. For healing, those with an intact replica.
    pub from: Vec<NodeId>,
    /// Its nodes afterwards, the preferred leader first. Empty if no node can take a replica.
    pub to: Vec<NodeId>,
    /// `None` for healing, and for a move that has not started.
    pub start_time: Option<TimestampMs>,
    /// The size of one replica, or 0 if its leader did not respond.
    pub size_bytes: u64,
    /// An estimate of the bytes that the slowest new replica has.
    pub copied_bytes: u64,
    /// The recent rate of the copy.
    pub bytes_per_second: u64,
    /// The remaining time at that rate, or `None` while nothing is being copied.
    pub time_left: Option<Duration>,
    /// Why the move makes no progress.
    pub waiting: Option<String>,
}

/// The balancer's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Balancer {
    /// Whether it is switched on.
    pub is_enabled: bool,
    /// For how much longer it only replaces nodes that are down, because a move was cancelled.
    pub paused_for: Option<Duration>,
    /// The rate at which each node receives replicas. 0 is unlimited.
    pub bytes_per_second: u64,
}

/// A request for [`Admin::update_balancer`]. A field that is `None` keeps its value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BalancerUpdate {
    /// Switches the balancer on, which also ends a pause, or off. Running moves continue.
    pub enabled: Option<bool>,
    /// The rate at which each node receives replicas, for all moves and for healing: 64 KiB to 1 TiB, or 0 for no limit.
    pub bytes_per_second: Option<u64>,
}

/// The result of [`Admin::update_balancer`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BalancerPlan {
    /// The current settings.
    pub balancer: Balancer,
    /// For a dry run, the moves that the balancer would start if it were on.
    pub moves: Vec<ShardMove>,
    /// For a dry run, why nodes receive no replicas from the balancer.
    pub warnings: Vec<String>,
}

/// The result of [`Admin::cancel_move`] and [`Admin::cancel_all_moves`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CancelledMoves {
    /// The number of shards that are moving back.
    pub shards: u64,
    /// The moves that continue, and other effects that the operator may not expect.
    pub warnings: Vec<String>,
}

impl Admin {
    /// Lists the shards that are moving or healing, and those that a drain has yet to move.
    pub async fn list_moves(&self) -> Result<MoveList> {
        let response = anywhere(&self.client, Repeat::Freely, |channel| async move {
            cluster(channel).list_moves(v1::ListMovesRequest {}).await
        });
        let v1::ListMovesResponse { moves, total, remaining_bytes, balancer } = response.await?;
        Ok(MoveList {
            moves: moves.into_iter().map(ShardMove::from_wire).collect(),
            total: unsigned(total),
            remaining_bytes: unsigned(remaining_bytes),
            balancer: Balancer::from_wire(balancer.unwrap_or_default()),
        })
    }

    /// Moves a partition back to the nodes that its running move started from. Has no effect if it is not moving. Fails
    /// with `INVALID_ARGUMENT` for healing, a drain or a change of the replication factor.
    pub async fn cancel_move(&self, topic: &str, partition: PartitionId) -> Result<CancelledMoves> {
        let partition = Some(i32::try_from(partition.get()).unwrap_or(i32::MAX));
        self.send_cancel(v1::CancelMovesRequest { topic: topic.to_owned(), partition, all: false }).await
    }

    /// Cancels every move that can be cancelled. The warnings describe the others.
    pub async fn cancel_all_moves(&self) -> Result<CancelledMoves> {
        self.send_cancel(v1::CancelMovesRequest { all: true, ..v1::CancelMovesRequest::default() }).await
    }

    /// Changes the balancer's settings. With `validate_only`, changes nothing and returns the moves that it would start.
    pub async fn update_balancer(&self, update: BalancerUpdate, validate_only: bool) -> Result<BalancerPlan> {
        let repeat = if validate_only { Repeat::Freely } else { Repeat::IdempotentChange };
        let bytes_per_second = update.bytes_per_second.map(|rate| i64::try_from(rate).unwrap_or(i64::MAX));
        let response = anywhere(&self.client, repeat, |channel| {
            let request =
                v1::UpdateBalancerRequest { enabled: update.enabled, bytes_per_second, validate_only };
            async move { cluster(channel).update_balancer(request).await }
        });
        let v1::UpdateBalancerResponse { balancer, moves, warnings } = response.await?;
        Ok(BalancerPlan {
            balancer: Balancer::from_wire(balancer.unwrap_or_default()),
            moves: moves.into_iter().map(ShardMove::from_wire).collect(),
            warnings,
        })
    }

    async fn send_cancel(&self, request: v1::CancelMovesRequest) -> Result<CancelledMoves> {
        let response = anywhere(&self.client, Repeat::IdempotentChange, |channel| {
            let request = request.clone();
            async move { cluster(channel).cancel_moves(request).await }
        });
        let v1::CancelMovesResponse { shards, warnings } = response.await?;
        Ok(CancelledMoves { shards: unsigned(shards), warnings })
    }
}

impl Balancer {
    fn from_wire(wire: v1::Balancer) -> Self {
        Self {
            is_enabled: wire.enabled,
            paused_for: wire.paused_for.and_then(|pause| duration_from_wire("paused_for", pause).ok()),
            bytes_per_second: unsigned(wire.bytes_per_second),
        }
    }
}

impl ShardMove {
    fn from_wire(wire: v1::ShardMove) -> Self {
        let reason = match wire.reason() {
            Cause::Unspecified => MoveReason::Unknown,
            Cause::Manual => MoveReason::Manual,
            Cause::Drain => MoveReason::Drain,
            Cause::ReplicationFactor => MoveReason::ReplicationFactor,
            Cause::Cancel => MoveReason::Cancel,
            Cause::NodeDown => MoveReason::NodeDown,
            Cause::Racks => MoveReason::Racks,
            Cause::DiskUsage => MoveReason::DiskUsage,
            Cause::Balance => MoveReason::Balance,
            Cause::Healing => MoveReason::Healing,
        };
        let partition = PartitionId(u32::try_from(wire.partition).unwrap_or(0));
        Self {
            shard: unsigned(wire.shard_id),
            partition: Some((wire.topic, partition)).filter(|(topic, _)| !topic.is_empty()),
            reason,
            from: wire.from_node_ids.into_iter().filter_map(node_id).collect(),
            to: wire.to_node_ids.into_iter().filter_map(node_id).collect(),
            start_time: wire.start_time.and_then(|time| timestamp_from_wire("start_time", time).ok()),
            size_bytes: unsigned(wire.size_bytes),
            copied_bytes: unsigned(wire.copied_bytes),
            bytes_per_second: unsigned(wire.bytes_per_second),
            time_left: wire.time_left.and_then(|left| duration_from_wire("time_left", left).ok()),
            waiting: Some(wire.waiting).filter(|waiting| !waiting.is_empty()),
        }
    }
}
