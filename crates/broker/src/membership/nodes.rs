//! Requests to drain, remove and approve nodes. They only record the node's state; the planner moves the replicas.
//!
//! A new leader of the controller therefore continues a drain, and a failed destination is replaced. The planner checks each
//! request first, but that is no reservation: a node that fails later can still block the drain.

use super::MembershipManager;
use super::layout::{COORDINATOR_REPLICAS, Layout};
use crate::context::Context;
use crate::core::control::reports::NodeReport;
use crate::core::control::{ControllerLeader, Error, read_state};
use crate::forward::{Component, RequestError, Retry, Wire, declare_request};
use flotilla_machine::controller::{Command, Controller, Move, MoveReason, NodeState, PlannedMove};
use flotilla_types::{Failure, LogIndex, NodeId, Reason};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// The maximum number of nodes in one request.
const NODES_MAX: usize = 100;

/// What to do with a set of nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeAction {
    /// Move all replicas to other nodes. The nodes remain members.
    Drain,
    /// Drain the nodes, and then remove them.
    Remove,
    /// End a drain or an unfinished removal, and revert its running moves.
    Cancel,
    /// Allow nodes to join that need approval.
    Approve,
}

/// A request to change the state of nodes. It applies to all of them or to none, and retries are safe.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeNodes {
    pub nodes: BTreeSet<NodeId>,
    pub action: NodeAction,
    /// Check the request, but change nothing.
    pub validate_only: bool,
}

impl fmt::Display for ChangeNodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let action = match self.action {
            NodeAction::Drain => "drain",
            NodeAction::Remove => "remove",
            NodeAction::Cancel => "cancel the drain of",
            NodeAction::Approve => "approve",
        };
        write!(f, "{action} {}", node_names(&self.nodes))
    }
}

/// The effects of a [`ChangeNodes`] request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePlan {
    /// The number of partitions and coordinators that move.
    pub shards: u64,
    /// Effects that the operator may not expect.
    pub warnings: Vec<String>,
}

