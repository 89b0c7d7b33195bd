//! Conversions for the `Cluster` calls that list, check, add, drain and remove nodes.

use flotilla_broker::membership::{
    ChangeNodes, ControllerRole, NodeAction, NodeDescription, NodeStatus, StopCheck,
};
use flotilla_proto::convert::{self, Invalid};
use flotilla_proto::v1;
use flotilla_proto::v1::node_description::{ControllerRole as WireRole, State};
use flotilla_types::NodeId;
use std::collections::BTreeSet;

/// The union of a request's `node_id`, unless it is 0, and its `node_ids`.
pub(super) fn ids_from_wire(node_id: i32, node_ids: &[i32]) -> Result<BTreeSet<NodeId>, Invalid> {
    let single = (node_id != 0).then(|| convert::node_id("node_id", node_id));
    node_ids.iter().map(|id| convert::node_id("node_ids", *id)).chain(single).collect()
}

pub(super) fn drain_from_wire(wire: v1::DrainNodeRequest) -> Result<ChangeNodes, Invalid> {
    let nodes = ids_from_wire(wire.node_id, &wire.node_ids)?;
    let action = if wire.cancel { NodeAction::Cancel } else { NodeAction::Drain };
    Ok(ChangeNodes { nodes, action, validate_only: wire.validate_only })
}

pub(super) fn remove_from_wire(wire: v1::RemoveNodeRequest) -> Result<ChangeNodes, Invalid> {
    let nodes = ids_from_wire(wire.node_id, &wire.node_ids)?;
    Ok(ChangeNodes { nodes, action: NodeAction::Remove, validate_only: wire.validate_only })
}

pub(super) fn add_from_wire(wire: v1::AddNodeRequest) -> Result<ChangeNodes, Invalid> {
    let node = wire.node.ok_or_else(|| Invalid::missing("node"))?;
    let nodes = BTreeSet::from([convert::node_id("node.node_id", node.node_id)?]);
    Ok(ChangeNodes { nodes, action: NodeAction::Approve, validate_only: wire.validate_only })
}

pub(super) fn stop_check_to_wire(check: StopCheck) -> v1::CheckStopResponse {
    v1::CheckStopResponse { can_stop: check.shards == 0, shards: check.shards as i64, reasons: check.reasons }
}

pub(super) fn list_to_wire(nodes: Vec<NodeDescription>) -> v1::ListNodesResponse {
    v1::ListNodesResponse { nodes: nodes.into_iter().map(description_to_wire).collect() }
}

fn description_to_wire(node: NodeDescription) -> v1::NodeDescription {
    let state = match node.status {
        NodeStatus::Approved => State::Approved,
        NodeStatus::Active => State::Active,
        NodeStatus::Healing => State::Healing,
        NodeStatus::Draining => State::Draining,
        NodeStatus::Drained => State::Drained,
        NodeStatus::Removing => State::Removing,
        NodeStatus::Removed => State::Removed,
        _ => State::Unspecified,
    };
    let role = match node.controller {
        Some(ControllerRole::Leader) => WireRole::Leader,
        Some(ControllerRole::Voter) => WireRole::Voter,
        Some(ControllerRole::Learner) => WireRole::Learner,
        _ => WireRole::Unspecified,
    };
    v1::NodeDescription {
        node: Some(v1::Node {
            node_id: node.node.get() as i32,
            endpoint: node.client,
            rack_id: node.rack,
            version: node.version,
            online: node.is_online,
            draining: matches!(state, State::Draining | State::Drained | State::Removing),
        }),
        state: state.into(),
        controller_role: role.into(),
        peer_endpoint: node.peer,
        replicas: node.replicas as i64,
        leaders: node.leaders as i64,
        size_bytes: node.bytes as i64,
        disk_free_bytes: node.disk.map(|(free, _)| free as i64),
        disk_total_bytes: node.disk.map(|(_, total)| total as i64),
        unoptimized: node.is_unoptimized,
    }
}
