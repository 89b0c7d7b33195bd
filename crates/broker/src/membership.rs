//! The nodes of the cluster and the placement of replicas: joins, drains, moves, balancing, healing and upgrades.
//!
//! Requests only record the desired state in the controller. `planner` runs on the controller's leader and starts moves,
//! `mover` executes them on each shard's leader, and `reconcile` starts and removes the replicas of each node.

pub(crate) mod balancer;
mod cancel;
pub(crate) mod capacity;
mod catch_up;
pub(crate) mod copies;
pub(crate) mod full_replicas;
mod join;
pub(crate) mod kafka_address;
pub(crate) mod layout;
pub(crate) mod leaders;
mod links;
pub(crate) mod load;
mod move_list;
pub(crate) mod mover;
pub(crate) mod moves;
mod node_list;
pub(crate) mod nodes;
pub(crate) mod planner;
mod progress;
pub(crate) mod reconcile;
mod stop_check;
mod stores;
pub(crate) mod upgrade;

pub use balancer::{BalancerPlan, BalancerStatus, UpdateBalancer};
pub use cancel::{CancelMoves, CancelledMoves};
pub use join::{JoinNode, Joined};
pub use move_list::{MoveCause, MoveDescription, MoveList};
pub use moves::MovePartition;
pub use node_list::{ControllerRole, NodeDescription, NodeStatus};
pub use nodes::{ChangeNodes, NodeAction, NodePlan};
pub use progress::{MoveProgress, MoveScope};
pub use stop_check::StopCheck;
pub use stores::RegisterStore;
pub use upgrade::{FeatureUpdate, Features, UpgradeState};

use crate::core::Core;
use crate::core::control::ControlComponent;
use crate::forward::Handler;
use parking_lot::Mutex;
use std::sync::Arc;

/// The requests between nodes that this component handles.
pub(crate) const HANDLERS: &[Handler<MembershipManager>] = &[
    Handler::of::<full_replicas::FindTrims>(),
    Handler::of::<FeatureUpdate>(),
    Handler::of::<moves::MoveReplicas>(),
    Handler::of::<moves::ReportMembership>(),
    Handler::of::<RegisterStore>(),
    Handler::of::<JoinNode>(),
    Handler::of::<ChangeNodes>(),
    Handler::of::<MovePartition>(),
    Handler::of::<copies::ReserveCopies>(),
    Handler::of::<load::GetLoad>(),
    Handler::of::<CancelMoves>(),
    Handler::of::<UpdateBalancer>(),
    Handler::of::<kafka_address::SetKafkaAddress>(),
    Handler::of::<leaders::TransferLeadership>(),
    Handler::of::<leaders::PreferLeader>(),
    Handler::of::<reconcile::RegisterNode>(),
];

pub(crate) struct MembershipManager {
    core: Arc<Core>,
    upgrade: upgrade::Upgrade,
    /// Serializes decisions about nodes and moves on the controller's leader, so that each sees the result of the last.
    pub placement_decision: tokio::sync::Mutex<()>,
    copies: copies::Copies,
    /// Written by the planner, and empty unless this node leads the controller.
    observed: Mutex<balancer::Observed>,
    /// The desired registration of this node. `None` until the server has reported it.
    kafka_address: Mutex<Option<kafka_address::SetKafkaAddress>>,
}

impl MembershipManager {
    pub fn new(core: Arc<Core>) -> Self {
        Self {
            core,
            upgrade: upgrade::Upgrade::default(),
            placement_decision: tokio::sync::Mutex::default(),
            copies: copies::Copies::default(),
            observed: Mutex::default(),
            kafka_address: Mutex::default(),
        }
    }
}

impl ControlComponent for MembershipManager {
    fn core(&self) -> &Core {
        &self.core
    }
}

#[cfg(test)]
mod tests;