declare_request! {
    type ChangeNodes;
    wire: Wire::new("ChangeNodes", "NodePlan"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |request| if request.validate_only { Retry::Safe } else { Retry::InDoubt },
    handle: |request, manager: &MembershipManager| -> (NodePlan, LogIndex) {
        let plan = manager.change_nodes_here(&request).await?;
        Ok((plan, manager.core.done().version))
    }
}

impl MembershipManager {
    pub async fn change_nodes(&self, context: &Context, request: ChangeNodes) -> Result<NodePlan, Error> {
        self.core.counted(self.try_change_nodes(context, request).await)
    }

    async fn try_change_nodes(&self, context: &Context, request: ChangeNodes) -> Result<NodePlan, Error> {
        check_count(&request.nodes)?;
        self.core.serving().map_err(Error::quarantined)?;
        self.check_controller_majority(&request)?;
        let (plan, version) = self.call(request.clone()).await?;
        if !request.validate_only {
            tracing::info!(%request, shards = plan.shards, client = %context.client, "node state changed");
            self.core.await_version(version, self.core.config.create_wait).await;
        }
        Ok(plan)
    }

    /// Without this check, a request to remove a lost majority would wait for a leader that cannot be elected.
    fn check_controller_majority(&self, request: &ChangeNodes) -> Result<(), Error> {
        let layout = self.layout()?;
        let offline = layout.controller.voters.iter().copied().filter(|node| !layout.is_online(*node));
        let offline: BTreeSet<NodeId> = offline.collect();
        let is_leaving = matches!(request.action, NodeAction::Drain | NodeAction::Remove);
        if is_leaving && !layout.has_majority(&layout.controller) && !offline.is_disjoint(&request.nodes) {
            let offline = node_names(&offline);
            return Err(Error::Refused(format!(
                "cannot {request}: a majority of the controller's voters is offline; start {offline}"
            )));
        }
        Ok(())
    }

    async fn change_nodes_here(&self, request: &ChangeNodes) -> Result<NodePlan, Error> {
        let _decision = self.placement_decision.lock().await;
        let controller = self.core.confirmed_controller().await?;
        let (nodes, state) = read_state(&controller, |state| affected(state, request))??;
        let mut layout = self.layout()?;
        let (plan, moves) = match request.action {
            NodeAction::Approve => (NodePlan::default(), Vec::new()),
            NodeAction::Cancel => {
                let moves = read_state(&controller, |state| reverted_moves(state, &mut layout, &nodes))?;
                (NodePlan { shards: moves.len() as u64, warnings: Vec::new() }, moves)
            }
            NodeAction::Drain | NodeAction::Remove => {
                self.check_disks(&mut layout).await;
                (self.plan_drain(layout, request, &nodes)?, Vec::new())
            }
        };
        if !request.validate_only && !nodes.is_empty() {
            self.core.command(Command::SetNodeState { nodes: nodes.into_iter().collect(), state }).await?;
            self.start_moves(moves).await?;
        }
        Ok(plan)
    }

    /// Refuses a drain that could not complete with the nodes as they are now. `new` are the nodes whose state changes.
    fn plan_drain(
        &self,
        mut layout: Layout,
        request: &ChangeNodes,
        new: &BTreeSet<NodeId>,
    ) -> Result<NodePlan, Error> {
        for id in new {
            layout.nodes.entry(*id).and_modify(|node| node.state = NodeState::Draining);
        }
        let active = layout.active_nodes();
        if active == 0 {
            return Err(Error::Refused(format!(
                "cannot {request}: no active node would remain; add a node first"
            )));
        }
        // A repeated request only resumes the display of progress, so it must not fail while the drain waits.
        let leaving = if new.is_empty() { BTreeSet::new() } else { layout.leaving_nodes() };
        // An earlier drain may need these nodes as its destinations.
        let checked = layout.shards_on(&leaving).filter(|(id, shard)| {
            !shard.hosts.is_disjoint(new) || (id.is_partition() && shard.target.len() > active)
        });
        let mut blocked = checked.filter_map(|(id, _)| Some((id, layout.blocker(id)?))).collect::<Vec<_>>();
        blocked.sort_by_key(|(id, _)| !id.is_partition());
        if let Some((shard, blocker)) = blocked.first() {
            let (name, count) = (self.core.routes().shard_name(*shard), blocked.len());
            let total = if count > 1 { format!(" ({count} shards are affected)") } else { String::new() };
            return Err(Error::Refused(format!("cannot {request}: {name} cannot move: {blocker}{total}")));
        }
        let added = layout.shards_on(&leaving).filter(|(id, _)| id.is_partition());
        let needed =
            added.flat_map(|(_, shard)| &shard.target).filter(|node| leaving.contains(node)).count() as u64;
        if let Some(free) = layout.free_replicas().filter(|free| *free < needed) {
            return Err(Error::Refused(format!(
                "cannot {request}: {needed} replicas must move, but the memory of the other nodes has room for {free}; \
                 add nodes or memory, or raise broker.replicas_max"
            )));
        }
        let shards = || layout.shards_on(&request.nodes);
        let shrinks = shards().any(|(id, shard)| !id.is_partition() && shard.target.len() > active);
        let warning = format!(
            "the controller and the coordinators will have {active} instead of {COORDINATOR_REPLICAS} replicas, and will not \
             tolerate the failure of a node"
        );
        let warnings = if shrinks && active < COORDINATOR_REPLICAS { vec![warning] } else { Vec::new() };
        Ok(NodePlan { shards: shards().count() as u64, warnings })
    }

    /// Refuses a node that is not and never was a member, and is not approved.
    pub(super) fn check_known(&self, nodes: &BTreeSet<NodeId>) -> Result<(), Error> {
        self.core.read_controller(|controller| {
            let unknown = nodes.iter().find(|node| controller.node_state(**node).is_none());
            unknown.map_or(Ok(()), |node| Err(unknown_node(*node, &controller.members())))
        })?
    }

    /// The nodes and replicas according to this node's replica of the controller. All nodes have room until
    /// [`Layout::set_room`] is called.
    pub(crate) fn layout(&self) -> Result<Layout, Error> {
        self.core.serving().map_err(Error::quarantined)?;
        let mut layout = self
            .core
            .read_controller(|controller| Layout::new(controller, self.core.node_layouts(controller)))?;
        layout.coordinator_replicas = self.core.config.groups.replication_factor as usize;
        layout.set_room(|_| Some(true));
        Ok(layout)
    }

    /// Marks the nodes that report no room for further replicas.
    pub(crate) async fn check_disks(&self, layout: &mut Layout) {
        let online = layout.nodes.iter().filter(|(_, node)| node.is_online()).map(|(id, _)| *id);
        let reports = self.core.reports(online.collect::<Vec<_>>(), Some(&BTreeSet::new())).await;
        layout.set_room(|id| reports.get(&id).map(NodeReport::has_room));
    }
}

/// The nodes whose state the request changes, and their new state.
fn affected(controller: &Controller, request: &ChangeNodes) -> Result<(BTreeSet<NodeId>, NodeState), Error> {
    use NodeState::{Active, Approved, Draining, Removed, Removing};

    let mut nodes = BTreeSet::new();
    for &node in &request.nodes {
        let changes = match (request.action, controller.node_state(node)) {
            (NodeAction::Approve, _) if i32::try_from(node.get()).is_err() || node.get() == 0 => {
                return Err(Error::invalid("node_id", node.get(), format!("expected 1 to {}", i32::MAX)));
            }
            (NodeAction::Approve, state) => matches!(state, None | Some(Removed)),
            (_, None) => return Err(unknown_node(node, &controller.members())),
            (NodeAction::Remove, Some(Active | Draining)) => true,
            (NodeAction::Remove, Some(Removing | Removed)) => false,
            (_, Some(Removed | Approved)) => {
                return Err(Error::Refused(format!(
                    "cannot {request}: node {node} is not a member of the cluster"
                )));
            }
            (NodeAction::Drain, Some(state)) => state == Active,
            (NodeAction::Cancel, Some(state)) => matches!(state, Draining | Removing),
        };
        nodes.extend(changes.then_some(node));
    }
    let state = match request.action {
        NodeAction::Drain => Draining,
        NodeAction::Remove => Removing,
        NodeAction::Cancel => Active,
        NodeAction::Approve => Approved,
    };
    Ok((nodes, state))
}

/// Moves back the shards that are leaving `nodes`, unless they must leave another node too.
fn reverted_moves(
    controller: &Controller,
    layout: &mut Layout,
    nodes: &BTreeSet<NodeId>,
) -> Vec<PlannedMove> {
    let stays = |id: &NodeId| nodes.contains(id) || controller.node_state(*id) == Some(NodeState::Active);
    let moves = controller.placements().filter_map(|(shard, replicas)| {
        let Move { origin, reason, .. } = controller.running_move(shard)?;
        // The origin may precede an unfinished change of the replication factor, which must not be reverted.
        let is_reverted = *reason == MoveReason::Drain
            && (!shard.is_partition() || origin.len() == replicas.len())
            && origin.iter().any(|id| nodes.contains(id))
            && origin.iter().all(stays);
        is_reverted.then(|| layout.plan(shard, origin.clone(), MoveReason::Cancel))?
    });
    moves.collect()
}

pub(crate) fn check_count(nodes: &BTreeSet<NodeId>) -> Result<(), Error> {
    if !(1..=NODES_MAX).contains(&nodes.len()) {
        return Err(Error::invalid("node_ids", nodes.len(), format!("expected 1 to {NODES_MAX} nodes")));
    }
    Ok(())
}

pub(crate) fn unknown_node(node: NodeId, members: &[NodeId]) -> Error {
    let members = members.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let message = format!("node {node} does not exist; the members are {members}");
    Error::remote(Failure::new(Reason::NotFound, message).with("resource", "node"))
}

/// `node 4` or `nodes 4, 5`. The set is not validated yet when it is written to the audit log.
pub(super) fn node_names(nodes: &BTreeSet<NodeId>) -> String {
    let ids: Vec<String> = nodes.iter().take(NODES_MAX).map(ToString::to_string).collect();
    format!("{} {}", if ids.len() == 1 { "node" } else { "nodes" }, ids.join(", "))
}
