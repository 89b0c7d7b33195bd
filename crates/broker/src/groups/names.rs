//! Consumer groups and queue groups must not have the same names. Coordinators know the consumer groups, partitions the
//! queue groups: before a coordinator makes a group, it asks the nodes that lead partitions.

use super::lead::look;
use super::{Error, GroupCoordinator};
use crate::forward::{Component, Wire, declare_request};
use flotilla_raft::Shard;
use flotilla_types::{GroupId, NodeId, ShardId};
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;

/// Longest time to find out whether a group of the other type has a name. A node that is away holds up neither
/// consumers nor workers.
pub(crate) const NAME_CHECK_MAX: Duration = Duration::from_secs(1);

declare_request! {
    /// Returns a partition that the node leads and that has a queue group of this name.
    struct FindQueueGroup { group: GroupId }
    wire: Wire::new("QueueGroup", "QueueGroup"),
    handle: |request, groups: &GroupCoordinator| -> Option<ShardId> { Ok(groups.queue_here(&request.group)) }
}

impl GroupCoordinator {
    /// Refuses to make a consumer group under the name of a queue group.
    pub(super) async fn check_name(
        &self,
        shard: &Shard,
        group: &GroupId,
        instead: &'static str,
    ) -> Result<(), Error> {
        let is_there = look(shard, |groups| groups.get(group).is_some())?;
        if is_there || self.find_queue(group).await.is_none() {
            return Ok(());
        }
        Err(Error::OtherType(group.clone(), instead))
    }

    /// A partition that has a queue group of this name, and its leader. `None` also if that one does not answer soon.
    pub(crate) async fn find_queue(&self, group: &GroupId) -> Option<(NodeId, ShardId)> {
        if let Some(shard) = self.queue_here(group) {
            return Some((self.info.id, shard));
        }
        let routes = self.routes();
        let nodes = routes.nodes.keys().copied();
        let others = nodes.filter(|node| *node != self.info.id && self.is_online(*node));
        let asked = others.map(|node| async move {
            let found = self.send_within(node, FindQueueGroup { group: group.clone() }, NAME_CHECK_MAX).await;
            found.ok().flatten().map(|shard| (node, shard))
        });
        join_all(asked).await.into_iter().flatten().next()
    }

    /// A partition that this node leads and that has a queue group of this name.
    fn queue_here(&self, group: &GroupId) -> Option<ShardId> {
        let has_it = |shard: &Arc<Shard>| {
            shard.read(|state| state.partition().is_some_and(|p| p.queues().get(group).is_some()))
        };
        let routes = self.routes();
        let mut led = routes.partitions().filter_map(|(_, _, placed)| self.led(placed.shard));
        led.find(has_it).map(|shard| shard.id())
    }
}
