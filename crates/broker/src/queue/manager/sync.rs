//! Keeps the queue groups of each partition in line with their records in the controller.
//!
//! | Record | Partition | Step |
//! | --- | --- | --- |
//! | has the topic | lacks the group, or has another definition | define the group |
//! | detaches the topic | any | delete the group |
//! | lacks the topic | has the group | add the topic to the record |
//!
//! The last row covers upgrades, restores and forced recoveries, so state is deleted only on request.
//!
//! Deliveries use the partition's copy, so they need no controller. Definitions are compared by content, because revisions
//! would not survive a restore.

use super::routing::{CONCURRENCY, PartitionLeader};
use crate::forward::{Retry, Wire, declare_request};
use crate::queue::QueueManager;
use crate::queue::admin::list::visible_groups;
use crate::queue::background::sweep::SWEEP_INTERVAL;
use crate::queue::partition::{configure, read_queue};
use crate::queue::types::error::Error;
use crate::routes::{PartitionRoute, Routes};
use flotilla_machine::controller::GroupRecord;
use flotilla_machine::queue::{Command, Definition, Queue};
use flotilla_raft::Shard;
use flotilla_types::{GroupId, Offset, ShardId, TopicId};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// All partitions are compared this often, and otherwise only those of the topics that have changed.
const FULL_SYNC_INTERVAL: Duration = Duration::from_secs(60);

