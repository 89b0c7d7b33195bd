//! Runs the balancer: decides when a round is due, collects the nodes' loads, and starts the moves.

use super::nodes::Fingerprint;
use crate::core::control::Error;
use crate::membership::MembershipManager;
use crate::membership::balancer::{BalancerStatus, Observed};
use crate::membership::layout::{DiskReport, Layout, Policy, Usage};
use flotilla_types::{Monotonic, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// The balancer's state on the controller's leader. A new leader starts without it.
#[derive(Debug, Default)]
pub(super) struct ReplicaPlanner {
    /// When each node was last seen gaining or losing a replica.
    changed_at: BTreeMap<NodeId, Monotonic>,
    /// The cluster, its settled nodes and whether the balancer was active, when the last round found nothing to do.
    balanced: Option<(Fingerprint, BTreeSet<NodeId>, bool)>,
    /// When the loads were last collected.
    measured_at: Option<Monotonic>,
    /// Whether that round started moves, or had to wait for running moves or for reports.
    is_unfinished: bool,
}

impl ReplicaPlanner {
    pub async fn plan(
        &mut self,
        manager: &MembershipManager,
        settled: BTreeSet<NodeId>,
    ) -> Result<(), Error> {
        let (now, status) = (manager.core.clock.monotonic(), manager.balancer_status());
        manager.core.metrics.balancer_enabled.set(i64::from(status.is_enabled));
        self.observe(manager, settled.clone(), now);
        if !status.is_enabled {
            self.balanced = None;
            return Ok(());
        }
        let state = (Fingerprint::of(manager), settled, status.is_active());
        let is_due = self.is_unfinished
            || self.measured_at.is_none_or(|at| now.since(at) >= manager.core.config.balancer.interval);
        let is_changed = self.balanced.as_ref().is_none_or(|(cluster, settled, is_active)| {
            (settled, *is_active) != (&state.1, state.2) || !state.0.follows(cluster, manager)
        });
        if is_due || (is_changed && may_have_work(manager, &state.1, status)?) {
            self.balanced = None;
            self.is_unfinished = self.balance(manager).await?;
            self.measured_at = Some(now);
        }
        self.balanced = Some(state);
        Ok(())
    }

    fn observe(&mut self, manager: &MembershipManager, settled: BTreeSet<NodeId>, now: Monotonic) {
        for set in manager.moving_shards().into_iter().filter_map(|shard| manager.core.replica_set(shard)) {
            let target = set.target();
            let changing = set.members.iter().filter(|member| member.is_voter != target.contains(&member.id));
            // A move that waits for an offline node changes no disk.
            if target.iter().all(|id| manager.core.is_online(id.node)) {
                self.changed_at.extend(changing.map(|member| (member.id.node, now)));
            }
        }
        self.changed_at.retain(|_, at| now.since(*at) <= manager.core.config.balance_delay);
        *manager.observed.lock() = Observed { settled, changing: self.changed_at.keys().copied().collect() };
    }

    /// One round with the nodes' loads. Returns whether another one should follow without delay.
    async fn balance(&mut self, manager: &MembershipManager) -> Result<bool, Error> {
        let loads = manager.loads().await;
        let _decision = manager.placement_decision.lock().await;
        // An operator may have switched the balancer off or cancelled a move while the loads were collected.
        let status = manager.balancer_status();
        if !status.is_enabled {
            return Ok(false);
        }
        let (mut layout, usage, policy) =
            (manager.layout_with(&loads)?, manager.balancer_usage(&loads), current_policy(manager, status));
        let is_busy = layout.running_moves() > 0;
        let is_complete = is_complete(&layout, &usage);
        // A round over very many partitions would delay the other tasks of its thread.
        let Ok(moves) = manager.core.pool.run(move || layout.balance(&usage, policy)).await else {
            return Ok(true);
        };
        if moves.is_empty() {
            if status.is_active() && !is_busy && is_complete {
                manager.note_even_leaders().await?;
            }
            return Ok(is_busy || !is_complete);
        }
        // A short move can complete before the next round observes it.
        let now = manager.core.clock.monotonic();
        for planned in &moves {
            let nodes = planned.from.iter().chain(&planned.to);
            let changing = nodes.filter(|node| planned.from.contains(node) != planned.to.contains(node));
            self.changed_at.extend(changing.map(|node| (*node, now)));
        }
        manager.start_moves(moves).await?;
        Ok(true)
    }
}

/// A paused balancer only replaces the replicas of nodes that are down, because lost redundancy must not wait.
fn current_policy(manager: &MembershipManager, status: BalancerStatus) -> Policy {
    let policy = manager.balancer_policy();
    if status.is_active() { policy } else { Policy { moves_max: 0, spreads_leaders: false, ..policy } }
}

/// Whether the placement alone suggests a move. Disk usage and bytes are checked only every `balancer.interval`.
fn may_have_work(
    manager: &MembershipManager,
    settled: &BTreeSet<NodeId>,
    status: BalancerStatus,
) -> Result<bool, Error> {
    let (mut layout, policy) = (manager.layout()?, current_policy(manager, status));
    let usage = Usage {
        disks: settled.iter().map(|node| (*node, DiskReport::default())).collect(),
        sizes: layout.shards.keys().map(|shard| (*shard, 0)).collect(),
    };
    Ok(policy.spreads_leaders || !layout.balance(&usage, policy).is_empty())
}

/// Whether every node and every shard that could report has done so.
fn is_complete(layout: &Layout, usage: &Usage) -> bool {
    let mut online = layout.nodes.iter().filter(|(_, node)| node.is_active() && node.is_online());
    online.all(|(id, _)| usage.disks.contains_key(id))
        && layout.shards.iter().all(|(id, shard)| usage.sizes.contains_key(id) || !layout.has_majority(shard))
}
