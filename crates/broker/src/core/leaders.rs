//! From a shard to the node that leads it, and the wait until there is one.

use super::Core;
use crate::routes::PartitionRoute;
use flotilla_types::{Monotonic, NodeId, ShardId, Term};
use std::time::Duration;

/// Finds the leader of the controller or of a coordinator, again for each try, until a call's time is over.
pub(crate) struct Leaders<'a> {
    core: &'a Core,
    shard: ShardId,
    begun: Monotonic,
    limit: Duration,
    pause: Duration,
    is_retry: bool,
}

impl Leaders<'_> {
    /// The node to ask now. Waits between two tries and while there is no leader; `None` = the time is over.
    pub async fn next(&mut self) -> Option<NodeId> {
        loop {
            if std::mem::replace(&mut self.is_retry, true) {
                if self.left().is_zero() {
                    return None;
                }
                tokio::time::sleep(self.pause).await;
            }
            if let Some(leader) = self.core.leader_of(self.shard) {
                return Some(leader);
            }
        }
    }

    /// What is left of the time.
    pub fn left(&self) -> Duration {
        self.limit.saturating_sub(self.core.clock.monotonic().since(self.begun))
    }
}

impl Core {
    /// The leaders to ask within `limit`, with a pause between two tries.
    pub(crate) fn leaders_of(&self, shard: ShardId, limit: Duration, pause: Duration) -> Leaders<'_> {
        Leaders { core: self, shard, begun: self.clock.monotonic(), limit, pause, is_retry: false }
    }

    fn leader_of(&self, shard: ShardId) -> Option<NodeId> {
        let routes = self.routes();
        if shard == ShardId::CONTROLLER {
            return self.newest_leader(shard, routes.controller).map(|(node, _)| node);
        }
        let placed = routes.coordinators.iter().find(|placed| placed.shard == shard)?;
        self.who_leads(placed)
    }

    /// This node if it may serve, else the node with the newest known leadership.
    pub(crate) fn who_leads(&self, placed: &PartitionRoute) -> Option<NodeId> {
        self.leadership_of(placed).map(|(node, _)| node)
    }

    /// The same node, and the term in which it leads.
    pub(crate) fn leadership_of(&self, placed: &PartitionRoute) -> Option<(NodeId, Term)> {
        self.newest_leader(placed.shard, placed.leader)
    }

    fn newest_leader(&self, shard: ShardId, reported: Option<(NodeId, Term)>) -> Option<(NodeId, Term)> {
        let own = self.shard(shard).map(|shard| shard.leadership());
        if let Some(leadership) = own.as_ref().filter(|leadership| leadership.can_serve()) {
            return Some((self.info.id, leadership.term));
        }
        let known = own.and_then(|leadership| leadership.known());
        let newest = known.into_iter().chain(reported).max_by_key(|(_, term)| *term);
        newest.filter(|(node, _)| *node != self.info.id)
    }

    /// How many coordinators there are. A new cluster places them in its first moments, which are waited for.
    pub(crate) async fn coordinators(&self, wait: Duration) -> Option<u32> {
        let mut routes = self.watch_routes();
        let placed = routes.wait_for(|routes| !routes.coordinators.is_empty());
        let placed = tokio::time::timeout(wait, placed).await.ok()?.ok()?;
        Some(placed.coordinators.len() as u32)
    }

    /// Ends when another node is known to lead the coordinator: a node that hangs does not say so itself.
    pub(crate) async fn is_deposed(&self, shard: ShardId, node: NodeId) {
        let mut routes = self.watch_routes();
        let other = routes.wait_for(|routes| {
            let placed = routes.coordinators.iter().find(|placed| placed.shard == shard);
            placed.and_then(|placed| placed.leader).is_some_and(|(leader, _)| leader != node)
        });
        // The table lives as long as the node.
        if other.await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
