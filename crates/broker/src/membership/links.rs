//! Moves leaders away from a broken link between two running nodes.
//!
//! An election needs only a majority, but transactions, groups and dead letters need the leaders of different shards to reach
//! each other. Both nodes of the link therefore hand their leaderships to nodes that reach both of them.
//!
//! Relaying requests through a third node would not suffice: the cut-off node would still not learn of new leaders, or
//! receive the controller's log. The cost is that with three nodes, one of them leads everything until the link returns.

use super::MembershipManager;
use crate::core::control::reports::NodeReport;
use flotilla_types::{Monotonic, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(500);

impl MembershipManager {
    pub(crate) async fn run_link_checks(self: Arc<Self>) {
        let mut since: BTreeMap<NodeId, Monotonic> = BTreeMap::new();
        while !self.core.config.link_timeout.is_zero() {
            tokio::time::sleep(INTERVAL).await;
            let (members, unreachable) = (self.core.routes().nodes.clone(), self.core.unreachable_members());
            let others: Vec<NodeId> =
                members.keys().copied().filter(|node| self.may_reach_any(*node, &unreachable)).collect();
            let reports = self.core.reports(others, Some(&BTreeSet::new())).await;
            // A node that is cut off from a majority counts as down.
            let is_running = |node: &NodeId| {
                let witnesses = reports.values().filter(|report| reaches(report, *node)).count();
                witnesses > 0 && 2 * (witnesses + 1) > members.len()
            };
            let now = self.core.clock.monotonic();
            since = unreachable
                .into_iter()
                .filter(is_running)
                .map(|node| (node, *since.get(&node).unwrap_or(&now)))
                .collect();
            let cut = since.iter().filter(|(_, at)| now.since(**at) >= self.core.config.link_timeout);
            self.handle_cut_links(cut.map(|(node, _)| *node).collect(), &reports).await;
        }
    }

    /// While a node is down, the liveness frames of the others show that, and no reports are needed.
    fn may_reach_any(&self, peer: NodeId, nodes: &BTreeSet<NodeId>) -> bool {
        if nodes.is_empty() || peer == self.core.info.id || !self.core.is_online(peer) {
            return false;
        }
        let faults = self.core.serving().ok().and_then(|serving| serving.host.faults_seen_by(peer));
        faults.is_none_or(|faults| nodes.iter().any(|node| !faults.contains_key(node)))
    }

    async fn handle_cut_links(&self, cut: BTreeSet<NodeId>, reports: &BTreeMap<NodeId, NodeReport>) {
        let before = std::mem::replace(&mut *self.core.notices.cut_links.lock(), cut.clone());
        self.core.metrics.cut_links.set(cut.len() as i64);
        for peer in cut.difference(&before) {
            tracing::warn!(%peer, "other nodes can reach this peer, but this node cannot; handing over leaderships");
        }
        let is_connected =
            |report: &&NodeReport| report.has_room() && cut.iter().all(|node| reaches(report, *node));
        let targets: BTreeSet<NodeId> =
            reports.values().filter(is_connected).map(|report| report.node).collect();
        let Some(serving) =
            self.core.serving.as_ref().ok().filter(|_| !cut.is_empty() && !targets.is_empty())
        else {
            return;
        };
        serving.host.hand_over(&|node| targets.contains(&node)).await;
    }
}

fn reaches(report: &NodeReport, node: NodeId) -> bool {
    report.unreachable.as_ref().is_some_and(|unreachable| !unreachable.contains(&node))
}
