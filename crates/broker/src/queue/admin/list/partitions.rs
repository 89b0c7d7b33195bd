//! Lists queue groups by querying the leaders of partitions, while the controller is unavailable or lacks their records.

use super::{ListedQueue, Listing, visible_groups};
use crate::forward::{Wire, declare_request};
use crate::queue::{Error, QueueManager, read_queue};
use flotilla_raft::Shard;
use flotilla_types::{GroupId, ShardId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

type Led = BTreeMap<ShardId, Arc<Shard>>;

declare_request! {
    /// Lists up to `limit + 1` groups of the partitions that a node leads, ordered by name.
    struct ListQueues {
        after: Option<GroupId>,
        limit: u32,
        /// Only this partition, which the node must lead. Nodes of 0.4.0 set it until all groups have a record.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        shard: Option<ShardId>,
    }
    wire: Wire::queue("List", "Listed"),
    handle: |request, queues: &QueueManager| -> Vec<ListedQueue> {
        let (led, limit) = match request.shard {
            Some(id) => (BTreeMap::from([(id, queues.confirmed_place(id).await?.1)]), u32::MAX),
            None => (queues.confirmed_with_groups().await?, request.limit),
        };
        Ok(queues.list_here(&led, request.after.as_ref(), limit as usize))
    }
}

impl QueueManager {
    pub(crate) async fn list_in_partitions(
        &self,
        after: Option<GroupId>,
        limit: u32,
        timeout: Duration,
    ) -> Listing {
        let routes = self.routes();
        let (responses, missing) =
            self.gather_all(self, timeout, ListQueues { after, limit, shard: None }).await.partial();
        let is_unchecked = |placed| self.who_leads(placed).is_none_or(|node| missing.contains_key(&node));
        let unchecked = routes.topics.values().filter(|topic| topic.partitions.iter().any(is_unchecked));
        let unchecked = unchecked.map(|topic| topic.name.clone()).collect();
        let mut found: BTreeMap<GroupId, ListedQueue> = BTreeMap::new();
        for group in responses.into_values().flatten() {
            let known = found.entry(group.group.clone()).or_insert_with(|| group.clone());
            known.is_used |= group.is_used;
            known.paused_until = known.paused_until.max(group.paused_until);
            known.topics.extend(group.topics);
        }
        (found, unchecked)
    }

    /// A deposed leader could list a deleted group. A partition without groups adds nothing either way.
    async fn confirmed_with_groups(&self) -> Result<Led, Error> {
        let has_groups = |id: &ShardId| self.led(*id).is_some_and(|shard| !visible_groups(&shard).is_empty());
        let ids: Vec<_> =
            self.routes().partitions().map(|(.., placed)| placed.shard).filter(has_groups).collect();
        let (count, led) = (ids.len(), self.confirmed_shards(ids).await);
        if led.len() < count {
            return Err(Error::Unavailable("the leadership of a partition is not confirmed".to_owned()));
        }
        Ok(led)
    }

    /// The first groups after a name, and one more than `limit`.
    fn list_here(&self, led: &Led, after: Option<&GroupId>, limit: usize) -> Vec<ListedQueue> {
        let (routes, used, now) = (self.routes(), self.local.used(), self.clock.wall());
        let mut found = BTreeMap::new();
        for (shard, (topic, ..)) in
            led.values().filter_map(|shard| Some((shard, routes.of_shard(shard.id())?)))
        {
            for group in visible_groups(shard).into_iter().filter(|group| Some(group) > after) {
                let listed = found.entry(group.clone()).or_insert_with(|| ListedQueue::new(group.clone()));
                listed.topics.insert(topic.name.clone());
                listed.is_used = used.contains(&group);
                read_queue(shard, &group, |queue| {
                    listed.paused_until = listed.paused_until.max(queue.paused_until(now));
                    listed.policy = Some((&queue.definition()).into());
                });
                if found.len() - 1 > limit {
                    found.pop_last();
                }
            }
        }
        found.into_values().collect()
    }
}
