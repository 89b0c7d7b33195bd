//! Commands that add, drain and remove nodes, and select the controller's voters.

use super::Controller;
use super::command::NodeSpec;
use super::node_states::NodeState;
use super::nodes::{NODES_MAX, check_id};
use super::outcome::{Outcome, Refusal};
use super::placement;
use super::replica_set::{MemberState, ReplicaSet};
use flotilla_types::{LogIndex, Mutant, NodeId, ShardId, StoreId, WriteSet, planted};
use std::collections::BTreeMap;

impl Controller {
    /// The nodes that have not been removed. Each has a replica of the controller.
    pub fn members(&self) -> Vec<NodeId> {
        self.nodes().iter().filter(|(_, node)| !node.retired).map(|(id, _)| *id).collect()
    }

    /// `None` for an unknown node.
    pub fn node_state(&self, node: NodeId) -> Option<NodeState> {
        let recorded = self.node_states.all().get(&node).map(|record| record.state);
        match self.nodes().get(&node) {
            Some(known) if known.retired && recorded != Some(NodeState::Approved) => Some(NodeState::Removed),
            Some(_) => Some(recorded.unwrap_or_default()),
            None => recorded,
        }
    }

    /// The state of each node, including removed and approved ones.
    pub fn node_states(&self) -> BTreeMap<NodeId, NodeState> {
        let ids = self.nodes().keys().chain(self.node_states.all().keys());
        ids.filter_map(|id| Some((*id, self.node_state(*id)?))).collect()
    }

    /// The log index of each node's last removal. A store of that node with a lower epoch is never accepted again.
    pub fn removals(&self) -> BTreeMap<NodeId, LogIndex> {
        self.node_states.all().iter().filter_map(|(id, record)| Some((*id, record.removed_at?))).collect()
    }

    /// The controller's own replica set.
    pub fn controller_set(&self) -> ReplicaSet {
        self.replica_sets()
            .get(&ShardId::CONTROLLER)
            .cloned()
            .unwrap_or_else(|| ReplicaSet::new(self.members()))
    }

    pub(super) fn join_node(
        &mut self,
        at: LogIndex,
        spec: &NodeSpec,
        store: StoreId,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        let node = spec.id;
        let is_retry = self.nodes.check_usable(node).is_ok_and(|known| known.store == Some(store));
        if !is_retry {
            let members = self.members();
            self.nodes.join(spec, store, changes)?;
            self.node_states.update(node, changes, |record| record.state = NodeState::Active);
            self.stores.start(at, node, changes);
            self.replica_sets
                .update(at, (ShardId::CONTROLLER, &members), changes, |set| set.add_observer(node));
        }
        Ok(self.registered(node))
    }

    pub(super) fn set_node_state(
        &mut self,
        nodes: &[NodeId],
        state: NodeState,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        let stays_active =
            |id: &NodeId| !nodes.contains(id) && self.node_state(*id) == Some(NodeState::Active);
        for &node in nodes {
            let wrong_state = |why| Err(Refusal::WrongNodeState { node, why });
            match state {
                NodeState::Removed => return wrong_state("must be drained before it is removed"),
                NodeState::Approved if self.nodes.check_usable(node).is_ok() => {
                    return wrong_state("is already a member");
                }
                NodeState::Approved if self.node_states.all().len() + nodes.len() > NODES_MAX => {
                    return Err(Refusal::LimitReached { what: "nodes", limit: NODES_MAX as u64 });
                }
                NodeState::Approved => check_id(node)?,
                NodeState::Active | NodeState::Draining | NodeState::Removing => {
                    self.nodes.check_usable(node)?;
                    if state != NodeState::Active && !self.nodes().keys().any(stays_active) {
                        return wrong_state("cannot leave, because no active node would remain");
                    }
                }
            }
        }
        for node in nodes {
            self.node_states.update(*node, changes, |record| record.state = state);
        }
        Ok(Outcome::NodeStateSet)
    }

    pub(super) fn remove_node(
        &mut self,
        at: LogIndex,
        node: NodeId,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        match self.node_state(node) {
            None => return Err(Refusal::NodeUnknown { node }),
            // A retry.
            Some(NodeState::Removed | NodeState::Approved) => return Ok(Outcome::NodeRetired { node }),
            Some(NodeState::Active | NodeState::Draining) => {
                return Err(Refusal::WrongNodeState { node, why: "is not being removed" });
            }
            Some(NodeState::Removing) => {}
        }
        let set = self.controller_set();
        let mut own = set.members.iter().filter(|member| member.id.node == node);
        if set.is_moving || own.any(|member| member.is_voter || member.state != MemberState::Observer) {
            return Err(Refusal::WrongNodeState { node, why: "may still vote in the controller" });
        }
        let is_needed = |(shard, target): &(ShardId, Vec<NodeId>)| {
            *shard != ShardId::CONTROLLER && (target.contains(&node) || !planted(Mutant::NodeRemovedEarly))
        };
        let replicas = self.shards_on(node).into_iter().filter(is_needed).count();
        let outcome = self.nodes.retire(node, replicas, changes)?;
        self.kafka_addresses.remove(node, changes);
        self.node_states.update(node, changes, |record| {
            record.state = NodeState::Removed;
            record.removed_at = Some(at);
        });
        self.replica_sets.update(at, (ShardId::CONTROLLER, &[]), changes, |set| set.remove_observer(node));
        Ok(outcome)
    }

    pub(super) fn place_controller(
        &mut self,
        at: LogIndex,
        voters: &[NodeId],
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        placement::check(&self.nodes, voters)?;
        let (shard, set) = (ShardId::CONTROLLER, self.controller_set());
        if let Some(&node) = voters.iter().find(|node| set.member_on(**node).is_none()) {
            return Err(Refusal::WrongNodeState { node, why: "has no replica of the controller" });
        }
        self.replica_sets.update(at, (shard, &set.founders), changes, |set| set.select_voters(voters));
        Ok(Outcome::ReplicasPlaced { shard })
    }
}
