//! Creates a queue group in a partition, and starts and stops serving it on the partition's leader.

use super::QueueManager;
use super::edit::Edit;
use super::implicit::Joiner;
use crate::context::Context;
use crate::queue::partition::{QueuePartition, read_queue};
use crate::queue::state::Replica;
use crate::queue::types::error::Error;
use flotilla_filter::Filter;
use flotilla_machine::queue::{Definition, Refusal, Setting, Settings};
use flotilla_types::{GroupId, ShardId};
use std::collections::btree_map::Entry;
use std::sync::Arc;

impl QueueManager {
    /// Like `serve`, but creates a missing group. With `must_exist`, it only adds the partition to a group.
    pub(in crate::queue) async fn open_partition(
        &self,
        shard: ShardId,
        group: &GroupId,
        must_exist: bool,
    ) -> Result<Arc<QueuePartition>, Error> {
        if let Some(queue) = self.local.current(shard, group) {
            return Ok(queue);
        }
        Box::pin(self.ensure_group(shard, group, must_exist, None)).await?;
        self.serve(shard, group).await
    }

    /// Returns the state of a group in a partition that this node leads, and starts serving it if necessary.
    pub(in crate::queue) async fn serve(
        &self,
        shard: ShardId,
        group: &GroupId,
    ) -> Result<Arc<QueuePartition>, Error> {
        if let Some(found) = self.local.current(shard, group) {
            return Ok(found);
        }
        let (place, led) = self.led_place(shard)?;
        // It takes a sync lock, and must not delay the takeover of other partitions.
        self.migrate_group(&led, group).await?;
        let _takeover = self.local.takeover_lock.lock().await;
        if let Some(found) = self.local.find(shard, group) {
            if found.is_current() {
                return Ok(found);
            }
            found.end().await;
        }
        let replica = Replica::new(group.clone(), led, Arc::clone(&self.local.maintenance))?;
        let shared =
            (&self.local.budget, self.local.results.of(group, place.topic_id), self.local.breakers_of(group));
        let reports = (self.local.counters.of(group, &self.metrics), Arc::clone(&self.local.unsent));
        let queue = QueuePartition::new(replica, place, Arc::clone(&self.log), reports, shared)?;
        self.local.served.lock().entry(shard).or_default().insert(group.clone(), Arc::clone(&queue));
        self.local.maintenance.notify_one();
        Ok(queue)
    }

    /// Adds the group to a partition that lacks it, and to its topic. Returns whether the group was created with the default
    /// policy, which `must_exist` refuses. A new group gets `filter`, and a group with another filter is not added.
    pub(in crate::queue) async fn ensure_group(
        &self,
        shard: ShardId,
        group: &GroupId,
        must_exist: bool,
        filter: Option<&Filter>,
    ) -> Result<bool, Error> {
        let (place, led) = self.led_place(shard)?;
        if read_queue(&led, group, |_| ()).is_some() {
            return Ok(false);
        }
        let settings =
            Settings::default().with(&[Setting::Filter(filter.map(|filter| filter.as_str().to_owned()))]);
        let edit = Edit {
            initial: (!must_exist).then(|| Definition { settings, ..Definition::default() }),
            joiner: Some(Joiner::Worker),
            expected_filter: filter.cloned(),
            topics: vec![place.topic.clone()],
            ..Edit::default()
        };
        let edited = self.edit_group(&Context::internal(), group, &edit).await?;
        let is_new = edited.ok_or_else(|| Refusal::UnknownGroup(group.clone()))?.is_new;
        self.sync_group(shard, group).await?;
        tracing::info!(%group, topic = %place.topic, partition = %place.partition, "queue group created");
        Ok(is_new)
    }

    /// Stops serving a group, because the leader has changed or the partition or the group was deleted.
    pub(in crate::queue) async fn forget_queue(&self, queue: &Arc<QueuePartition>) {
        let _takeover = self.local.takeover_lock.lock().await;
        queue.end().await;
        if let Entry::Occupied(mut groups) = self.local.served.lock().entry(queue.id()) {
            groups.get_mut().retain(|_, found| !Arc::ptr_eq(found, queue));
            if groups.get().is_empty() {
                groups.remove();
            }
        }
    }
}