declare_request! {
    struct SyncGroup { group: GroupId, shard: ShardId }
    wire: Wire::queue("Sync", "Done"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Safe,
    handle: |request, queues: &QueueManager| -> () { queues.sync_group(request.shard, &request.group).await }
}

/// The groups of a topic. One that is being detached has no definition.
type Expected = BTreeMap<GroupId, Option<Definition>>;

impl QueueManager {
    /// Waits until the partitions of these topics follow the group's record.
    pub(in crate::queue) async fn sync_topics(
        &self,
        group: &GroupId,
        topics: Vec<TopicId>,
    ) -> Result<(), Error> {
        let mut requests = Vec::new();
        for topic in self.topic_names(topics) {
            let sync = |placed: &PartitionRoute| SyncGroup { group: group.clone(), shard: placed.shard };
            requests.extend(self.topic_route(&topic)?.partitions.iter().map(sync));
        }
        match self.call_each(requests).await.into_iter().collect() {
            Err(Error::Unavailable(why)) => Err(Error::Unavailable(format!(
                "{why}; it applies the last change or deletion of group {group} when it returns"
            ))),
            result => result,
        }
    }

    /// Covers added partitions, and those that missed a request. It sends nothing while there is no difference.
    pub(in crate::queue) async fn run_sync(&self) {
        let (mut previous, mut pending) = (Arc::<Routes>::default(), BTreeSet::<TopicId>::new());
        let mut compared_all_at = self.clock.monotonic();
        loop {
            tokio::time::sleep(SWEEP_INTERVAL).await;
            let (routes, now) = (self.routes(), self.clock.monotonic());
            match self.changed_topics(&previous, &routes) {
                Some(changed) if now.since(compared_all_at) < FULL_SYNC_INTERVAL => pending.extend(changed),
                _ => {
                    (pending, compared_all_at) =
                        (routes.topics.values().map(|topic| topic.id).collect(), now);
                }
            }
            previous = routes;
            let mut outdated = Vec::new();
            pending.retain(|id| {
                // The controller may have a topic that the routes lack. Its creation then counts as a change.
                let Some(topic) = previous.topics.by_id(*id) else { return false };
                let (expected, mut is_pending) = (self.expected_groups(*id), false);
                for placed in &topic.partitions {
                    match self.led(placed.shard) {
                        Some(shard) if differences(&shard, &expected).is_empty() => {}
                        Some(shard) => {
                            outdated.push((*id, shard));
                            is_pending = true;
                        }
                        // A leader can start to serve without a change of the routes.
                        None => is_pending |= placed.leader.is_some_and(|(node, _)| node == self.info.id),
                    }
                }
                is_pending
            });
            for chunk in outdated.chunks(CONCURRENCY) {
                let pending: Vec<_> =
                    chunk.iter().map(|(topic, shard)| self.sync_partition(*topic, shard)).collect();
                if let Some(error) = join_all(pending).await.into_iter().find_map(Result::err) {
                    tracing::debug!(%error, "cannot update the queue groups of a partition yet");
                }
            }
        }
    }

    /// The topics whose partitions, leaders or groups have changed. `None` if that is unknown.
    fn changed_topics(&self, before: &Routes, routes: &Routes) -> Option<Vec<TopicId>> {
        let of_groups = self.read_controller(|state| {
            let groups = state.changed_since(before.version)?.queue_groups;
            let records = groups.iter().filter_map(|group| state.queue_groups().all().get(group));
            Some(records.flat_map(GroupRecord::all_topics).collect::<Vec<_>>())
        });
        let mut topics = of_groups.ok()??;
        let names = routes.topics.changed_since(&before.topics);
        topics.extend(names.into_iter().filter_map(|name| Some(routes.topics.get(name)?.id)));
        Some(topics)
    }

    /// On the controller's leader, completes the migrations and interrupted deletions.
    pub(in crate::queue) async fn run_registry(&self) {
        let mut completed = None;
        loop {
            tokio::time::sleep(SWEEP_INTERVAL).await;
            let version = Some(self.version());
            if self.controller().is_err() || completed == version {
                continue;
            }
            let detaching = self.read_controller(|state| state.queue_groups().detaching().clone());
            let mut result = self.migrate_groups().await;
            for group in detaching.unwrap_or_default() {
                result = result.and(self.finish_detach(&group).await);
            }
            match result.and(self.label_dead_letter_topics().await) {
                Ok(()) => completed = version,
                Err(error) => tracing::debug!(%error, "cannot complete the records of queue groups yet"),
            }
        }
    }

    /// Updates all groups of a partition that this node leads.
    #[crate::boxed]
    pub(crate) async fn sync_partition(&self, topic: TopicId, shard: &Shard) -> Result<(), Error> {
        let mut refused = Ok(());
        for group in differences(shard, &self.expected_groups(topic)) {
            match self.sync_group(shard.id(), &group).await {
                Err(error @ Error::Rules(_)) => refused = Err(error),
                result => result?,
            }
        }
        refused
    }

    #[crate::boxed]
    pub(in crate::queue) async fn sync_group(&self, id: ShardId, group: &GroupId) -> Result<(), Error> {
        // An outdated replica of the controller would revert a change.
        self.freshen().await?;
        // The definition below would hide that the group has yet to be migrated.
        self.migrate_group(&self.led_place(id)?.1, group).await?;
        let syncing = self.local.sync_lock(id).lock().await;
        let record = self.queue_record(group);
        let (place, shard) = self.confirmed_place(id).await?;
        if record.detaching.contains(&place.topic_id) {
            self.local.results.remove(group, place.topic_id);
            return self.delete_queue_here(id, group.clone()).await;
        }
        let Some(start_after) = record.topics.get(&place.topic_id) else {
            let Some(copy) = read_queue(&shard, group, Queue::definition) else { return Ok(()) };
            return self.register(group, place.topic_id, &copy).await;
        };
        let is_current = read_queue(&shard, group, |queue| has_definition(queue, &record.definition));
        if is_current != Some(true) {
            let start = match start_after.filter(|_| is_current.is_none()) {
                Some(time) => self.start_offset(&shard, group, time).await?,
                None => Offset(0),
            };
            // The late settlements of a deleted group must not affect a new one of its name.
            if let Some(deleted) = self.local.find(id, group).filter(|served| !served.is_current()) {
                self.forget_queue(&deleted).await;
            }
            self.adopt_level(&shard);
            let (definition, now) = (Box::new(record.definition), self.clock.wall());
            configure(&self.core, &shard, Command::Define { group: group.clone(), definition, start, now })
                .await?;
        }
        drop(syncing);
        self.adopt_definition(id, group).await
    }

    /// Also waits for a delivery that started under the previous definition.
    async fn adopt_definition(&self, shard: ShardId, group: &GroupId) -> Result<(), Error> {
        if let Some(queue) = self.local.current(shard, group) {
            let _delivering = queue.delivery_lock.lock().await;
            let mut state = queue.lock();
            if state.has_stale_definition() {
                state.rebuild()?;
            }
            queue.notify();
        }
        Ok(())
    }

    /// Adds a topic to a group's record. If there is none, the partition's copy becomes the definition.
    async fn register(&self, group: &GroupId, topic: TopicId, copy: &Definition) -> Result<(), Error> {
        let mut record = self.current_record(group).await?;
        if record.topics.is_empty() {
            record.definition = copy.clone();
        }
        if !record.detaching.contains(&topic) {
            record.topics.entry(topic).or_insert(copy.settings.start_after);
        }
        self.store_record(group, &record, Vec::new()).await.map(drop)
    }

    fn expected_groups(&self, topic: TopicId) -> Expected {
        let expected = self.read_controller(|state| {
            let definition = |of: &GroupRecord| of.topics.contains_key(&topic).then(|| of.definition.clone());
            state
                .queue_groups()
                .of_topic(topic)
                .map(|(group, record)| (group.clone(), definition(record)))
                .collect()
        });
        expected.unwrap_or_default()
    }

    async fn delete_queue_here(&self, id: ShardId, group: GroupId) -> Result<(), Error> {
        let (_, shard) = self.led_place(id)?;
        let command = Command::Delete { group: group.clone(), now: self.clock.wall() };
        configure(&self.core, &shard, command).await?;
        if let Some(served) = self.local.find(id, &group) {
            self.forget_queue(&served).await;
        }
        Ok(())
    }
}

fn has_definition(queue: &Queue, definition: &Definition) -> bool {
    queue.tracking().is_some() && queue.definition() == *definition
}

fn differences(shard: &Shard, expected: &Expected) -> Vec<GroupId> {
    let mut groups = visible_groups(shard);
    groups.retain(|group| expected.get(group).is_none_or(Option::is_none));
    let differs = |group, of| read_queue(shard, group, |queue| has_definition(queue, of)) != Some(true);
    let outdated = expected.iter().filter(|(group, of)| of.as_ref().is_some_and(|of| differs(*group, of)));
    groups.extend(outdated.map(|(group, _)| group.clone()));
    groups
}
