//! The progress of a drain, a move or a change of the replication factor. Any node derives it from the controller's
//! state and the leaders' reports.

use super::MembershipManager;
use super::layout::Layout;
use super::nodes::node_names;
use crate::context::Context;
use crate::core::control::{Error, find_topic};
use flotilla_machine::controller::NodeState;
use flotilla_types::{NodeId, PartitionId, ShardId, TopicName};
use std::collections::{BTreeMap, BTreeSet};

/// The moves that a request for progress is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MoveScope {
    /// The drain or removal of these nodes.
    Nodes(BTreeSet<NodeId>),
    /// All partitions of a topic.
    Topic(TopicName),
    /// One partition.
    Partition(TopicName, PartitionId),
}

/// The work that is left in a [`MoveScope`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MoveProgress {
    /// The partitions and coordinators that have not finished moving.
    pub shards: u64,
    /// The size of those partitions.
    pub bytes: u64,
    /// Whether all of them have moved, and the nodes are drained or removed.
    pub is_finished: bool,
    /// Whether one of the nodes is active, because its drain was cancelled or has not been requested.
    pub is_cancelled: bool,
    /// Why some of the work cannot continue.
    pub waiting: Option<String>,
}

impl MembershipManager {
    pub async fn move_progress(&self, context: &Context, scope: &MoveScope) -> Result<MoveProgress, Error> {
        self.core.freshen().await?;
        let mut layout = self.layout()?;
        self.check_disks(&mut layout).await;
        let remaining = self.remaining(&layout, scope)?;
        let routes = self.core.visible(context, &self.core.routes());
        let blocked = remaining.iter().find_map(|id| Some((*id, layout.blocker(*id)?)));
        let mut progress = MoveProgress {
            shards: remaining.len() as u64,
            bytes: self.shard_sizes(&remaining).await.values().sum(),
            is_finished: remaining.is_empty(),
            is_cancelled: false,
            waiting: blocked.map(|(id, blocker)| format!("{}: {blocker}", routes.shard_name(id))),
        };
        if let MoveScope::Nodes(nodes) = scope {
            self.check_known(nodes)?;
            let state = |id: &NodeId| layout.nodes.get(id).map(|node| node.state);
            let is_pending = |id: &NodeId| state(id) == Some(NodeState::Removing) || !layout.is_drained(*id);
            let pending: BTreeSet<NodeId> = nodes.iter().copied().filter(is_pending).collect();
            progress.is_cancelled = nodes.iter().any(|id| state(id) == Some(NodeState::Active));
            progress.is_finished = pending.is_empty() && !progress.is_cancelled;
            if remaining.is_empty() && !pending.is_empty() {
                progress.waiting =
                    Some(format!("the controller is moving away from {}", node_names(&pending)));
            }
        }
        Ok(progress)
    }

    fn remaining(&self, layout: &Layout, scope: &MoveScope) -> Result<BTreeSet<ShardId>, Error> {
        let routes = self.core.routes();
        let shards: Vec<ShardId> = match scope {
            MoveScope::Nodes(nodes) => return Ok(layout.shards_on(nodes).map(|(id, _)| id).collect()),
            MoveScope::Topic(topic) => {
                find_topic(&routes, topic)?.partitions.iter().map(|placed| placed.shard).collect()
            }
            MoveScope::Partition(topic, partition) => {
                let placed = find_topic(&routes, topic)?.partitions.get(partition.get() as usize);
                let unknown = || Error::NotFound { what: "partition", name: format!("{topic}/{partition}") };
                vec![placed.ok_or_else(unknown)?.shard]
            }
        };
        Ok(shards
            .into_iter()
            .filter(|id| layout.shards.get(id).is_some_and(|shard| shard.is_moving))
            .collect())
    }

    /// The sizes that the leaders report. A shard without a reachable leader is missing.
    pub(super) async fn shard_sizes(&self, shards: &BTreeSet<ShardId>) -> BTreeMap<ShardId, u64> {
        let routes = self.core.routes();
        let placed = routes.placed().filter(|placed| shards.contains(&placed.shard));
        let leaders =
            placed.filter_map(|placed| Some(placed.leader?.0)).filter(|node| self.core.is_online(*node));
        // A report on all shards costs its node no round trip for each of them.
        let reports = self.core.reports(leaders.collect::<BTreeSet<_>>(), None).await;
        let led = reports.into_values().flat_map(|report| report.led);
        led.filter(|state| shards.contains(&state.shard))
            .map(|state| (state.shard, state.size_bytes))
            .collect()
    }
}
