//! The queue component of a node: the groups that it serves, and the checks that it still leads their partitions.

pub(crate) mod append_once;
mod compacted;
pub(super) mod edit;
pub(super) mod implicit;
mod lifecycle;
pub(crate) mod message_ids;
pub(crate) mod policy;
mod probes;
pub(super) mod pull_lines;
pub(crate) mod read;
mod recent_groups;
pub(crate) mod recent_pulls;
pub(crate) mod registry;
mod restoring;
pub(super) mod routing;
mod start;
pub(super) mod suspensions;
pub(crate) mod sync;

use super::log::LogReader;
use super::partition::counters::Counters;
use super::partition::{QueuePartition, TopicPartition, refused};
use super::state::budget::Budget;
use super::state::limiter::Bucket;
use super::state::results::ResultTable;
use super::types::error::Error;
use super::types::request::ReleaseUnsent;
use super::types::turns::{Priorities, Spread};
use crate::admin::Admin;
use crate::core::Core;
use crate::groups::GroupCoordinator;
use crate::transactions::TransactionCoordinator;
use flotilla_filter::Filter;
use flotilla_raft::Shard;
use flotilla_types::{GroupId, Monotonic, NodeId, ShardId, TopicName};
use parking_lot::Mutex;
use pull_lines::{Lines, Polls};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use suspensions::Suspensions;
use tokio::sync::Notify;

/// Identifies a group in a partition.
pub(super) type Key = (ShardId, GroupId);

/// The result of the latest comparison of partitions, after the number with which it started.
type Comparison = (u64, (Priorities, Spread));

/// Serves queue groups in the partitions that this node leads, and forwards requests for other partitions.
pub(crate) struct QueueManager {
    pub core: Arc<Core>,
    pub log: Arc<LogReader>,
    pub writer: Arc<crate::produce::Writer>,
    /// Creates dead-letter topics.
    pub admin: Arc<Admin>,
    /// Consumer groups, which share a namespace with queue groups.
    pub groups: Arc<GroupCoordinator>,
    /// Registers the settlements that are part of a transaction.
    pub transactions: Arc<TransactionCoordinator>,
    pub local: Local,
}

impl Deref for QueueManager {
    type Target = Core;

    fn deref(&self) -> &Core {
        &self.core
    }
}

impl std::fmt::Debug for QueueManager {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("QueueManager").field("local", &self.local).finish_non_exhaustive()
    }
}

/// The in-memory state of the queue groups in the partitions that this node leads.
#[derive(Debug, Default)]
pub(crate) struct Local {
    pub(super) served: Mutex<BTreeMap<ShardId, BTreeMap<GroupId, Arc<QueuePartition>>>>,
    /// Held while an entry of `served` is replaced, so that the old one stops delivering before the new one starts.
    pub(super) takeover_lock: tokio::sync::Mutex<()>,
    /// Groups whose dead letters are being stored.
    pub(super) dead_lettering: Mutex<BTreeSet<Key>>,
    /// The rate limits of the groups that this node coordinates.
    pub(super) buckets: Mutex<BTreeMap<GroupId, Bucket>>,
    /// The last result of `next_number`.
    numbers: AtomicU64,
    /// Wakes the maintenance task.
    pub(super) maintenance: Arc<Notify>,
    pub(super) unsent: Arc<Mutex<Vec<ReleaseUnsent>>>,
    sync_locks: [Arc<tokio::sync::Mutex<()>>; 32],
    /// When each node last failed to report its priorities.
    pub(super) slow_nodes: Mutex<BTreeMap<NodeId, Monotonic>>,
    pub(super) probes: probes::Probes,
    pub(super) budget: Arc<Budget>,
    /// When the tenants of each group were last found to wait in equally many partitions.
    pub(super) even_groups: Mutex<BTreeMap<GroupId, Monotonic>>,
    pub(super) counters: Counters,
    pub results: ResultTable,
    pub(super) suspensions: Suspensions,
    /// By group, topics and side.
    pub(super) pull_lines: Lines<(GroupId, Vec<TopicName>, usize), Polls>,
    /// By group, side and worker.
    pub(super) comparisons: Lines<(GroupId, usize, Option<u64>), Comparison>,
    pub(super) recent_pulls: recent_groups::RecentGroups,
    /// The groups that were deleted, which senders must not create again.
    deleted: recent_groups::RecentGroups,
    /// Those of them that had workers, which workers must not create again either.
    deleted_in_use: recent_groups::RecentGroups,
    pub(super) job_watches: super::admin::jobs::Watches,
}

