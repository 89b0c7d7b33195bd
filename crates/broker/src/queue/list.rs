//! Lists queue groups by name, in pages. Only partitions store them, so every node is queried.

use super::depth::Depth;
use super::error::Error;
use super::names::LETTERS_GROUP;
use super::partition::read_queue;
use super::policy::PolicyDto;
use super::warnings::{Facts, Warning, warnings};
use super::{QueueManager, stats};
use crate::context::Context;
use crate::core::of_queues;
use crate::forward::{Wire, declare_request};
use crate::groups::status::GroupStatus;
use crate::groups::{Filter, GroupState, ListGroups};
use flotilla_machine::partitions::Partition;
use flotilla_machine::queue::Policy;
use flotilla_raft::Shard;
use flotilla_types::{GroupId, Operation, Resource, ShardId, TimestampMs, TopicName};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A queue group in a list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ListedQueue {
    /// Its name.
    pub group: GroupId,
    /// The topics that it was used with.
    pub topics: BTreeSet<TopicName>,
    /// Workers have records of it.
    pub is_used: bool,
    /// Records that are not settled. `None` = the filter does not ask for them, or a partition's leader cannot be
    /// asked.
    pub lag: Option<u64>,
    /// The end of its pause, if it is paused in any partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_until: Option<TimestampMs>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) policy: Option<PolicyDto>,
    /// The conflicts between its policy and the topics that the caller may describe.
    #[serde(skip)]
    pub warnings: Vec<Warning>,
}

impl ListedQueue {
    /// The policy in one of its partitions. Older nodes do not report it, and `warnings` is then empty.
    pub fn policy(&self) -> Option<Policy> {
        self.policy.clone().map(Policy::from)
    }

    /// The state that a consumer group would have.
    pub const fn state(&self) -> GroupState {
        if self.is_used { GroupState::Stable } else { GroupState::Empty }
    }
}

/// A page of queue groups.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct QueuePage {
    /// By name.
    pub groups: Vec<ListedQueue>,
    /// For the next page; empty = this was the last.
    pub next_page_token: String,
    /// The topics whose groups may be missing, because a partition has no leader that responds.
    pub(crate) unchecked: BTreeSet<TopicName>,
}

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
    pub async fn list_queue_groups(&self, context: &Context, list: ListGroups) -> Result<QueuePage, Error> {
        let routes = self.serving_routes()?;
        let filter: Filter = list.filter.parse()?;
        let (after, limit) = (list.after()?, list.size());
        self.require_id_levels(after.as_ref().map(GroupId::level))?;
        let timeout = context.remaining(self.clock.monotonic(), self.groups.report_timeout());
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
        // Each node has named its first ones, and one more than a page: up to here no name is missing.
        let is_last = found.len() <= limit as usize;
        let mut page = QueuePage { unchecked, ..QueuePage::default() };
        for mut group in found.into_values().take(limit as usize) {
            if !is_last {
                page.next_page_token = group.group.to_string();
            }
            if !filter.takes(group.state(), &group.topics) {
                continue;
            }
            if filter.asks_for_lag() {
                group.lag = self.lag_of(context, &group).await?;
            }
            if filter.takes_lag(group.lag) {
                if let Some(policy) = group.policy() {
                    group.warnings =
                        warnings(|name| Facts::of(&routes, name), &group.group, &policy, &group.topics);
                    group.warnings.retain(|warning| {
                        self.may(context, Operation::Describe, &Resource::topic(warning.topic.as_str()))
                    });
                }
                page.groups.push(group);
            }
        }
        Ok(page)
    }

    async fn lag_of(&self, context: &Context, group: &ListedQueue) -> Result<Option<u64>, Error> {
        let mut lag = Some(0);
        for topic in &group.topics {
            let partitions = self.queue_stats(context, &group.group, Some(topic)).await?;
            lag = lag.zip(stats::total(&partitions)).map(|(sum, more)| sum + more);
        }
        Ok(lag)
    }

    /// The depth of each group in a partition that this node leads.
    pub(crate) async fn depths_here(&self, shard: &Shard) -> Vec<(GroupId, Depth)> {
        let mut depths = Vec::new();
        for group in visible_groups(shard) {
            if let Some(depth) = self.depth_here(shard, &group).await {
                depths.push((group, depth));
            }
        }
        depths
    }

    /// The status of a group in a partition that this node leads.
    pub(crate) fn status_here(&self, shard: &Shard, group: &GroupId, depth: &Depth) -> GroupStatus {
        let (served, now) = (self.local.find(&(shard.id(), group.clone())), self.clock.wall());
        let workers = served.as_ref().map_or(0, |queue| queue.table.lock().workers() as u64);
        let is_used = depth.acquired > 0 || served.is_some_and(|queue| queue.is_polled());
        let paused_until = read_queue(shard, group, |queue| queue.paused_until(now)).flatten();
        GroupStatus::of_queue(workers, is_used, paused_until.is_some())
    }

    /// The groups of one partition that this node leads.
    pub(super) async fn list_partition(&self, id: ShardId) -> Result<Vec<ListedQueue>, Error> {
        let (place, shard) = self.confirmed_place(id).await?;
        let listed = |group| {
            let topics = BTreeSet::from([place.topic.clone()]);
            ListedQueue {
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
    pub(super) async fn list_here(
        &self,
        after: Option<&GroupId>,
        limit: usize,
    ) -> Result<Vec<ListedQueue>, Error> {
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
            ListedQueue { group, topics, is_used, lag: None, paused_until, policy, warnings: Vec::new() }
        };
        Ok(found.into_iter().map(listed).collect())
    }
}

/// A partition's groups, ordered by name, without the internal one.
pub(super) fn visible_groups(shard: &Shard) -> Vec<GroupId> {
    let names = of_queues(shard, |_| Some(())).into_iter().map(|(name, ())| name);
    names.filter(|name| name.as_str() != LETTERS_GROUP).collect()
}
