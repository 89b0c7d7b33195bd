//! The queue component of a node: the groups that it serves, and the checks that it still leads their partitions.

use super::error::Error;
use super::partition::{QueuePartition, TopicPartition, refused};
use crate::admin::Admin;
use crate::core::Core;
use crate::fetch::Reader;
use crate::groups::GroupCoordinator;
use flotilla_raft::Shard;
use flotilla_types::{GroupId, ShardId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Notify;

/// A group in a partition.
pub(super) type Key = (ShardId, GroupId);

/// Serves queue groups in the partitions that this node leads, and passes calls about other partitions on.
pub(crate) struct QueueManager {
    pub core: Arc<Core>,
    /// Reads the records.
    pub reader: Arc<Reader>,
    /// Makes dead-letter topics.
    pub admin: Arc<Admin>,
    /// Consumer groups, whose names are taken.
    pub groups: Arc<GroupCoordinator>,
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

/// What a node keeps for the queue groups of the partitions that it leads.
#[derive(Debug, Default)]
pub(crate) struct Local {
    pub(super) served: Mutex<BTreeMap<Key, Arc<QueuePartition>>>,
    /// Held while one is replaced: what served a group before hands out nothing any more when the next one begins.
    pub(super) taking_over: tokio::sync::Mutex<()>,
    /// Groups whose dead letters are being stored.
    pub(super) storing: Mutex<BTreeSet<Key>>,
    /// Streams and calls for records that there were.
    numbers: AtomicU64,
    /// Something is there for the task behind all queues.
    pub(super) work: Arc<Notify>,
}

impl Local {
    /// A number for one stream, or one call for records.
    pub(super) fn next_number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(super) fn find(&self, key: &Key) -> Option<Arc<QueuePartition>> {
        self.served.lock().get(key).cloned()
    }

    /// The group in any partition that this node leads.
    pub(super) fn find_any(&self, group: &GroupId) -> Option<Arc<QueuePartition>> {
        self.all().into_iter().find(|queue| queue.group == *group && queue.is_current())
    }

    /// Groups whose workers have records.
    pub(super) fn used(&self) -> BTreeSet<GroupId> {
        let is_used = |queue: &Arc<QueuePartition>| queue.table.lock().counts().acquired > 0;
        self.all().into_iter().filter(is_used).map(|queue| queue.group.clone()).collect()
    }

    pub(super) fn all(&self) -> Vec<Arc<QueuePartition>> {
        self.served.lock().values().cloned().collect()
    }
}

impl QueueManager {
    /// A partition that this node leads, by its shard.
    pub(super) fn led_place(&self, id: ShardId) -> Result<(TopicPartition, Arc<Shard>), Error> {
        let routes = self.routes();
        let Some((topic, partition, _)) = routes.of_shard(id) else {
            return Err(Error::Unavailable(format!("shard {id} holds no partition known to this node")));
        };
        let located = self.locate(&routes, &topic.name, partition, Some(topic.id))?;
        let place = TopicPartition { topic: topic.name.clone(), topic_id: topic.id, partition };
        Ok((place, located.shard))
    }

    /// The same, for a response from the partition's state.
    pub(super) async fn confirmed_place(&self, id: ShardId) -> Result<(TopicPartition, Arc<Shard>), Error> {
        let (place, shard) = self.led_place(id)?;
        shard.confirm_leadership().await.map_err(refused)?;
        Ok((place, shard))
    }

    /// Proves that no other leader has existed since this node took the queue over, so its memory is up to date.
    pub(super) async fn confirm_led(&self, queue: &QueuePartition) -> Result<(), Error> {
        let confirmed = queue.shard.confirm_leadership().await;
        self.check_led(queue)?;
        confirmed.map_err(refused)
    }

    /// Fails where this node does not lead a queue's partition any more.
    pub(super) fn check_led(&self, queue: &QueuePartition) -> Result<(), Error> {
        if queue.can_serve() {
            return Ok(());
        }
        let routes = self.routes();
        let TopicPartition { topic, topic_id, partition } = &queue.place;
        self.locate(&routes, topic, *partition, Some(*topic_id))?;
        // It leads again, or the group was deleted: the next call is served.
        Err(Error::Moved)
    }

    /// Why a queue is not served here any more. Waits a moment for the next leader, to name it.
    pub(super) async fn why_moved(&self, queue: &QueuePartition) -> Error {
        let routes = self.routes();
        let TopicPartition { topic, topic_id, partition } = &queue.place;
        let located = self.locate_soon(&routes, topic, *partition, Some(*topic_id)).await;
        located.err().map_or(Error::Moved, Error::from)
    }
}
