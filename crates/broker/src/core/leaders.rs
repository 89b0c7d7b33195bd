//! From a shard to the node that leads it, and the wait until there is one.

use super::Core;
use crate::routes::PartitionRoute;
use flotilla_types::{NodeId, ShardId, Term};
use std::time::Duration;

impl Core {
    pub(crate) fn controller_leader(&self) -> Option<NodeId> {
        self.newest_leader(ShardId::CONTROLLER, self.routes().controller).map(|(node, _)| node)
    }

    pub(crate) fn coordinator_leader(&self, shard: ShardId) -> Option<NodeId> {
        let routes = self.routes();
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
        let known = own.and_then(|leadership| leadership.known()).filter(|_| !self.is_lost(shard));
        let newest = known.into_iter().chain(reported).max_by_key(|(_, term)| *term);
        newest.filter(|(node, _)| *node != self.info.id)
    }

    /// How many coordinators there are. A new cluster places them in its first moments, which are waited for.
    pub(crate) async fn coordinators(&self, wait: Duration) -> Option<u32> {
        let are_placed = self.await_routes(wait, |routes| !routes.coordinators.is_empty()).await;
        are_placed.then(|| self.routes().coordinators.len() as u32)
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
