//! The balancer's cluster-wide settings, its inputs, and the request that changes the settings or previews its moves.
//!
//! The controller does not record who chose a preferred leader. An automatic move therefore marks the leaders as uneven, and
//! the balancer changes them only until they are even again, which can undo an operator's choice. A cancellation pauses the
//! whole balancer, which would otherwise choose another shard for the same purpose. Only moves away from a node that is down
//! start during the pause, because they restore redundancy.

use super::MembershipManager;
use super::layout::{DiskReport, Policy, Usage};
use super::load::NodeLoad;
use super::move_list::MoveDescription;
use crate::context::Context;
use crate::core::control::{ControllerLeader, Error};
use crate::forward::{Component, Retry, Wire, declare_request};
use flotilla_machine::controller::{Command, MoveReason, PlannedMove};
use flotilla_types::bytesize::ByteSize;
use flotilla_types::{LogIndex, NodeId, TimestampMs};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// `true` or `false`. Without it, `broker.balancer.enabled` applies.
const ENABLED: &str = "balancer.enabled";
/// Without it, `raft.catch_up_bytes_per_second` applies.
const RATE: &str = "moves.bytes_per_second";
/// When an operator last cancelled one of the balancer's moves.
const CANCELLED_AT: &str = "balancer.cancelled_at";
/// Set from the start of an automatic move until the preferred leaders are even again.
const LEADERS_DUE: &str = "balancer.leaders_due";

/// A lower rate is most likely a missing unit.
const RATE_MIN: ByteSize = ByteSize(64 << 10);
const RATE_MAX: ByteSize = ByteSize(1 << 40);
/// The maximum number of moves that a dry run plans.
const PREVIEW_MAX: usize = 1000;

/// A change of the balancer's settings. Retries are safe.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateBalancer {
    /// Switches it on, which also ends a pause, or off. Running moves continue.
    pub enabled: Option<bool>,
    /// The rate at which each node receives replicas, for all moves and for healing. 0 is unlimited.
    pub bytes_per_second: Option<u64>,
    /// Change nothing, and return the moves that the balancer would start if it were on.
    pub validate_only: bool,
}

impl fmt::Display for UpdateBalancer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.enabled.map(|enabled| String::from(if enabled { "on" } else { "off" }));
        let rate = self.bytes_per_second.map(|rate| format!("rate {}", ByteSize(rate)));
        let changes: Vec<String> = state.into_iter().chain(rate).collect();
        if changes.is_empty() { f.write_str("no change") } else { f.write_str(&changes.join(", ")) }
    }
}

/// The balancer's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BalancerStatus {
    /// Whether it is switched on.
    pub is_enabled: bool,
    /// For how much longer it only replaces nodes that are down, because a move was cancelled.
    pub paused_for: Option<Duration>,
    /// The rate at which each node receives replicas. 0 is unlimited.
    pub bytes_per_second: u64,
}

impl BalancerStatus {
    /// Whether it is switched on and not paused.
    pub fn is_active(&self) -> bool {
        self.is_enabled && self.paused_for.is_none()
    }
}

/// The response to [`UpdateBalancer`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BalancerPlan {
    /// The current settings.
    pub status: BalancerStatus,
    /// For a dry run: the next moves, at most 1,000 that copy data.
    pub moves: Vec<MoveDescription>,
    /// For a dry run: why nodes do not receive their share of the replicas.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// What the planner on the controller's leader has observed of the nodes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Observed {
    /// Online for at least `balance_delay`.
    pub settled: BTreeSet<NodeId>,
    /// Gaining or losing a replica within that time.
    pub changing: BTreeSet<NodeId>,
}

