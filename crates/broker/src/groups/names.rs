//! Keeps the names of consumer groups and queue groups distinct.
//!
//! Until the controller has a record of every queue group, a coordinator queries the leaders of all partitions.
//!
//! The two kinds of group are stored in different shards. If they are created at the same moment, or while the other shard
//! has no majority, they can get the same name. Group requests for that name then refer to the consumer group.

use super::lead::look;
use super::{Error, GroupCoordinator};
use crate::forward::{Wire, declare_request};
use flotilla_raft::Shard;
use flotilla_types::{GroupId, ShardId};
use std::sync::Arc;
use std::time::Duration;

/// The timeout of the check for a group of the other type.
pub(crate) const NAME_CHECK_MAX: Duration = Duration::from_secs(1);

declare_request! {
    /// Returns a partition that the node leads and that has a queue group of this name.
    struct FindQueueGroup { group: GroupId }
    wire: Wire::new("QueueGroup", "QueueGroup"),
    handle: |request, groups: &GroupCoordinator| -> Option<ShardId> { Ok(groups.queue_here(&request.group)) }
}

impl GroupCoordinator {
    /// Whether a queue group has this name. Without a controller, the result may be outdated.
    pub(crate) async fn has_queue(&self, group: &GroupId) -> Result<bool, String> {
        if !self.has_queue_records() {
            return self.find_queue(group).await;
        }
        self.refresh_queue_records().await;
        Ok(!self.queue_record(group).topics.is_empty())
    }

    /// Refuses to make a consumer group under the name of a queue group.
    pub(super) async fn check_name(
        &self,
        shard: &Shard,
        group: &GroupId,
        instead: &'static str,
    ) -> Result<(), Error> {
        let is_there = look(shard, |groups| groups.get(group).is_some())?;
        if is_there {
            return Ok(());
        }
        match self.has_queue(group).await {
            Ok(false) => Ok(()),
            Ok(true) => Err(Error::OtherType(group.clone(), instead)),
            Err(why) => Err(Error::Loading { group: group.clone(), why }),
        }
    }

    /// Whether a partition has a queue group of this name. Fails while a leader is silent. Partitions without
    /// a majority are ignored, because they would otherwise prevent all new groups until they recover.
    pub(crate) async fn find_queue(&self, group: &GroupId) -> Result<bool, String> {
        if self.queue_here(group).is_some() {
            return Ok(true);
        }
        let request = FindQueueGroup { group: group.clone() };
        let (responses, missing) = self.gather_all(self, NAME_CHECK_MAX, request).await.partial();
        let found = responses.values().any(Option::is_some);
        if !found
            && !missing.is_empty()
            && let Some(node) =
                self.routes().partitions().find_map(|(.., placed)| self.silent_leader(placed, &missing))
        {
            return Err(format!("node {node} has not reported whether it has a queue group of this name"));
        }
        Ok(found)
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
