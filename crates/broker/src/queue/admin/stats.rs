//! How deep queues are, by state of their records.

use crate::admin::partitions::Placed;
use crate::context::Context;
use crate::fetch::Isolation;
use crate::forward::{Component, Wire, declare_request};
use crate::groups::streak::Streak;
use crate::queue::QueueManager;
use crate::queue::depth::Depth;
use crate::queue::depth::states::JobCounts;
use crate::queue::partition::read_queue;
use crate::queue::state::outcomes::SideStats;
use crate::queue::types::error::Error;
use crate::queue::types::obstacle::{Obstacle, OpenBreakers};
use crate::queue::types::request::is_default;
use flotilla_machine::queue::settings_digest;
use flotilla_raft::Shard;
use flotilla_types::error::Describe;
use flotilla_types::{
    Failure, GroupId, Offset, PartitionId, ShardId, TimestampMs, TopicName, TransactionalId,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Partitions in one call to a node.
const ASKED_AT_ONCE: usize = 1_024;

/// How a queue group stands in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionStats {
    pub topic: TopicName,
    pub partition: PartitionId,
    /// How it stands, or why its leader did not say.
    pub summary: Result<QueueSummary, Failure>,
}

/// The same as the partition's leader says it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueSummary {
    /// Which partition.
    pub shard: ShardId,
    /// The partition knows the group.
    pub is_there: bool,
    /// Its records that are not settled.
    pub depth: Depth,
    /// The first one of them.
    pub start: Offset,
    /// The end of what may be handed out.
    pub end: Offset,
    /// Records that became dead letters.
    pub dead_letters: u64,
    /// Workers that have a stream there, or have pulled recently.
    #[serde(default)]
    pub workers: u64,
    /// Records that it keeps past the topic's retention time.
    #[serde(default)]
    pub past_retention: u64,
    /// Records that were deleted before it settled them.
    #[serde(default)]
    pub dropped: u64,
    /// The oldest open transaction, if records of the group wait for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transaction: Option<OpenTransaction>,
    /// The end of the group's pause, if it is paused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_until: Option<TimestampMs>,
    /// Whether a worker has requested records recently, on a stream or with a pull.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_polled: bool,
    /// A hash of the group's settings in this partition, if it has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings_digest: Option<u64>,
    /// Whether the rate limit has delayed a delivery recently.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_throttled: bool,
    /// Why the leader cannot request permits for the rate limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limiter_error: Option<String>,
    /// The results of the stable and the canary workers, if the group has a canary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sides: Option<[SideStats; 2]>,
    /// How many of the acquired records have a settlement in an open transaction, and the transaction of the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending_commit: Option<(u64, OpenTransaction)>,
    /// Whether the topic's restore is not finished.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_restoring: bool,
    /// The limit that withholds available records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<Obstacle>,
    /// The group's open circuit breakers on the leader's node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub breakers: OpenBreakers,
    /// The retrying jobs that are in their backoff, and those that are due.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) retrying: (u64, u64),
    /// The latest results.
    #[serde(default, skip_serializing_if = "is_default")]
    pub streak: Streak,
    /// The error of the streak's last failure. Empty if the caller may not read the topic.
    #[serde(default, skip_serializing_if = "is_default")]
    pub last_error: String,
}

impl QueueSummary {
    /// The depth by job state.
    pub fn jobs(&self) -> JobCounts {
        JobCounts::new(&self.depth, self.retrying)
    }
}

/// A transaction that keeps records from being delivered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenTransaction {
    pub id: TransactionalId,
    /// The log time of its first batch or settlement in the partition.
    pub since: TimestampMs,
}

declare_request! {
    struct GetStats { group: GroupId, shards: Vec<ShardId> }
    wire: Wire::queue("Stats", "Stats"),
    handle: |request, queues: &QueueManager| -> Vec<QueueSummary> {
        Ok(queues.stats_here(&request.group, &request.shards).await)
    }
}

impl QueueManager {
    pub async fn queue_stats(
        &self,
        _context: &Context,
        group: &GroupId,
        topic: Option<&TopicName>,
    ) -> Result<Vec<PartitionStats>, Error> {
        let topics = match topic {
            Some(topic) => BTreeSet::from([self.topic_route(topic)?.name.clone()]),
            None => self.find_topics(group).await?,
        };
        self.stats_within(group, Some(&topics), None).await
    }

