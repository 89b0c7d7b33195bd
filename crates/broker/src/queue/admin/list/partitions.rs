//! Lists queue groups by querying the leaders of partitions, while the controller is unavailable or lacks their records.

use super::{ListedQueue, Listing, visible_groups};
use crate::core::of_queues;
use crate::forward::{Wire, declare_request};
use crate::queue::manager::policy::PolicyDto;
use crate::queue::{Error, QueueManager};
use flotilla_machine::partitions::Partition;
use flotilla_types::{GroupId, ShardId, TimestampMs, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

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
        match request.shard {
            Some(shard) => queues.list_partition(shard).await,
            None => queues.list_here(request.after.as_ref(), request.limit as usize).await,
        }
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
        for groups in responses.into_values() {
            for group in groups {
                match found.get_mut(&group.group) {
                    Some(known) => {
                        known.is_used |= group.is_used;
                        known.paused_until = known.paused_until.max(group.paused_until);
                        known.topics.extend(group.topics);
                    }
                    None => _ = found.insert(group.group.clone(), group),
                }
            }
        }
        (found, unchecked)
    }

    /// The groups of one partition that this node leads.
    async fn list_partition(&self, id: ShardId) -> Result<Vec<ListedQueue>, Error> {
        let (place, shard) = self.confirmed_place(id).await?;
        let listed = |group| {
            let topics = BTreeSet::from([place.topic.clone()]);
            ListedQueue {
                workers: 0,
                group,
                topics,
                is_used: false,
                lag: None,
                paused_until: None,
                policy: None,
                warnings: Vec::new(),
            }
        };
        Ok(visible_groups(&shard).into_iter().map(listed).collect())
    }

    /// The first groups after a name in the partitions that this node leads, and one more than `limit`.
    async fn list_here(&self, after: Option<&GroupId>, limit: usize) -> Result<Vec<ListedQueue>, Error> {
        let routes = self.routes();
        let mut found: BTreeMap<GroupId, BTreeSet<TopicName>> = BTreeMap::new();
        // A deposed leader could list a deleted group. A partition without groups adds nothing either way.
        let has_groups = |id: &ShardId| {
            let any = |partition: &Partition| partition.queues().iter().next().is_some();
            self.led(*id).is_some_and(|shard| shard.read(|state| state.partition().is_some_and(any)))
        };
        let ids: Vec<_> = routes.partitions().map(|(_, _, placed)| placed.shard).filter(has_groups).collect();
        let (count, led) = (ids.len(), self.confirmed_shards(ids).await);
        if led.len() < count {
            return Err(Error::Unavailable("the leadership of a partition is not confirmed".to_owned()));
        }
        for (topic, _, placed) in routes.partitions() {
            let Some(shard) = led.get(&placed.shard) else { continue };
            for name in
                visible_groups(shard).into_iter().filter(|name| after.is_none_or(|after| name > after))
            {
                if found.len() > limit && found.last_key_value().is_some_and(|(last, _)| name > *last) {
                    break;
                }
                found.entry(name).or_default().insert(topic.name.clone());
                if found.len() > limit + 1 {
                    found.pop_last();
                }
            }
        }
        let (used, now) = (self.local.used(), self.clock.wall());
        let pauses = led.values().flat_map(|shard| of_queues(shard, |queue| queue.paused_until(now)));
        let pauses: BTreeMap<GroupId, TimestampMs> = pauses.collect();
        let policies =
            led.values().flat_map(|shard| of_queues(shard, |queue| Some(PolicyDto::from(queue.policy()))));
        let mut policies: BTreeMap<GroupId, PolicyDto> = policies.collect();
        let listed = |(group, topics): (GroupId, BTreeSet<TopicName>)| {
            let (is_used, paused_until) = (used.contains(&group), pauses.get(&group).copied());
            let policy = policies.remove(&group);
            ListedQueue {
                group,
                topics,
                is_used,
                workers: 0,
                lag: None,
                paused_until,
                policy,
                warnings: Vec::new(),
            }
        };
        Ok(found.into_iter().map(listed).collect())
    }
}
