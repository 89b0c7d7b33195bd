//! Finds groups without a record by querying the leaders of partitions.

use crate::core::of_queues;
use crate::forward::{Component, Wire, declare_request};
use crate::groups::NAME_CHECK_MAX;
use crate::queue::admin::list::{Listing, visible_groups};
use crate::queue::manager::policy::{GetPolicy, PolicyDto};
use crate::queue::partition::read_queue;
use crate::queue::{Error, ListedQueue, PartitionStats, QueueManager};
use crate::routes::TopicRoute;
use flotilla_machine::controller::GroupRecord;
use flotilla_machine::partitions::Partition;
use flotilla_machine::queue::{Definition, GROUPS_MAX};
use flotilla_raft::Shard;
use flotilla_types::{GroupId, ShardId, TimestampMs, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

declare_request! {
    /// Lists up to `limit + 1` groups of the partitions that a node leads, ordered by name.
    struct ListQueues {
        after: Option<GroupId>,
        limit: u32,
        /// Only this partition, which the node must lead. Older nodes ignore it.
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
    /// Builds a record from the partitions that respond. After the migration, only restored topics need to be queried.
    #[crate::boxed]
    pub(in crate::queue) async fn survey_group(&self, group: &GroupId) -> Result<GroupRecord, Error> {
        let (routes, mut record) = (self.routes(), GroupRecord::default());
        let restoring =
            routes.topics.values().filter(|topic| topic.is_restoring).map(|topic| topic.name.clone());
        let topics: Option<BTreeSet<TopicName>> = self.has_queue_records().then(|| restoring.collect());
        let (partitions, _) = self.stats_within(group, topics.as_ref(), None).await?;
        let Some(definition) = self.definition_among(group, &partitions).await? else { return Ok(record) };
        record.definition = definition;
        for stats in partitions {
            if let Some((summary, topic)) =
                stats.summary.ok().filter(|of| of.is_there).zip(routes.topics.get(&stats.topic))
            {
                record.topics.insert(topic.id, record.definition.settings.start_after);
                record.definition.paused_until = record.definition.paused_until.max(summary.paused_until);
            }
        }
        Ok(record)
    }

    /// The copy in the first of these partitions that has the group.
    pub(in crate::queue) async fn definition_among(
        &self,
        group: &GroupId,
        partitions: &[PartitionStats],
    ) -> Result<Option<Definition>, Error> {
        match partitions
            .iter()
            .find_map(|stats| stats.summary.as_ref().ok().filter(|summary| summary.is_there))
        {
            Some(summary) => self.definition_of(group, summary.shard).await,
            None => Ok(None),
        }
    }

    /// Finds the group's policy in other partitions, for a partition that does not have the group yet. Returns `None`
    /// if no partition has it. Fails if the name belongs to a consumer group.
    pub(in crate::queue) async fn policy_elsewhere(
        &self,
        group: &GroupId,
    ) -> Result<Option<PolicyDto>, Error> {
        if let Some(queue) = self.local.find_any(group) {
            // Drop the leader hint: it would refer to a different partition than the caller's.
            let unconfirmed =
                |error: Error| Error::Unavailable(format!("the group's policy cannot be read: {error}"));
            queue.confirm_led().await.map_err(unconfirmed)?;
            let now = self.clock.wall();
            if let Ok(policy) = queue.read_state(|state| PolicyDto::of(state, now)) {
                return Ok(Some(policy));
            }
        }
        let Some((node, shard)) = self.groups.find_queue(group).await.map_err(Error::Unavailable)? else {
            return self.check_name(group).await.map(|()| None);
        };
        match self.send_within(node, GetPolicy { group: group.clone(), shard }, NAME_CHECK_MAX).await {
            Ok(policy) => Ok(policy),
            Err(error) if node == self.info.id => Err(error),
            Err(_) => Err(Error::Unavailable(format!("node {node} did not return the group's policy"))),
        }
    }

    pub(in crate::queue) async fn list_in_partitions(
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

    /// The groups of the topic's first partition that this partition lacks.
    pub(crate) async fn missing_groups(
        &self,
        topic: &TopicRoute,
        shard: &Shard,
    ) -> Result<Vec<GroupId>, Error> {
        if topic.partitions.first().is_none_or(|first| first.shard == shard.id()) {
            return Ok(Vec::new());
        }
        Ok(missing(shard, &self.groups_of_topic(topic).await?))
    }

    /// Requests the groups of the topic's first partition from its leader.
    async fn groups_of_topic(&self, topic: &TopicRoute) -> Result<Vec<GroupId>, Error> {
        let Some(first) = topic.partitions.first().map(|placed| placed.shard) else { return Ok(Vec::new()) };
        // One attempt, so that a partition without a leader does not delay the round.
        let leader = self.leader_of(first)?.filter(|node| self.is_online(*node));
        let leader = leader.ok_or_else(|| Error::Unavailable("partition 0 has no leader".to_owned()))?;
        let list = ListQueues { after: None, limit: GROUPS_MAX as u32, shard: Some(first) };
        let listed = self.send(leader, list).await?;
        let groups = listed.into_iter().filter(|listed| listed.topics.contains(&topic.name));
        Ok(groups.map(|listed| listed.group).collect())
    }

    /// Creates these groups in a partition, with the policy and pause that they have elsewhere. Fails if one was deleted.
    pub(crate) async fn add_groups(&self, shard: ShardId, groups: &[GroupId]) -> Result<(), Error> {
        for group in groups {
            self.ensure_group(shard, group, true).await?;
        }
        Ok(())
    }
}

fn missing(shard: &Shard, groups: &[GroupId]) -> Vec<GroupId> {
    groups.iter().filter(|group| read_queue(shard, group, |_| ()).is_none()).cloned().collect()
}