    /// Returns the statistics of these topics, or else of all that have the group. With a `timeout` for each remote leader, it
    /// also skips offline ones.
    pub(crate) async fn stats_within(
        &self,
        group: &GroupId,
        topics: Option<&BTreeSet<TopicName>>,
        timeout: Option<Duration>,
    ) -> Result<Vec<PartitionStats>, Error> {
        let routes = self.serving_routes()?;
        let selected: Vec<_> = match topics {
            Some(names) => names.iter().filter_map(|name| routes.topics.get(name)).collect(),
            None => routes.topics.values().collect(),
        };
        let mut wanted: Vec<Placed<'_>> = Vec::new();
        for topic in selected {
            for (number, placed) in (0..).zip(&topic.partitions) {
                wanted.push((topic, PartitionId(number), placed));
            }
        }
        let (mut chunks, mut requests) = (Vec::new(), Vec::new());
        for (node, shards) in self.leaders_among(wanted.iter().map(|(.., placed)| *placed)) {
            for shards in shards.chunks(ASKED_AT_ONCE) {
                chunks.push(shards.to_vec());
                requests.push((node, GetStats { group: group.clone(), shards: shards.to_vec() }));
            }
        }
        let results = self.gather(self, timeout.unwrap_or(self.peers().timeout), requests).await.results();
        let mut summaries: BTreeMap<ShardId, Result<QueueSummary, Failure>> = BTreeMap::new();
        for (shards, (_, result)) in chunks.into_iter().zip(results) {
            match result.map_err(|error| error.describe()) {
                Ok(found) => summaries.extend(found.into_iter().map(|summary| (summary.shard, Ok(summary)))),
                Err(failure) => summaries.extend(shards.into_iter().map(|id| (id, Err(failure.clone())))),
            }
        }
        let is_there =
            |shard: &ShardId| matches!(summaries.get(shard), Some(Ok(summary)) if summary.is_there);
        let used: BTreeSet<&TopicName> =
            wanted.iter().filter(|(.., placed)| is_there(&placed.shard)).map(|(of, ..)| &of.name).collect();
        let shown = wanted.iter().filter(|(of, ..)| topics.is_some() || used.contains(&of.name));
        let unknown = || Err(Error::Unavailable("the partition has no leader now".to_owned()).describe());
        let stats = |(of, partition, placed): &Placed<'_>| PartitionStats {
            topic: of.name.clone(),
            partition: *partition,
            summary: summaries.get(&placed.shard).cloned().unwrap_or_else(unknown),
        };
        Ok(shown.map(stats).collect())
    }

    /// What this node, which leads them, knows of these partitions. Others are left out.
    pub(super) async fn stats_here(&self, group: &GroupId, shards: &[ShardId]) -> Vec<QueueSummary> {
        let mut summaries = Vec::with_capacity(shards.len());
        let led = self.confirmed_shards(shards.iter().take(ASKED_AT_ONCE).copied().collect()).await;
        self.refresh_backlog(&led, group).await;
        for (id, shard) in &led {
            let progress = shard.progress();
            let end = crate::fetch::bound(Isolation::ReadCommitted, &progress);
            let found =
                read_queue(shard, group, |queue| (queue.start(), queue.dead_letters(), queue.dropped()));
            let (start, dead_letters, dropped) = found.unwrap_or((progress.log_start, 0, 0));
            let held = self.past_retention(shard).into_iter().find(|(holder, _)| holder == group);
            let past_retention = held.map_or(0, |(_, records)| records);
            let is_there = found.is_some();
            let (_, depth) = self.jobs_here(shard, group).await;
            let served = self.local.find(*id, group);
            let workers = served.as_ref().map_or(0, |queue| queue.lock().workers());
            let now = self.clock.wall();
            let (is_throttled, limiter_error) =
                served.as_ref().map(|queue| queue.lock().throttling()).unwrap_or_default();
            let (streak, last_error) = self.attempts_here(shard, group);
            summaries.push(QueueSummary {
                retrying: self.retrying_here(shard, group),
                streak,
                last_error,
                shard: *id,
                is_there,
                depth,
                start,
                end,
                dead_letters,
                workers,
                past_retention,
                dropped,
                transaction: oldest_transaction(shard).filter(|_| is_there && depth.in_transaction > 0),
                paused_until: read_queue(shard, group, |queue| queue.paused_until(now)).flatten(),
                settings_digest: read_queue(shard, group, |queue| settings_digest(queue.settings()))
                    .flatten(),
                is_throttled,
                pending_commit: pending_commit(shard, group),
                is_restoring: self.check_writable(*id).is_err(),
                obstacle: served.as_ref().and_then(|queue| queue.table().obstacle()),
                breakers: served.as_ref().map(|queue| queue.table().open_breakers()).unwrap_or_default(),
                limiter_error,
                sides: served.as_ref().and_then(|queue| queue.lock().side_stats()),
                is_polled: served.is_some_and(|queue| queue.lock().is_polled()),
            });
        }
        summaries
    }
}

fn oldest_transaction(shard: &Shard) -> Option<OpenTransaction> {
    shard.read(|state| {
        let (_, open) = state.partition()?.transactions().oldest()?;
        Some(OpenTransaction { id: open.id.clone(), since: open.since })
    })
}

fn pending_commit(shard: &Shard, group: &GroupId) -> Option<(u64, OpenTransaction)> {
    shard.read(|state| {
        let partition = state.partition()?;
        let queue = partition.queues().get(group)?;
        let first = queue.pending(queue.pending_offsets().next()?)?;
        let open = partition.transactions().get(first.producer)?;
        let open = OpenTransaction { id: open.id.clone(), since: open.since };
        Some((queue.pending_offsets().len() as u64, open))
    })
}

/// Records of these partitions that are not settled; `None` = that is not known of one of them.
pub(crate) fn total_depth(partitions: &[PartitionStats]) -> Option<u64> {
    partitions.iter().map(|partition| Some(partition.summary.as_ref().ok()?.depth.total())).sum()
}
