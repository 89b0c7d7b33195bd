//! The lag of all consumer groups and queue groups, in two rounds of requests.
//!
//! First, each node reports the offsets in the coordinators that it leads, and the bounds and queue depths of the partitions
//! that it leads. Then the leaders report the append times of the oldest unconsumed records, unless those are cached.

use super::{MissingNodes, Monitor, NODE_TIMEOUT};
use crate::forward::{Wire, declare_request};
use crate::groups::describe::waited;
use crate::groups::lag::{GroupOffsets, NextRecord};
use crate::groups::status::GroupStatus;
use crate::routes::{Routes, TopicRoute};
use flotilla_types::skipped::SkippedOffsets;
use flotilla_types::{GroupId, NodeId, ShardId, TimestampMs, TopicName};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The maximum number of pairs of consumer group and partition in a node's report.
const OFFSETS_MAX: usize = 100_000;
/// A node reports no further partitions after this many pairs of queue group and partition.
const QUEUES_MAX: usize = 10_000;

/// The lag of all groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupLags {
    /// Ordered by name.
    pub groups: Vec<GroupLag>,
    /// Whether a coordinator or partition was not reported, so that groups may be missing.
    pub is_partial: bool,
    /// The nodes that did not report.
    pub missing: MissingNodes,
}

/// The lag of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupLag {
    pub group: GroupId,
    /// Whether it is a queue group.
    pub is_queue: bool,
    /// Its state and its members.
    pub status: GroupStatus,
    /// The topics that it reads.
    pub topics: BTreeSet<TopicName>,
    /// Unconsumed or unsettled records.
    pub records: u64,
    /// The age of the oldest of them. `None` if there is none, or if its age is unknown.
    pub age: Option<Duration>,
    /// Whether a partition was not reported, so that `records` and `age` are lower bounds.
    pub is_partial: bool,
}

impl GroupLag {
    fn new(group: &GroupId, is_queue: bool) -> Self {
        Self {
            group: group.clone(),
            is_queue,
            status: GroupStatus::default(),
            topics: BTreeSet::new(),
            records: 0,
            age: None,
            is_partial: false,
        }
    }

    fn add(&mut self, records: u64, age: Option<Duration>) {
        self.records = self.records.saturating_add(records);
        self.age = self.age.max(age);
    }
}

