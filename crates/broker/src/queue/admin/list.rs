//! Lists queue groups by name, in pages.

pub(crate) mod partitions;

use super::warnings::{Warning, warnings};
use crate::context::Context;
use crate::core::{PAGE_MAX, of_queues};
use crate::forward::{Wire, declare_request};
use crate::groups::status::GroupStatus;
use crate::groups::{Filter, GroupState, ListGroups};
use crate::queue::depth::Depth;
use crate::queue::manager::policy::PolicyDto;
use crate::queue::partition::read_queue;
use crate::queue::types::error::Error;
use crate::queue::types::names::LETTERS_GROUP;
use crate::queue::{QueueManager, admin::stats};
use flotilla_machine::controller::{Controller, GroupRecord};
use flotilla_machine::queue::{Policy, Settings};
use flotilla_raft::Shard;
use flotilla_types::{GroupId, TimestampMs, TopicName};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

/// A queue group in a list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ListedQueue {
    pub group: GroupId,
    /// The topics that it was used with.
    pub topics: BTreeSet<TopicName>,
    /// It has connected workers or leased records.
    pub is_used: bool,
    /// The largest number of workers that have a stream to one partition. Only a list from the records has it.
    #[serde(skip)]
    pub workers: u64,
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
    fn new(group: GroupId) -> Self {
        let (topics, warnings, lag, paused_until, policy) = Default::default();
        Self { group, topics, is_used: false, workers: 0, lag, paused_until, policy, warnings }
    }

    fn of_record(state: &Controller, group: &GroupId, record: &GroupRecord, now: TimestampMs) -> Self {
        Self {
            topics: record.topics.keys().filter_map(|id| Some(state.topic_by_id(*id)?.0.clone())).collect(),
            paused_until: record.definition.paused_until.filter(|until| *until > now),
            policy: Some((&record.definition).into()),
            ..Self::new(group.clone())
        }
    }

    /// The policy in one of its partitions.
    pub fn policy(&self) -> Option<Policy> {
        self.policy.clone().map(|dto| dto.policy)
    }

    pub(crate) fn settings(&self) -> Settings {
        self.policy.as_ref().map(PolicyDto::settings).unwrap_or_default()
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
    /// The topics whose groups may be missing, because neither the controller nor a partition's leader responded.
    pub(crate) unchecked: BTreeSet<TopicName>,
}

/// Up to one more group than a page has, and the topics whose groups may be missing.
pub(crate) type Listing = (BTreeMap<GroupId, ListedQueue>, BTreeSet<TopicName>);

declare_request! {
    /// Returns those of the groups that have workers or leases at a node.
    struct GetUsed { groups: BTreeSet<GroupId> }
    wire: Wire::queue("Used", "Used"),
    handle: |request, queues: &QueueManager| -> Vec<GroupId> {
        Ok(queues.local.used().intersection(&request.groups).cloned().collect())
    }
}

declare_request! {
    /// Returns the largest number of workers that each group has in one partition of a node.
    struct GetWorkers { groups: BTreeSet<GroupId> }
    wire: Wire::queue("Workers", "Workers"),
    handle: |request, queues: &QueueManager| -> BTreeMap<GroupId, u64> {
        let mut workers = BTreeMap::new();
        for queue in queues.local.all().iter().filter(|queue| request.groups.contains(&queue.group)) {
            let most: &mut u64 = workers.entry(queue.group.clone()).or_default();
            *most = queue.lock().workers().max(*most);
        }
        Ok(workers)
    }
}

