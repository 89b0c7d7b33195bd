//! Lists the nodes with their state and load.

use super::MembershipManager;
use super::layout::Layout;
use crate::context::Context;
use crate::core::control::Error;
use crate::core::control::reports::NodeReport;
use flotilla_machine::controller::NodeState;
pub use flotilla_types::api::ControllerRole;
pub use flotilla_types::api::NodeState as NodeStatus;
use flotilla_types::{NodeId, ShardId};
use std::collections::BTreeMap;

/// A node, as an operator sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeDescription {
    pub node: NodeId,
    /// Its address for clients. Empty for an approved node that has never joined.
    pub client: String,
    /// Its address for peers.
    pub peer: String,
    /// Its failure domain, or empty.
    pub rack: String,
    /// Its state.
    pub status: NodeStatus,
    /// Whether the responding node can reach it.
    pub is_online: bool,
    /// Its replicas of partitions and coordinators, including those that are moving.
    pub replicas: u64,
    /// How many of them it leads.
    pub leaders: u64,
    /// The size of its partitions, as their leaders report it.
    pub bytes: u64,
    /// The free and the total bytes of its disk. `None` if it did not respond.
    pub disk: Option<(u64, u64)>,
    /// `None` unless it is a member.
    pub controller: Option<ControllerRole>,
    /// The version of its build. Empty if it did not respond or is too old to report it.
    pub version: String,
    /// Whether it reported an unoptimized build.
    pub is_unoptimized: bool,
}

impl MembershipManager {
    /// Uses this node's state without confirming it, so that it also works while the controller has no leader.
    pub async fn list_nodes(&self, _context: &Context) -> Result<Vec<NodeDescription>, Error> {
        let layout = self.core.counted(self.layout())?;
        let online: Vec<NodeId> =
            layout.nodes.keys().copied().filter(|node| layout.is_online(*node)).collect();
        let reports = self.core.reports(online, None).await;
        self.describe_nodes(&layout, &reports)
    }

    pub(crate) fn describe_nodes(
        &self,
        layout: &Layout,
        reports: &BTreeMap<NodeId, NodeReport>,
    ) -> Result<Vec<NodeDescription>, Error> {
        let (states, known) =
            self.core.read_controller(|state| (state.node_states(), state.nodes().clone()))?;
        let led = reports.values().flat_map(|report| &report.led);
        let sizes: BTreeMap<ShardId, u64> = led.map(|state| (state.shard, state.size_bytes)).collect();
        let describe = |(node, state): (NodeId, NodeState)| {
            let (known, report) = (known.get(&node), reports.get(&node));
            let hosted = || layout.shards.iter().filter(|(_, shard)| shard.hosts.contains(&node));
            NodeDescription {
                node,
                client: known.map(|known| known.client.clone()).unwrap_or_default(),
                peer: known.map(|known| known.peer.clone()).unwrap_or_default(),
                rack: known.and_then(|known| known.rack.clone()).unwrap_or_default(),
                status: self.status(layout, node, state),
                is_online: layout.is_online(node),
                replicas: hosted().count() as u64,
                leaders: report.map_or(0, |report| report.led.len() as u64),
                bytes: hosted().filter_map(|(id, _)| sizes.get(id)).sum(),
                disk: report.map(|report| (report.disk_free, report.disk_total)),
                controller: layout.nodes.contains_key(&node).then(|| self.controller_role(layout, node)),
                version: report.map(|report| report.version.clone()).unwrap_or_default(),
                is_unoptimized: report.is_some_and(|report| report.is_unoptimized),
            }
        };
        Ok(states.into_iter().map(describe).collect())
    }

    fn status(&self, layout: &Layout, node: NodeId, state: NodeState) -> NodeStatus {
        match state {
            NodeState::Approved => NodeStatus::Approved,
            NodeState::Active
                if self.core.routes().healing.values().any(|shard| shard.rebuilding.contains(&node)) =>
            {
                NodeStatus::Healing
            }
            NodeState::Active => NodeStatus::Active,
            NodeState::Draining if layout.is_drained(node) => NodeStatus::Drained,
            NodeState::Draining => NodeStatus::Draining,
            NodeState::Removing => NodeStatus::Removing,
            NodeState::Removed => NodeStatus::Removed,
        }
    }

    fn controller_role(&self, layout: &Layout, node: NodeId) -> ControllerRole {
        if self.core.controller_leader() == Some(node) && layout.is_online(node) {
            ControllerRole::Leader
        } else if layout.controller.voters.contains(&node) {
            ControllerRole::Voter
        } else {
            ControllerRole::Learner
        }
    }
}