declare_request! {
    type UpdateBalancer;
    wire: Wire::new("UpdateBalancer", "BalancerPlan"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |request| if request.validate_only { Retry::Safe } else { Retry::InDoubt },
    handle: |request, manager: &MembershipManager| -> (BalancerPlan, LogIndex) {
        let plan = manager.update_balancer_here(request).await?;
        Ok((plan, manager.core.done().version))
    }
}

impl MembershipManager {
    pub async fn update_balancer(
        &self,
        context: &Context,
        request: UpdateBalancer,
    ) -> Result<BalancerPlan, Error> {
        self.core.counted(self.try_update_balancer(context, request).await)
    }

    async fn try_update_balancer(
        &self,
        context: &Context,
        request: UpdateBalancer,
    ) -> Result<BalancerPlan, Error> {
        if let Some(rate) = request.bytes_per_second
            && rate != 0
            && !(RATE_MIN.0..=RATE_MAX.0).contains(&rate)
        {
            let expected = format!("expected {RATE_MIN} to {RATE_MAX}, or 0 for no limit");
            return Err(Error::invalid("bytes_per_second", rate, expected));
        }
        let (plan, version) = self.call(request).await?;
        if !request.validate_only {
            tracing::info!(%request, client = %context.client, "balancer updated");
            self.core.await_version(version, self.core.config.create_wait).await;
        }
        Ok(plan)
    }

    async fn update_balancer_here(&self, request: UpdateBalancer) -> Result<BalancerPlan, Error> {
        self.core.confirmed_controller().await?;
        if request.validate_only {
            return self.preview_balancer().await;
        }
        // No move starts after the response to "off".
        let _decision = self.placement_decision.lock().await;
        if let Some(rate) = request.bytes_per_second {
            self.set_cluster_setting(RATE, Some(rate.to_string())).await?;
        }
        if let Some(enabled) = request.enabled {
            self.set_cluster_setting(ENABLED, Some(enabled.to_string())).await?;
            self.set_cluster_setting(CANCELLED_AT, None).await?;
        }
        Ok(BalancerPlan { status: self.balancer_status(), moves: Vec::new(), warnings: Vec::new() })
    }

    async fn preview_balancer(&self) -> Result<BalancerPlan, Error> {
        let loads = self.loads().await;
        let (mut layout, usage) = (self.layout_with(&loads)?, self.balancer_usage(&loads));
        let warnings = layout.excluded_nodes(&usage, self.balancer_policy());
        layout.required_moves(usize::MAX);
        let most = layout.running_moves() + PREVIEW_MAX;
        let moves =
            layout.balance(&usage, Policy { repairs_max: most, moves_max: most, ..self.balancer_policy() });
        let moves: Vec<MoveDescription> = self.core.read_controller(|controller| {
            moves
                .into_iter()
                .map(|planned| MoveDescription::planned(controller, planned, &usage.sizes))
                .collect()
        })?;
        Ok(BalancerPlan { status: self.balancer_status(), moves, warnings })
    }

    /// According to this node's replica of the controller.
    pub(crate) fn balancer_status(&self) -> BalancerStatus {
        let cancelled_at: Option<TimestampMs> = self.cluster_setting(CANCELLED_AT);
        // A clock that was set back must not extend the pause without bound.
        let elapsed = cancelled_at.map(|at| Duration::from_millis(self.core.clock.wall().abs_diff(at)));
        let left =
            elapsed.map(|elapsed| self.core.config.balancer.pause_after_cancel.saturating_sub(elapsed));
        BalancerStatus {
            is_enabled: self.cluster_setting(ENABLED).unwrap_or(self.core.config.balancer.enabled),
            paused_for: left.filter(|left| !left.is_zero()),
            bytes_per_second: self.move_rate(),
        }
    }

    /// The bytes per second that each node receives. 0 is unlimited.
    pub(crate) fn move_rate(&self) -> u64 {
        let default = || self.core.serving().map_or(0, |serving| serving.host.catch_up_limit());
        self.cluster_setting(RATE).unwrap_or_else(default)
    }

    pub(crate) fn balancer_policy(&self) -> Policy {
        let (balancer, shards_max) = (&self.core.config.balancer, self.core.config.moves.shards_max);
        Policy {
            node_down_after: balancer.node_down_after,
            disk_percent: u64::from(balancer.disk_percent),
            repairs_max: shards_max as usize,
            moves_max: balancer.moves_max.min(shards_max) as usize,
            spreads_leaders: self.cluster_setting(LEADERS_DUE).unwrap_or(false),
        }
    }

    pub(crate) fn balancer_usage(&self, loads: &BTreeMap<NodeId, NodeLoad>) -> Usage {
        let Observed { settled, changing } = self.observed.lock().clone();
        let disks = loads.iter().filter(|(node, _)| settled.contains(node)).map(|(node, load)| {
            let (used, total) = (load.disk_total.saturating_sub(load.disk_free), load.disk_total);
            (*node, DiskReport { used, total, is_stale: changing.contains(node) })
        });
        Usage {
            disks: disks.collect(),
            sizes: loads.values().flat_map(|load| load.sizes.iter().copied()).collect(),
        }
    }

    pub(super) async fn pause_balancer(&self) -> Result<(), Error> {
        self.set_cluster_setting(CANCELLED_AT, Some(self.core.clock.wall().to_string())).await
    }

    /// Allows the balancer to change preferred leaders if these moves disturb their spread.
    pub(super) async fn expect_uneven_leaders(&self, moves: &[PlannedMove]) -> Result<(), Error> {
        let is_automatic =
            |planned: &PlannedMove| !matches!(planned.reason, MoveReason::Manual | MoveReason::Cancel);
        if moves.iter().any(is_automatic) {
            self.set_cluster_setting(LEADERS_DUE, Some(true.to_string())).await?;
        }
        Ok(())
    }

    pub(crate) async fn note_even_leaders(&self) -> Result<(), Error> {
        self.set_cluster_setting(LEADERS_DUE, None).await
    }

    fn cluster_setting<T: FromStr>(&self, name: &str) -> Option<T> {
        self.core
            .read_controller(|controller| controller.settings().get(name)?.parse::<T>().ok())
            .ok()
            .flatten()
    }

    async fn set_cluster_setting(&self, name: &str, value: Option<String>) -> Result<(), Error> {
        if self.cluster_setting::<String>(name) != value {
            self.core.command(Command::SetSetting { name: name.to_owned(), value }).await?;
        }
        Ok(())
    }
}
