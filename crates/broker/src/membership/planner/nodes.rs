//! Applies changes of the set of nodes: moves replicas, selects the controller's voters, and completes removals.

use crate::core::control::Error;
use crate::membership::MembershipManager;
use crate::membership::layout::{Layout, REPLACE_AFTER};
use flotilla_machine::controller::{Command, Controller};
use flotilla_types::{LogIndex, NodeId};

/// What a plan depends on besides the nodes' reports. Unlike a layout, its cost does not grow with the partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Fingerprint {
    version: LogIndex,
    /// The number of members in the routing table, which lags the controller.
    members: usize,
    /// The unreachable nodes, and whether each has exceeded `REPLACE_AFTER` and `node_down_after`.
    silent: Vec<(NodeId, bool, bool)>,
}

impl Fingerprint {
    pub fn of(manager: &MembershipManager) -> Self {
        let down_after = manager.core.config.balancer.node_down_after;
        let silent = manager
            .core
            .silences()
            .into_iter()
            .map(|(node, time)| (node, time >= REPLACE_AFTER, time >= down_after));
        Self {
            version: manager.core.read_controller(Controller::version).unwrap_or_default(),
            members: manager.core.routes().nodes.len(),
            silent: silent.collect(),
        }
    }

    /// Whether `earlier` differs only by topics that were created, updated or deleted. Their placement follows the same
    /// rules as a plan, so that they need none.
    pub fn follows(&self, earlier: &Self, manager: &MembershipManager) -> bool {
        let changed =
            || manager.core.read_controller(|state| state.changed_since(earlier.version)).ok().flatten();
        // A topic may have been placed on a node just before its drain began, or while it was down.
        let is_stable =
            || self.silent.is_empty() && manager.core.routes().nodes.values().all(|node| !node.is_draining);
        self == earlier
            || ((self.members, &self.silent) == (earlier.members, &earlier.silent)
                && is_stable()
                && changed()
                    .is_some_and(|changed| !(changed.has_moves || changed.has_nodes || changed.has_settings)))
    }
}

/// `idle` is the cluster as of the last round, if that round had no work.
pub(super) async fn plan_nodes(
    manager: &MembershipManager,
    idle: &mut Option<Fingerprint>,
) -> Result<(), Error> {
    let fingerprint = Fingerprint::of(manager);
    if idle.as_ref().is_some_and(|idle| fingerprint.follows(idle, manager)) {
        *idle = Some(fingerprint);
        return Ok(());
    }
    *idle = None;
    let mut layout = manager.layout()?;
    if !has_work(manager, &layout) {
        record(manager, Some(&layout));
        // A node may have connected or disconnected while the layout was read.
        *idle = (fingerprint == Fingerprint::of(manager)).then_some(fingerprint);
        return Ok(());
    }
    manager.check_disks(&mut layout).await;
    record(manager, Some(&layout));
    let _decision = manager.placement_decision.lock().await;
    // An operator may have cancelled a drain while the reports were collected.
    let disks = layout.nodes;
    let mut layout = manager.layout()?;
    layout.set_room(|id| disks.get(&id).filter(|node| !node.is_unreported).map(|node| node.has_room));
    // A removal changes the controller's replicas, which the next one must wait for.
    if let Some(&node) = layout.removable_nodes().first() {
        manager.core.command(Command::RemoveNode { node }).await?;
        tracing::info!(%node, "node removed from the cluster");
    }
    if let Some(voters) = layout.controller_voters(manager.core.info.id) {
        let names = voters.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        manager.core.command(Command::PlaceController { voters }).await?;
        tracing::info!(voters = names, "selected the controller's voters");
    }
    manager.start_moves(layout.required_moves(manager.core.config.moves.shards_max as usize)).await
}

/// A stable cluster needs no reports from its nodes.
fn has_work(manager: &MembershipManager, layout: &Layout) -> bool {
    let leaving = layout.leaving_nodes();
    layout.shards.values().any(|shard| shard.reason.is_some() || !shard.hosts.is_disjoint(&leaving))
        || !layout.removable_nodes().is_empty()
        || layout.controller_voters(manager.core.info.id).is_some()
        || layout.has_required_moves()
}

/// Only the controller's leader reports these metrics, so that their sum over all nodes is correct.
pub(super) fn record(manager: &MembershipManager, layout: Option<&Layout>) {
    let count = |count: fn(&Layout) -> usize| layout.map_or(0, count) as i64;
    let metrics = &manager.core.metrics;
    metrics.draining_nodes.set(count(|layout| layout.leaving_nodes().len()));
    metrics
        .moving_shards
        .set(count(|layout| layout.shards.values().filter(|shard| shard.reason.is_some()).count()));
    metrics.blocked_moves.set(count(|layout| layout.blocked().len()));
}