declare_request! {
    /// Reports on those of `shards` that the node leads. The sender chooses them, so no shard is counted twice.
    struct GetLagReport { shards: Vec<ShardId> }
    wire: Wire::new("LagReport", "LagReport"),
    handle: |request, monitor: &Monitor| -> LagReport { Ok(monitor.lag_report(request.shards).await) }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct LagReport {
    coordinators: BTreeMap<ShardId, Vec<GroupOffsets>>,
    partitions: BTreeMap<ShardId, PartitionReport>,
}

#[derive(Debug, Serialize, Deserialize)]
struct PartitionReport {
    leader: NodeId,
    log_start: u64,
    last_stable: u64,
    #[serde(default, skip_serializing_if = "SkippedOffsets::is_empty")]
    skipped: SkippedOffsets,
    /// Each queue group's unsettled records, and the age of the oldest one.
    queues: BTreeMap<GroupId, (u64, Option<Duration>)>,
    /// Each queue group's status.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    statuses: BTreeMap<GroupId, GroupStatus>,
}

impl Monitor {
    pub async fn group_lags(&self) -> Arc<GroupLags> {
        let version = self.routes().version.get() + self.lag_invalidations.load(Ordering::Relaxed);
        self.lag_cache.get(&*self.clock, version, self.load_lags()).await
    }

    pub fn invalidate_lags(&self) {
        self.lag_invalidations.fetch_add(1, Ordering::Relaxed);
    }

    async fn load_lags(&self) -> GroupLags {
        let routes = self.routes();
        let requests: Vec<_> = routes
            .nodes
            .keys()
            .map(|node| (*node, GetLagReport { shards: led_by(&routes, *node) }))
            .collect();
        let (reports, missing) = self.gather(self, NODE_TIMEOUT, requests).await.partial();
        let mut all = LagReport::default();
        for report in reports.into_values() {
            all.coordinators.extend(report.coordinators);
            all.partitions.extend(report.partitions);
        }
        let times = self.groups.append_times(&self.append_times, all.next_records(&routes));
        let times = tokio::time::timeout(NODE_TIMEOUT, times).await.unwrap_or_default();
        let now = self.clock.wall();
        let mut groups = all.consumer_lags(&routes, &times, now);
        groups.extend(all.queue_lags(&routes, &times, now));
        groups.sort_by(|a, b| a.group.cmp(&b.group));
        let is_partial = all.coordinators.len() < routes.coordinators.len()
            || all.partitions.len() < routes.partition_count();
        GroupLags { groups, is_partial, missing }
    }

    async fn lag_report(&self, shards: Vec<ShardId>) -> LagReport {
        let coordinators = self.groups.committed_offsets(&shards, OFFSETS_MAX);
        let (mut partitions, mut queue_count) = (BTreeMap::new(), 0);
        for id in shards {
            let Some(shard) = self.led(id) else { continue };
            if queue_count >= QUEUES_MAX || shard.read(|state| state.partition().is_none()) {
                continue;
            }
            let depths = self.queues.depths_here(&shard).await;
            queue_count += depths.len();
            let statuses = depths
                .iter()
                .map(|(group, depth)| (group.clone(), self.queues.status_here(&shard, group, depth)))
                .collect();
            let queues =
                depths.into_iter().map(|(group, depth)| (group, (depth.total(), depth.oldest_age))).collect();
            let progress = shard.progress();
            let (log_start, last_stable) = (progress.log_start.get(), progress.last_stable.get());
            let skipped = crate::core::skipped_offsets(&shard, progress.log_start);
            partitions.insert(
                id,
                PartitionReport { leader: self.info.id, log_start, last_stable, skipped, queues, statuses },
            );
        }
        LagReport { coordinators, partitions }
    }
}

fn led_by(routes: &Routes, node: NodeId) -> Vec<ShardId> {
    let shards = routes.coordinators.iter().chain(routes.partitions().map(|(_, _, route)| route));
    shards
        .filter(|route| route.leader.is_some_and(|(leader, _)| leader == node))
        .map(|route| route.shard)
        .collect()
}

impl LagReport {
    /// The records whose append times are needed, with their leaders.
    fn next_records(&self, routes: &Routes) -> BTreeMap<NextRecord, Option<NodeId>> {
        let offsets = self.coordinators.values().flatten().flat_map(|group| group.offsets.iter().flatten());
        let queue_topics = routes.topics.values().filter(|topic| !self.queue_groups(topic).is_empty());
        let starts = queue_topics.flat_map(|topic| &topic.partitions).map(|route| (route.shard, 0));
        let records = offsets.copied().chain(starts).filter_map(|(shard, committed)| {
            let partition = self.partitions.get(&shard)?;
            let next = committed.max(partition.log_start);
            (next < partition.last_stable).then_some(((shard, next), Some(partition.leader)))
        });
        records.collect()
    }

    fn consumer_lags(
        &self,
        routes: &Routes,
        times: &BTreeMap<NextRecord, TimestampMs>,
        now: TimestampMs,
    ) -> Vec<GroupLag> {
        let topics: BTreeMap<ShardId, &TopicName> =
            routes.partitions().map(|(topic, _, route)| (route.shard, &topic.name)).collect();
        let lags = self.coordinators.values().flatten().map(|GroupOffsets { group, offsets, status }| {
            let mut lag = GroupLag {
                is_partial: offsets.is_none(),
                status: status.unwrap_or_default(),
                ..GroupLag::new(group, false)
            };
            for &(shard, committed) in offsets.iter().flatten() {
                lag.topics.extend(topics.get(&shard).copied().cloned());
                self.add_from(&mut lag, (shard, committed), times, now);
            }
            lag
        });
        lags.collect()
    }

    fn queue_lags(
        &self,
        routes: &Routes,
        times: &BTreeMap<NextRecord, TimestampMs>,
        now: TimestampMs,
    ) -> Vec<GroupLag> {
        let mut lags: BTreeMap<&GroupId, GroupLag> = BTreeMap::new();
        for topic in routes.topics.values() {
            for group in self.queue_groups(topic) {
                let lag = lags.entry(group).or_insert_with(|| GroupLag::new(group, true));
                lag.topics.insert(topic.name.clone());
                for route in &topic.partitions {
                    let report = self.partitions.get(&route.shard);
                    if let Some(status) = report.and_then(|partition| partition.statuses.get(group)) {
                        lag.status = lag.status.merge(*status);
                    }
                    match report.and_then(|partition| partition.queues.get(group)) {
                        Some(&(records, age)) => lag.add(records, age),
                        // A group that has not used a partition yet will start at its first record.
                        None => self.add_from(lag, (route.shard, 0), times, now),
                    }
                }
            }
        }
        lags.into_values().collect()
    }

    /// The queue groups that exist in any partition of a topic.
    fn queue_groups(&self, topic: &TopicRoute) -> BTreeSet<&GroupId> {
        let reported = topic.partitions.iter().filter_map(|route| self.partitions.get(&route.shard));
        reported.flat_map(|partition| partition.queues.keys()).collect()
    }

    /// Adds the records of a partition from an offset on.
    fn add_from(
        &self,
        lag: &mut GroupLag,
        (shard, offset): NextRecord,
        times: &BTreeMap<NextRecord, TimestampMs>,
        now: TimestampMs,
    ) {
        let Some(partition) = self.partitions.get(&shard) else {
            lag.is_partial = true;
            return;
        };
        let next = offset.max(partition.log_start);
        let age = times.get(&(shard, next)).map(|appended| waited(*appended, now));
        lag.add(partition.skipped.count_between(next, partition.last_stable), age);
    }
}