impl QueueManager {
    pub async fn list_queue_groups(&self, context: &Context, list: ListGroups) -> Result<QueuePage, Error> {
        self.serving_routes()?;
        let filter: Filter = list.filter.parse()?;
        let (after, limit) = (list.after()?, list.size());
        let timeout = context.remaining(self.clock.monotonic(), self.groups.report_timeout());
        // Without a controller, the local records may include a deleted group.
        let (found, unchecked) = if self.has_queue_records() && self.refresh_queue_records().await {
            self.list_records(after, limit, timeout).await?
        } else {
            self.list_in_partitions(after, limit, timeout).await
        };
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
                    let found =
                        warnings(&self.core, None, &group.group, &policy, &group.settings(), &group.topics);
                    group.warnings = self.visible_warnings(context, found);
                }
                page.groups.push(group);
            }
        }
        Ok(page)
    }

    /// At least the groups that read a topic or store their dead letters in it, without their workers. Returns `None` if
    /// one may be missing, because neither the controller nor a partition's leader responded.
    pub(crate) async fn groups_using(&self, topic: &TopicName) -> Result<Option<Vec<ListedQueue>>, Error> {
        self.serving_routes()?;
        if self.has_queue_records() && self.refresh_queue_records().await {
            let now = self.clock.wall();
            return Ok(Some(self.read_controller(|state| {
                let listed = |(group, record)| ListedQueue::of_record(state, group, record, now);
                state.queue_groups_using(topic).into_iter().map(listed).collect::<Vec<_>>()
            })?));
        }
        let mut groups: Vec<ListedQueue> = Vec::new();
        loop {
            let after = groups.last().map(|listed| listed.group.clone());
            let (found, unchecked) =
                self.list_in_partitions(after, PAGE_MAX, self.groups.report_timeout()).await;
            if unchecked.contains(topic) {
                return Ok(None);
            }
            let is_last = found.len() <= PAGE_MAX as usize;
            groups.extend(found.into_values().take(PAGE_MAX as usize));
            if is_last {
                return Ok(Some(groups));
            }
        }
    }

    async fn list_records(
        &self,
        after: Option<GroupId>,
        limit: u32,
        timeout: Duration,
    ) -> Result<Listing, Error> {
        let now = self.clock.wall();
        let mut found = BTreeMap::new();
        self.read_controller(|state| {
            let records = state.queue_groups().all().range((after.map_or(Unbounded, Excluded), Unbounded));
            for (group, record) in
                records.filter(|(_, record)| !record.topics.is_empty()).take(limit as usize + 1)
            {
                found.insert(group.clone(), ListedQueue::of_record(state, group, record, now));
            }
        })?;
        if !found.is_empty() {
            let groups: BTreeSet<GroupId> = found.keys().cloned().collect();
            let used = self.gather_all(self, timeout, GetUsed { groups: groups.clone() });
            let (used, workers) = tokio::join!(used, self.gather_all(self, timeout, GetWorkers { groups }));
            for group in used.partial().0.into_values().flatten() {
                found.entry(group).and_modify(|listed| listed.is_used = true);
            }
            for (group, count) in workers.partial().0.into_values().flatten() {
                found.entry(group).and_modify(|listed| listed.workers = listed.workers.max(count));
            }
        }
        Ok((found, BTreeSet::new()))
    }

    async fn lag_of(&self, context: &Context, group: &ListedQueue) -> Result<Option<u64>, Error> {
        let mut lag = Some(0);
        for topic in &group.topics {
            let partitions = self.queue_stats(context, &group.group, Some(topic)).await?;
            lag = lag.zip(stats::total_depth(&partitions)).map(|(sum, more)| sum + more);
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
        let (served, now) = (self.local.find(shard.id(), group), self.clock.wall());
        let workers = served.as_ref().map_or(0, |queue| queue.lock().workers());
        let (streak, _) = self.attempts_here(shard, group);
        let is_used = depth.acquired > 0 || served.is_some_and(|queue| queue.lock().is_polled());
        let paused_until = read_queue(shard, group, |queue| queue.paused_until(now)).flatten();
        GroupStatus::of_queue(workers, is_used, paused_until.is_some(), streak)
    }
}

/// A partition's groups, ordered by name, without the internal one.
pub(in crate::queue) fn visible_groups(shard: &Shard) -> Vec<GroupId> {
    let names = of_queues(shard, |_| Some(())).into_iter().map(|(name, ())| name);
    names.filter(|name| name.as_str() != LETTERS_GROUP).collect()
}