impl Local {
    /// A higher number than all earlier ones.
    pub(super) fn next_number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Held while a partition's groups are defined, migrated or deleted. Partitions share these locks, so a task holds at most
    /// one, and takes it before `takeover_lock`.
    pub(crate) fn sync_lock(&self, shard: ShardId) -> &Arc<tokio::sync::Mutex<()>> {
        &self.sync_locks[shard.get() as usize % self.sync_locks.len()]
    }

    pub(super) fn find(&self, shard: ShardId, group: &GroupId) -> Option<Arc<QueuePartition>> {
        self.served.lock().get(&shard)?.get(group).cloned()
    }

    /// The groups of a partition.
    pub(super) fn of(&self, shard: ShardId) -> Vec<Arc<QueuePartition>> {
        self.served.lock().get(&shard).into_iter().flat_map(BTreeMap::values).cloned().collect()
    }

    /// The group in a partition, if this node serves it in its current term.
    pub(super) fn current(&self, shard: ShardId, group: &GroupId) -> Option<Arc<QueuePartition>> {
        self.find(shard, group).filter(|queue| queue.is_current())
    }

    /// The group in any partition that this node leads.
    #[cfg(test)]
    pub(super) fn find_any(&self, group: &GroupId) -> Option<Arc<QueuePartition>> {
        self.all().into_iter().find(|queue| queue.group == *group && queue.is_current())
    }

    /// The groups that have workers, or records in flight.
    pub(super) fn used(&self) -> BTreeSet<GroupId> {
        let is_used =
            |queue: &Arc<QueuePartition>| queue.lock().workers() > 0 || queue.table().acquired() > 0;
        self.all().into_iter().filter(is_used).map(|queue| queue.group.clone()).collect()
    }

    pub(super) fn all(&self) -> Vec<Arc<QueuePartition>> {
        self.served.lock().values().flat_map(BTreeMap::values).cloned().collect()
    }
}

impl QueueManager {
    /// Compiles the filter of a group, or finds it in the cache.
    pub(crate) fn compile_filter(&self, text: &str) -> Result<Filter, crate::produce::Error> {
        let compiled = self.log.filters.compile(text.to_owned(), self.clock.monotonic());
        compiled.map_err(|error| {
            crate::produce::Error::Unavailable(format!("the queue's filter is invalid: {error}"))
        })
    }

    /// Looks up a partition by its shard. Fails unless this node leads it.
    pub(crate) fn led_place(&self, id: ShardId) -> Result<(TopicPartition, Arc<Shard>), Error> {
        let routes = self.routes();
        let Some((topic, partition, _)) = routes.of_shard(id) else {
            return Err(Error::Unavailable(format!("shard {id} holds no partition known to this node")));
        };
        let located = self.locate(&routes, &topic.name, partition, Some(topic.id))?;
        let place = TopicPartition { topic: topic.name.clone(), topic_id: topic.id, partition };
        Ok((place, located.shard))
    }

    /// Like `led_place`, but confirms the leadership, as a response from the partition's state requires.
    pub(crate) async fn confirmed_place(&self, id: ShardId) -> Result<(TopicPartition, Arc<Shard>), Error> {
        let (place, shard) = self.led_place(id)?;
        shard.confirm_leadership().await.map_err(refused)?;
        Ok((place, shard))
    }
}
