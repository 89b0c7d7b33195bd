//! Cancels moves. A cancellation is a move back to the nodes that the shard started from.

use super::MembershipManager;
use super::layout::{Layout, ShardLayout};
use crate::context::Context;
use crate::core::control::{ControllerLeader, Error, read_state};
use crate::forward::{Component, Retry, Wire, declare_request};
use flotilla_machine::controller::{Controller, MoveReason};
use flotilla_types::{LogIndex, NodeId, PartitionId, ShardId, TopicName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// A request to cancel moves. Retries are safe.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelMoves {
    /// `None` cancels all moves that can be cancelled.
    pub partition: Option<(TopicName, PartitionId)>,
}

impl fmt::Display for CancelMoves {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.partition {
            Some((topic, partition)) => write!(f, "{topic}/{partition}"),
            None => f.write_str("all"),
        }
    }
}

/// The effects of [`CancelMoves`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelledMoves {
    /// The number of shards that are moving back.
    pub shards: u64,
    /// The moves that continue and the reason for each kind, and the pause of the balancer.
    pub warnings: Vec<String>,
}

declare_request! {
    type CancelMoves;
    wire: Wire::new("CancelMoves", "CancelledMoves"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, manager: &MembershipManager| -> (CancelledMoves, LogIndex) {
        let cancelled = manager.cancel_moves_here(&request).await?;
        Ok((cancelled, manager.core.done().version))
    }
}

impl MembershipManager {
    pub async fn cancel_moves(
        &self,
        context: &Context,
        request: CancelMoves,
    ) -> Result<CancelledMoves, Error> {
        self.core.counted(self.try_cancel_moves(context, request).await)
    }

    async fn try_cancel_moves(
        &self,
        context: &Context,
        request: CancelMoves,
    ) -> Result<CancelledMoves, Error> {
        let (cancelled, version) = self.call(request.clone()).await?;
        tracing::info!(%request, shards = cancelled.shards, client = %context.client, "moves cancelled");
        self.core.await_version(version, self.core.config.create_wait).await;
        Ok(cancelled)
    }

    async fn cancel_moves_here(&self, request: &CancelMoves) -> Result<CancelledMoves, Error> {
        let _decision = self.placement_decision.lock().await;
        let controller = self.core.confirmed_controller().await?;
        let mut layout = self.layout()?;
        let origins = read_state(&controller, |state| origins(state, &layout, request))??;
        let (mut moves, mut refused) = (Vec::new(), BTreeMap::<String, u64>::new());
        let (mut shards, mut pauses_balancer) = (0, false);
        for (id, origin) in origins {
            let shard = &layout.shards[&id];
            match refusal(&layout, shard, origin.as_deref()) {
                Some(why) if request.partition.is_some() => {
                    return Err(Error::Refused(format!(
                        "cannot cancel the move of partition {request}: {why}"
                    )));
                }
                Some(why) => *refused.entry(why).or_default() += 1,
                None => {
                    shards += 1;
                    pauses_balancer |= matches!(
                        shard.reason,
                        Some(
                            MoveReason::NodeDown
                                | MoveReason::Racks
                                | MoveReason::DiskUsage
                                | MoveReason::Balance
                        )
                    );
                    moves.extend(origin.and_then(|origin| layout.plan(id, origin, MoveReason::Cancel)));
                }
            }
        }
        let continuing = |(why, count): (String, u64)| format!("moves that continue ({count}): {why}");
        let mut warnings: Vec<String> = refused.into_iter().map(continuing).collect();
        if pauses_balancer {
            self.pause_balancer().await?;
        }
        if pauses_balancer && self.balancer_status().is_enabled {
            let pause = flotilla_types::duration::format(self.core.config.balancer.pause_after_cancel);
            warnings.push(format!(
                "the balancer resumes in {pause}, and still moves replicas away from nodes that are down; to stop it, \
                 run `flotilla cluster balance off`"
            ));
        }
        self.start_moves(moves).await?;
        Ok(CancelledMoves { shards, warnings })
    }
}

/// Shards, each with the origin of its recorded move.
type Origins = Vec<(ShardId, Option<Vec<NodeId>>)>;

/// The requested shards that are moving, healing, or on a node that is leaving.
fn origins(controller: &Controller, layout: &Layout, request: &CancelMoves) -> Result<Origins, Error> {
    let only = match &request.partition {
        Some((topic, partition)) => {
            let found = controller.topics().get(topic);
            let found = found.ok_or_else(|| Error::NotFound { what: "topic", name: topic.to_string() })?;
            let placed = found.partitions.get(partition.get() as usize);
            Some(
                placed.ok_or_else(|| Error::NotFound { what: "partition", name: request.to_string() })?.shard,
            )
        }
        None => None,
    };
    let leaving = layout.leaving_nodes();
    let pending = layout.shards.iter().filter(|(id, shard)| {
        only.is_none_or(|only| only == **id) && (shard.is_moving || !shard.hosts.is_disjoint(&leaving))
    });
    // A move that has completed since the layout was read is left out.
    let origins = pending.filter_map(|(id, shard)| {
        let origin = controller.running_move(*id).map(|running| running.origin.clone());
        (origin.is_some() || shard.reason.is_none()).then_some((*id, origin))
    });
    Ok(origins.collect())
}

/// Why the shard cannot move back to `origin`, with the remedy.
fn refusal(layout: &Layout, shard: &ShardLayout, origin: Option<&[NodeId]>) -> Option<String> {
    let Some(nodes) = origin.or_else(|| (!shard.is_moving).then_some(shard.target.as_slice())) else {
        return Some(
            "healing cannot be cancelled; to slow it down, run `flotilla cluster balance --rate`".to_owned(),
        );
    };
    if shard.reason == Some(MoveReason::Cancel) {
        return None;
    }
    for id in nodes {
        match layout.nodes.get(id) {
            None => {
                return Some(format!(
                    "node {id} was removed; choose other nodes with `flotilla cluster move`"
                ));
            }
            Some(node) if !node.is_active() => {
                return Some(format!("node {id} is draining; run `flotilla node drain {id} --cancel`"));
            }
            // A replica that still votes needs no copy, so its node may be offline.
            Some(node) if !node.is_online() && !shard.voters.contains(id) => {
                return Some(format!("node {id} is offline and no longer has a replica; start the node"));
            }
            Some(_) => {}
        }
    }
    (shard.reason == Some(MoveReason::ReplicationFactor) || nodes.len() != shard.target.len()).then(|| {
        "the replication factor is changing; set it back with `flotilla topic update --replication-factor`".to_owned()
    })
}
