//! The topic setting `max_backlog`: throttles a partition's producers while one of its groups is too far behind.
//!
//! Queue groups are part of the partition's state. The offsets of consumer groups are polled from the coordinators in the
//! background, so a produce request never waits for a coordinator. Followers poll too, so that a new leader enforces the
//! limit at once. A node without a replica of such a topic does not poll.
//!
//! The limit is per partition, so that the leader can decide locally. A group without members counts, because an outage of
//! all consumers is when backpressure matters most. The groups of an unavailable coordinator do not count: they cannot
//! commit, and producing should not depend on it.

use crate::core::LETTERS_GROUP;
use crate::core::admission::PartitionPermit;
use crate::groups::GroupCoordinator;
use crate::groups::slowest::Slowest;
use crate::produce::Error;
use crate::routes::{Routes, TopicRoute};
use crate::telemetry::metrics::GroupPartitionLabels;
use flotilla_machine::Append;
use flotilla_machine::groups::TopicPartition;
use flotilla_machine::partitions::Partition;
use flotilla_raft::Shard;
use flotilla_types::{GroupId, Monotonic, Offset, PartitionId, ShardId};
use futures::future::join_all;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// The interval between polls of the coordinators.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The interval while batches are rejected.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// Offsets are ignored after this. It covers an election; in a longer outage, groups cannot commit and would block
/// producers although they consume.
const OFFSETS_MAX_AGE: Duration = Duration::from_secs(10);
/// Health reports a group that throttles producers without making progress for this long.
const STALLED_AFTER: Duration = Duration::from_secs(15);
/// The maximum number of series of the gauge.
const SERIES_MAX: usize = 1_000;

pub(crate) struct BacklogLimiter {
    groups: Arc<GroupCoordinator>,
    /// The last response of each coordinator.
    offsets: RwLock<BTreeMap<ShardId, Polled>>,
    rejected: Notify,
}

/// The backlog of the group that throttles a partition, and when it last decreased.
type Throttling = BTreeMap<(ShardId, GroupId), (u64, Monotonic)>;

struct Polled {
    at: Monotonic,
    slowest: BTreeMap<TopicPartition, Slowest>,
}

impl BacklogLimiter {
    pub fn new(groups: Arc<GroupCoordinator>) -> Self {
        Self { groups, offsets: RwLock::default(), rejected: Notify::new() }
    }

    /// Rejects a batch if a group's backlog has reached the topic's limit, including the batches in flight.
    pub fn admit(
        &self,
        topic: &TopicRoute,
        partition: PartitionId,
        shard: &Shard,
        append: &Append,
        permit: &mut PartitionPermit,
    ) -> Result<(), Error> {
        let Some(limit) = topic.resolved.max_backlog else { return Ok(()) };
        let excess = permit.count_records(append.batch.record_count, |in_flight| {
            self.excess(topic, partition, shard, in_flight)
        });
        let Some((backlog, group)) = excess else { return Ok(()) };
        if shard.read(|state| state.partition().is_some_and(|state| is_exempt(state, append))) {
            return Ok(());
        }
        self.groups.metrics.shed("max_backlog");
        self.rejected.notify_one();
        Err(Error::Backlog { topic: topic.name.clone(), partition, group, backlog, limit })
    }

    /// The largest backlog and its group, if it has reached the limit.
    fn excess(
        &self,
        topic: &TopicRoute,
        partition: PartitionId,
        shard: &Shard,
        in_flight: u64,
    ) -> Option<(u64, GroupId)> {
        let limit = topic.resolved.max_backlog?;
        let (now, offsets) = (self.groups.clock.monotonic(), self.offsets.read());
        let recent = offsets.values().filter(|polled| now.since(polled.at) <= OFFSETS_MAX_AGE);
        let consumers = recent.filter_map(|polled| polled.slowest.get(&(topic.id, partition)));
        shard.read(|state| {
            let state = state.partition()?;
            // Only records that a group can read count, so it can always get below the limit.
            let (start, end) = (state.log_start(), state.last_stable_offset());
            let behind = |offset: Offset| end.get().saturating_sub(offset.max(start).get()) + in_flight;
            let queues = state
                .queues()
                .iter()
                .map(|(group, queue)| (group, queue, queue.parking().totals().jobs()))
                .filter(|(group, queue, parked)| {
                    behind(queue.start()) + parked >= limit && group.as_str() != LETTERS_GROUP
                })
                .map(|(group, queue, parked)| (queue.open_between(start, end) + parked + in_flight, group));
            let (backlog, group) = consumers.map(|of| (behind(of.offset), &of.group)).chain(queues).max()?;
            (backlog >= limit).then(|| (backlog, group.clone()))
        })
    }

