//! Requests to the controller that start a move and record its progress.

use super::MembershipManager;
use super::capacity::{check_memory, gained};
use super::layout::NodeLayout;
use super::nodes::unknown_node;
use crate::context::Context;
use crate::core::control::{ControllerLeader, Error, Version, read_state};
use crate::forward::{Component, Retry, Wire, declare_request};
use crate::telemetry::metrics::ReasonLabel;
use flotilla_machine::controller::{Command, MembershipReport, MoveReason, PlannedMove, Topic};
use flotilla_types::{LogIndex, NodeId, PartitionId, ReplicaId, ShardId, TopicName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// An operator's request to move a partition. It pins the partition, and retries are safe.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MovePartition {
    pub topic: TopicName,
    pub partition: PartitionId,
    /// As many nodes as the replication factor, the preferred leader first. May be empty with `unpin`.
    pub to: Vec<NodeId>,
    /// Allow the balancer to move the partition again.
    pub unpin: bool,
    /// Check the request, but change nothing.
    pub validate_only: bool,
    /// Whether `to` may change the partition's number of replicas.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub any_factor: bool,
}

declare_request! {
    type MovePartition;
    wire: Wire::new("MovePartition", "Done"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |request| if request.validate_only { Retry::Safe } else { Retry::InDoubt },
    handle: |request, manager: &MembershipManager| -> Version { manager.move_partition_here(request).await }
}

declare_request! {
    struct MoveReplicas { shard: ShardId, to: Vec<NodeId> }
    wire: Wire::new("MoveReplicas", "Done"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, manager: &MembershipManager| -> Version { manager.move_here(request.shard, request.to).await }
}

/// Shard, version of its replica set, voters and learners.
type Report = (ShardId, LogIndex, BTreeSet<ReplicaId>, BTreeSet<ReplicaId>);

declare_request! {
    struct ReportMembership { reports: Vec<Report> }
    wire: Wire::new("ReportMembership", "Done"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, manager: &MembershipManager| -> Version {
        let report = |(shard, version, voters, learners)| MembershipReport { shard, version, voters, learners };
        manager.core.command(Command::ReportMembership { reports: request.reports.into_iter().map(report).collect() }).await?;
        Ok(manager.core.done())
    }
}

impl ReportMembership {
    pub fn new(reports: Vec<MembershipReport>) -> Self {
        let report =
            |MembershipReport { shard, version, voters, learners }| (shard, version, voters, learners);
        Self { reports: reports.into_iter().map(report).collect() }
    }
}

impl MembershipManager {
    pub async fn move_replicas(
        &self,
        _context: &Context,
        shard: ShardId,
        to: Vec<NodeId>,
    ) -> Result<(), Error> {
        self.core.counted(self.call(MoveReplicas { shard, to }).await.map(drop))
    }

    async fn move_here(&self, shard: ShardId, to: Vec<NodeId>) -> Result<Version, Error> {
        let _decision = self.placement_decision.lock().await;
        let from =
            read_state(&*self.core.confirmed_controller().await?, |controller| controller.placement(shard))?;
        let from = from.ok_or_else(|| Error::NotFound { what: "shard", name: shard.to_string() })?;
        self.start_moves(vec![PlannedMove { shard, from, to, reason: MoveReason::Manual }]).await?;
        Ok(self.core.done())
    }

    pub async fn move_partition(&self, context: &Context, request: MovePartition) -> Result<(), Error> {
        let moved = async {
            let version = self.call(request.clone()).await?.version;
            if !request.validate_only {
                tracing::info!(topic = %request.topic, partition = %request.partition, client = %context.client, "partition move requested");
                self.core.await_version(version, self.core.config.create_wait).await;
            }
            Ok(())
        };
        self.core.counted(moved.await)
    }

    async fn move_partition_here(&self, request: MovePartition) -> Result<Version, Error> {
        let MovePartition { topic, partition, mut to, unpin, validate_only, any_factor } = request;
        let _decision = self.placement_decision.lock().await;
        let placed = read_state(&*self.core.confirmed_controller().await?, |controller| {
            let partitions = &controller.topics().get(&topic)?.partitions;
            Some(partitions.get(partition.get() as usize).cloned())
        })?;
        let placed = placed.ok_or_else(|| Error::NotFound { what: "topic", name: topic.to_string() })?;
        let placed = placed
            .ok_or_else(|| Error::NotFound { what: "partition", name: format!("{topic}/{partition}") })?;
        let (shard, from) = (placed.shard, placed.nodes().collect::<Vec<_>>());
        let is_move = !(unpin && to.is_empty());
        if any_factor && to.len() == 2 && self.core.config.round_up_replication {
            let layout = self.layout()?;
            let factor = self.rounded_factor(&layout.nodes, 2) as usize;
            // The partition keeps one of its replicas, so that a tool that corrects the factor moves no data.
            if factor > 2 {
                let is_kept = |node: &&NodeId| {
                    !to.contains(node) && layout.nodes.get(node).is_some_and(NodeLayout::is_active)
                };
                let kept = from.iter().find(is_kept).copied();
                to.extend(kept);
                to = layout.resized(shard, to.clone(), factor).unwrap_or(to);
            }
        }
        if is_move {
            self.check_destinations(shard, &from, &to, any_factor).await?;
        }
        if is_move && !validate_only {
            self.start_moves(vec![PlannedMove { shard, from, to, reason: MoveReason::Manual }]).await?;
        }
        if unpin && !validate_only {
            self.core.command(Command::Unpin { shard }).await?;
        }
        Ok(self.core.done())
    }

    /// Refuses a manual move that could not complete with the nodes as they are now.
    async fn check_destinations(
        &self,
        shard: ShardId,
        from: &[NodeId],
        to: &[NodeId],
        any_factor: bool,
    ) -> Result<(), Error> {
        let factor = if any_factor { to.len() } else { from.len() };
        if to.len() != factor || to.iter().collect::<BTreeSet<_>>().len() != factor {
            let ids: Vec<u32> = to.iter().take(2 * factor).map(|node| node.get()).collect();
            let expected = format!(
                "expected {factor} different nodes; to change their number, use `flotilla topic update --replication-factor`"
            );
            return Err(Error::invalid("node_ids", ids, expected));
        }
        // A repeated request only resumes the display of progress.
        if from == to {
            return Ok(());
        }
        let mut layout = self.layout()?;
        let name = self.core.routes().shard_name(shard);
        for id in to {
            let members: Vec<NodeId> = layout.nodes.keys().copied().collect();
            if !layout.nodes.get(id).ok_or_else(|| unknown_node(*id, &members))?.is_active() {
                return Err(Error::Refused(format!(
                    "cannot move {name}: node {id} is draining; choose another node, or run `flotilla node drain {id} --cancel`"
                )));
            }
        }
        self.check_disks(&mut layout).await;
        let nodes = self.core.read_controller(|controller| self.core.node_layouts(controller))?;
        check_memory(&nodes, gained(from, to))?;
        layout.plan(shard, to.to_vec(), MoveReason::Manual);
        layout
            .blocker(shard)
            .map_or(Ok(()), |blocker| Err(Error::Refused(format!("cannot move {name}: {blocker}"))))
    }

    /// The moves that give each partition of a topic `factor` replicas.
    pub(crate) async fn plan_factor(&self, topic: &Topic, factor: u32) -> Result<Vec<PlannedMove>, Error> {
        let mut layout = self.layout()?;
        if topic.partitions.iter().any(|placed| placed.replicas.len() < factor as usize) {
            self.check_disks(&mut layout).await;
        }
        let mut moves = Vec::new();
        for placed in &topic.partitions {
            let to = layout.resized(placed.shard, placed.nodes().collect(), factor as usize);
            let to = to.filter(|_| factor as usize <= layout.active_nodes().max(placed.replicas.len()));
            let to = to.ok_or_else(|| {
                let expected =
                    format!("expected at most the number of active nodes, {}", layout.active_nodes());
                Error::invalid("replication_factor", factor, expected)
            })?;
            moves.extend(layout.plan(placed.shard, to, MoveReason::ReplicationFactor));
        }
        Ok(moves)
    }

    /// The shards that are moving or healing, according to this node's replica of the controller.
    pub(crate) fn moving_shards(&self) -> Vec<ShardId> {
        let ids = self.core.read_controller(|controller| {
            let moving = controller.replica_sets().iter().filter(|(_, set)| set.is_moving);
            moving.map(|(shard, _)| *shard).collect::<Vec<_>>()
        });
        ids.unwrap_or_default()
    }

    /// Proposes moves to the controller, which must be led here.
    pub(crate) async fn start_moves(&self, moves: Vec<PlannedMove>) -> Result<(), Error> {
        let shards = moves.len();
        if shards > 0 {
            self.expect_uneven_leaders(&moves).await?;
            let reasons: Vec<_> = moves.iter().map(|planned| planned.reason.name()).collect();
            self.core.command(Command::StartMoves { moves, now: self.core.clock.wall() }).await?;
            for reason in reasons {
                self.core.metrics.moves_started.get_or_create(&ReasonLabel { reason }).inc();
            }
            tracing::info!(shards, "moves started");
        }
        Ok(())
    }
}
