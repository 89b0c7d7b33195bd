//! Lists the running moves, the shards that are healing, and those that a drain has yet to move.

use super::MembershipManager;
use super::balancer::BalancerStatus;
use super::copies::CopyProgress;
use super::layout::Layout;
use super::load::NodeLoad;
use crate::context::Context;
use crate::core::control::Error;
use flotilla_machine::controller::{Controller, MoveReason, PlannedMove};
pub use flotilla_types::api::MoveReason as MoveCause;
use flotilla_types::{NodeId, PartitionId, ShardId, TimestampMs, TopicName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The maximum number of moves in a shortened list.
const LISTED_MAX: usize = 1000;

fn cause(reason: MoveReason) -> MoveCause {
    match reason {
        MoveReason::Manual => MoveCause::Manual,
        MoveReason::Drain => MoveCause::Drain,
        MoveReason::ReplicationFactor => MoveCause::ReplicationFactor,
        MoveReason::Cancel => MoveCause::Cancel,
        MoveReason::NodeDown => MoveCause::NodeDown,
        MoveReason::Racks => MoveCause::Racks,
        MoveReason::DiskUsage => MoveCause::DiskUsage,
        MoveReason::Balance => MoveCause::Balance,
    }
}

/// A move of one partition or coordinator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveDescription {
    pub shard: ShardId,
    /// `None` for a coordinator.
    pub partition: Option<(TopicName, PartitionId)>,
    /// Why it moves.
    pub cause: MoveCause,
    /// Its nodes before the move. For healing, those with an intact replica.
    pub from: Vec<NodeId>,
    /// Its nodes afterwards, the preferred leader first. Empty if no node can take a replica.
    pub to: Vec<NodeId>,
    /// `None` for healing, and for a move that has not started.
    pub started_at: Option<TimestampMs>,
    /// The size of one replica. 0 if the leader did not respond.
    pub bytes: u64,
    /// An estimate of the bytes that the slowest new replica has.
    pub copied_bytes: u64,
    /// The recent rate of that replica.
    pub bytes_per_second: u64,
    /// Why the move makes no progress.
    pub waiting: Option<String>,
}

impl MoveDescription {
    /// At the recent rate. `None` while nothing is being copied.
    pub fn time_left(&self) -> Option<Duration> {
        let remaining = self.bytes.saturating_sub(self.copied_bytes);
        (self.bytes_per_second > 0).then(|| Duration::from_secs(remaining.div_ceil(self.bytes_per_second)))
    }

    pub(super) fn planned(
        controller: &Controller,
        planned: PlannedMove,
        sizes: &BTreeMap<ShardId, u64>,
    ) -> Self {
        let PlannedMove { shard, from, to, reason } = planned;
        Self {
            shard,
            partition: controller.partition_of(shard).map(|(topic, partition, _)| (topic.clone(), partition)),
            cause: cause(reason),
            from,
            to,
            started_at: None,
            bytes: sizes.get(&shard).copied().unwrap_or(0),
            copied_bytes: 0,
            bytes_per_second: 0,
            waiting: None,
        }
    }
}

/// The moves of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveList {
    /// Those that are copying, then the blocked ones, then the others.
    pub moves: Vec<MoveDescription>,
    /// The number of moves, including those that are not listed.
    pub total: u64,
    /// The bytes that all of them have yet to copy.
    pub remaining_bytes: u64,
    /// The balancer's settings.
    pub balancer: BalancerStatus,
}

impl MoveList {
    /// Keeps the first 1,000 moves, for a reader that also receives their total.
    #[must_use]
    pub fn shortened(mut self) -> Self {
        self.moves.truncate(LISTED_MAX);
        self
    }
}

impl MembershipManager {
    pub async fn list_moves(&self, _context: &Context) -> Result<MoveList, Error> {
        self.core.counted(self.try_list_moves().await)
    }

    async fn try_list_moves(&self) -> Result<MoveList, Error> {
        self.core.freshen().await?;
        self.describe_moves(&self.loads().await)
    }

    pub(crate) fn describe_moves(&self, loads: &BTreeMap<NodeId, NodeLoad>) -> Result<MoveList, Error> {
        let layout = self.layout_with(loads)?;
        let sizes: BTreeMap<ShardId, u64> =
            loads.values().flat_map(|load| load.sizes.iter().copied()).collect();
        let copies: BTreeMap<ShardId, CopyProgress> =
            loads.values().flat_map(|load| load.copies.iter().copied()).collect();
        let pending = pending_moves(&layout);
        let mut moves: Vec<MoveDescription> = self.core.read_controller(|controller| {
            pending.into_iter().map(|planned| describe(controller, &layout, planned, &sizes)).collect()
        })?;
        for described in &mut moves {
            let Some(copy) = copies.get(&described.shard) else { continue };
            described.copied_bytes = copy.copied_bytes.min(described.bytes);
            described.bytes_per_second = copy.bytes_per_second;
            if let Some(node) = copy.queued_on.filter(|_| described.waiting.is_none()) {
                let most = self.core.config.moves.large_copies_max;
                described.waiting =
                    Some(format!("queued: node {node} receives at most {most} large replicas at once"));
            }
        }
        let remaining_bytes = moves.iter().map(|described| described.bytes - described.copied_bytes).sum();
        let total = moves.len() as u64;
        moves.sort_by_cached_key(|described| {
            let is_blocked = layout.blocker(described.shard).is_some();
            (described.bytes_per_second == 0, !is_blocked, described.waiting.is_some())
        });
        Ok(MoveList { moves, total, remaining_bytes, balancer: self.balancer_status() })
    }
}

/// The shards that are moving or must leave a node. The target of a move that has not started is a forecast.
fn pending_moves(layout: &Layout) -> Vec<PlannedMove> {
    let leaving = layout.leaving_nodes();
    let forecast = if leaving.is_empty() { Vec::new() } else { layout.clone().required_moves(usize::MAX) };
    let mut forecast: BTreeMap<ShardId, Vec<NodeId>> =
        forecast.into_iter().map(|planned| (planned.shard, planned.to)).collect();
    let pending =
        layout.shards.iter().filter(|(_, shard)| shard.is_moving || !shard.hosts.is_disjoint(&leaving));
    let planned = pending.map(|(id, shard)| {
        let to = if shard.is_moving { shard.target.clone() } else { forecast.remove(id).unwrap_or_default() };
        PlannedMove {
            shard: *id,
            from: shard.target.clone(),
            to,
            reason: shard.reason.unwrap_or(MoveReason::Drain),
        }
    });
    planned.collect()
}

fn describe(
    controller: &Controller,
    layout: &Layout,
    planned: PlannedMove,
    sizes: &BTreeMap<ShardId, u64>,
) -> MoveDescription {
    let id = planned.shard;
    let shard = &layout.shards[&id];
    let mut described = MoveDescription::planned(controller, planned, sizes);
    described.waiting = layout.blocker(id).map(|blocker| blocker.to_string());
    if let Some(running) = controller.running_move(id) {
        described.started_at = Some(running.started_at);
        // The origin of a move back is its target.
        described.from = match running.reason {
            MoveReason::Cancel => shard.hosts.iter().copied().collect(),
            _ => running.origin.clone(),
        };
    } else if shard.is_moving && shard.reason.is_none() {
        described.cause = MoveCause::Healing;
        described.from = shard.voters.iter().copied().collect();
    } else if !shard.is_moving && described.waiting.is_none() {
        described.waiting = Some("not started: other shards move first".to_owned());
    }
    described
}