    /// Polls the coordinators for as long as the node runs.
    pub async fn run(self: Arc<Self>) {
        let mut published = self.groups.published.subscribe();
        let mut throttling = Throttling::new();
        loop {
            let routes = Arc::clone(&published.borrow_and_update());
            let local = self.limited_partitions(&routes);
            if local.is_empty() {
                self.offsets.write().clear();
            } else {
                self.poll(&routes, &local).await;
            }
            throttling = self.report(&local, &throttling);
            tokio::time::sleep(POLL_INTERVAL_MIN).await;
            tokio::select! {
                biased;
                _ = published.changed() => {}
                () = self.rejected.notified() => {}
                () = tokio::time::sleep(POLL_INTERVAL.saturating_sub(POLL_INTERVAL_MIN)), if !local.is_empty() => {}
            }
        }
    }

    /// The partitions with a limit that have a replica on this node.
    fn limited_partitions<'a>(&self, routes: &'a Routes) -> Vec<(&'a TopicRoute, PartitionId, ShardId)> {
        let mut local = Vec::new();
        let limited = routes.topics.values().filter(|topic| topic.resolved.max_backlog.is_some());
        for topic in limited.take(routes.topics.totals().limited_topics) {
            for (number, placed) in (0..).zip(&topic.partitions) {
                // During a move, the leader may not be among the desired replicas.
                if placed.replicas.contains(&self.groups.info.id) || self.groups.shard(placed.shard).is_some()
                {
                    local.push((&**topic, PartitionId(number), placed.shard));
                }
            }
        }
        local
    }

    async fn poll(&self, routes: &Routes, local: &[(&TopicRoute, PartitionId, ShardId)]) {
        let partitions: &Vec<_> = &local.iter().map(|(topic, partition, _)| (topic.id, *partition)).collect();
        let mut queries = Vec::new();
        for coordinator in &routes.coordinators {
            queries.push(async move {
                if let Some(slowest) = self.groups.slowest_groups(coordinator, partitions).await {
                    let at = self.groups.clock.monotonic();
                    self.offsets.write().insert(coordinator.shard, Polled { at, slowest });
                }
            });
        }
        join_all(queries).await;
    }

    /// Updates the gauge and the notices of stalled groups.
    fn report(&self, local: &[(&TopicRoute, PartitionId, ShardId)], before: &Throttling) -> Throttling {
        let (now, mut throttling) = (self.groups.clock.monotonic(), Throttling::new());
        let series = local.iter().filter_map(|(topic, partition, shard)| {
            let (backlog, group) = self.excess(topic, *partition, &*self.groups.led(*shard)?, 0)?;
            let key = (*shard, group.clone());
            let unmoved = before.get(&key).filter(|(earlier, _)| backlog >= *earlier);
            throttling.insert(key, (backlog, unmoved.map_or(now, |(_, since)| *since)));
            let (group, topic, partition) = (group.to_string(), topic.name.to_string(), partition.get());
            Some((GroupPartitionLabels { group, topic, partition }, backlog as i64))
        });
        let metrics = &self.groups.metrics;
        let worst =
            metrics.highest("flotilla_produce_throttling_backlog_records", series.collect(), SERIES_MAX);
        metrics.produce_throttling_backlog.show(worst);
        let stalled = throttling.iter().filter(|(_, (_, since))| now.since(*since) >= STALLED_AFTER);
        *self.groups.notices.stalled_groups.lock() = stalled.map(|(key, _)| key.clone()).collect();
        throttling
    }
}

/// A duplicate adds no records, and its producer needs the outcome. A transaction that is open in the partition blocks
/// its consumers, so it must be able to finish.
fn is_exempt(state: &Partition, append: &Append) -> bool {
    let is_open =
        append.batch.producer.is_some_and(|stamp| state.transactions().is_open(stamp.id, stamp.epoch));
    is_open || state.is_duplicate(append)
}

#[cfg(test)]
mod tests;
