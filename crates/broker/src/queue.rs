//! Queue groups: workers share a partition's records, each of which is one worker's until it is settled.
//!
//! A partition's leader serves its queue groups. Which worker has which record is its memory (`table`); what workers
//! settled is replicated, many settlements to an entry (`outbox`). The rules of both are told in
//! [`flotilla_machine::queue`]. After a change of leader, workers name the records that they have, and the rest is handed
//! out again after a short grace.
//!
//! Start with `partition`, one group in one partition, then `hand_out` and `settle`. Workers reach leaders by a stream
//! (`receive`) or by way of any node (`pull`, `routing`). `dead_letter` stores what failed for good; `letters` lists it and
//! `replay` sends it again or purges it. `keep` does what time brings, and `retention` protects unsettled records.

pub(crate) mod append_once;
mod dead_letter;
mod delivery_id;
mod error;
pub(crate) mod groups;
mod hand_out;
mod history;
mod keep;
mod letter;
pub(crate) mod letters;
pub(crate) mod list;
mod outbox;
mod partition;
pub(crate) mod pull;
mod receive;
mod recent;
mod release;
mod repartition;
pub(crate) mod replay;
mod request;
mod retention;
mod routing;
pub(crate) mod settle;
pub(crate) mod stats;
mod table;
mod warnings;
mod watch;

pub use error::Error;
pub use flotilla_machine::queue::{Backoff, Cause, Policy};
pub use groups::{QueueGroup, UpdateQueue};
pub use letter::DeadLetter;
pub use letters::{LetterPage, ListLetters};
pub use list::{ListedQueue, QueuePage};
pub use receive::{Event, Receiver, Room};
pub use replay::{LetterRun, LetterSelection, Progress, ReplayTo};
pub use request::{Delivery, Open, Outcome, Probe, Pull, REASON_MAX, Settlement, StreamOptions};
pub use stats::{Depth, PartitionStats, QueueSummary};
pub use warnings::Warning;

pub(crate) use letters::LETTERS_GROUP;

use crate::admin::Admin;
use crate::core::Core;
use crate::fetch::Reader;
use crate::forward::{Component, Handler, RequestError};
use crate::groups::describe::GetGroup;
use crate::groups::{GroupCoordinator, NAME_CHECK_MAX};
use flotilla_machine::queue::{Command, Refusal};
use flotilla_machine::{Command as Entry, Outcome as Applied};
use flotilla_types::{GroupId, ShardId};
use parking_lot::Mutex;
use partition::{Environment, QueuePartition, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Notify;

/// A group in a partition.
type Key = (ShardId, GroupId);

/// The requests between nodes that this component handles.
pub(crate) const HANDLERS: &[Handler<QueueManager>] = &[
    Handler::of::<pull::Take>(),
    Handler::of::<pull::Wait>(),
    Handler::of::<settle::Settle>(),
    Handler::of::<stats::GetStats>(),
    Handler::of::<list::ListQueues>(),
    Handler::of::<groups::Configure>(),
    Handler::of::<groups::GetPolicy>(),
    Handler::of::<groups::DeleteQueue>(),
    Handler::of::<append_once::AppendOnce>(),
    Handler::of::<append_once::ReadRecords>(),
    Handler::of::<letters::GetLetters>(),
    Handler::of::<replay::Finish>(),
    Handler::of::<replay::Reopen>(),
];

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
    served: Mutex<BTreeMap<Key, Arc<QueuePartition>>>,
    /// Held while one is replaced: what served a group before hands out nothing any more when the next one begins.
    taking_over: tokio::sync::Mutex<()>,
    /// Groups whose dead letters are being stored.
    storing: Mutex<BTreeSet<Key>>,
    /// Streams and calls for records that there were.
    numbers: AtomicU64,
    /// Something is there for the task behind all queues.
    work: Arc<Notify>,
}

impl Local {
    /// A number for one stream, or one call for records.
    fn next_number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed) + 1
    }

    fn find(&self, key: &Key) -> Option<Arc<QueuePartition>> {
        self.served.lock().get(key).cloned()
    }

    /// The group in any partition that this node leads.
    fn find_any(&self, group: &GroupId) -> Option<Arc<QueuePartition>> {
        self.all().into_iter().find(|queue| queue.group == *group && queue.is_current())
    }

    /// Groups whose workers have records.
    fn used(&self) -> BTreeSet<GroupId> {
        let is_used = |queue: &Arc<QueuePartition>| queue.table.lock().counts().acquired > 0;
        self.all().into_iter().filter(is_used).map(|queue| queue.group.clone()).collect()
    }

    fn all(&self) -> Vec<Arc<QueuePartition>> {
        self.served.lock().values().cloned().collect()
    }
}

impl QueueManager {
    /// A queue group in a partition that this node leads. With `makes`, a group that is not there is made.
    async fn queue_partition(
        &self,
        shard: ShardId,
        group: &GroupId,
        makes: bool,
    ) -> Result<Arc<QueuePartition>, Error> {
        let key = (shard, group.clone());
        if let Some(found) = self.local.find(&key).filter(|found| found.is_current()) {
            return Ok(found);
        }
        let (place, led) = self.led_place(shard)?;
        if makes {
            self.ensure_group(shard, group, false).await?;
        }
        let _taking_over = self.local.taking_over.lock().await;
        if let Some(found) = self.local.find(&key) {
            if found.is_current() {
                return Ok(found);
            }
            found.end().await;
        }
        let queue = QueuePartition::new(group.clone(), place, led, Environment::of(self))?;
        self.local.served.lock().insert(key, Arc::clone(&queue));
        self.local.work.notify_one();
        Ok(queue)
    }

    /// Adds the group to a partition that lacks it, with the policy that it has elsewhere. Returns whether the group
    /// existed nowhere and was created with the default policy, which `must_exist` refuses.
    async fn ensure_group(&self, shard: ShardId, group: &GroupId, must_exist: bool) -> Result<bool, Error> {
        let (place, led) = self.led_place(shard)?;
        let is_there =
            || led.read(|state| state.partition().is_some_and(|p| p.queues().get(group).is_some()));
        if is_there() {
            return Ok(false);
        }
        let is_own = group.as_str() == letters::LETTERS_GROUP;
        let policy = if is_own { None } else { self.policy_elsewhere(group).await? };
        // A policy that was set here meanwhile is the newer one.
        if is_there() {
            return Ok(false);
        }
        let is_new = policy.is_none();
        if is_new && must_exist {
            self.confirmed_place(shard).await?;
            return Err(Refusal::UnknownGroup(group.clone()).into());
        }
        self.forget_deleted(&(shard, group.clone())).await;
        let command = Command::Configure { group: group.clone(), policy, now: self.clock.wall() };
        self.configure_queue(&led, command).await?;
        tracing::info!(%group, topic = %place.topic, partition = %place.partition, "queue group created");
        Ok(is_new)
    }

    /// Refuses the name of a consumer group for a new queue group.
    async fn check_name(&self, group: &GroupId) -> Result<(), Error> {
        let get = self.groups.call(GetGroup { group: group.clone() });
        match tokio::time::timeout(NAME_CHECK_MAX, get).await {
            Ok(Ok(_)) => Err(Error::OtherType(group.clone())),
            Ok(Err(_)) | Err(_) => Ok(()),
        }
    }

    /// A partition that this node leads, by its shard.
    fn led_place(&self, id: ShardId) -> Result<(TopicPartition, Arc<flotilla_raft::Shard>), Error> {
        let routes = self.routes();
        let Some((topic, partition, _)) = routes.of_shard(id) else {
            return Err(Error::Unavailable(format!("shard {id} holds no partition known to this node")));
        };
        let located = self.locate(&routes, &topic.name, partition, Some(topic.id))?;
        let place = TopicPartition { topic: topic.name.clone(), topic_id: topic.id, partition };
        Ok((place, located.shard))
    }

    /// The same, for a response from the partition's state.
    async fn confirmed_place(
        &self,
        id: ShardId,
    ) -> Result<(TopicPartition, Arc<flotilla_raft::Shard>), Error> {
        let (place, shard) = self.led_place(id)?;
        shard.confirm_leadership().await.map_err(partition::refused)?;
        Ok((place, shard))
    }

    /// Proves that no other leader has existed since this node took the queue over, so its memory is up to date.
    async fn confirm_led(&self, queue: &QueuePartition) -> Result<(), Error> {
        let confirmed = queue.shard.confirm_leadership().await;
        self.check_led(queue)?;
        confirmed.map_err(partition::refused)
    }

    /// Fails where this node does not lead a queue's partition any more.
    fn check_led(&self, queue: &QueuePartition) -> Result<(), Error> {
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
    async fn why_moved(&self, queue: &QueuePartition) -> Error {
        let routes = self.routes();
        let TopicPartition { topic, topic_id, partition } = &queue.place;
        let located = self.locate_soon(&routes, topic, *partition, Some(*topic_id)).await;
        located.err().map_or(Error::Moved, Error::from)
    }

    /// Has a partition make, change or delete a group.
    async fn configure_queue(
        &self,
        shard: &flotilla_raft::Shard,
        command: Command,
    ) -> Result<flotilla_machine::queue::Outcome, Error> {
        let proposal = self.propose_as("configure queue", shard, Entry::Queue(command));
        match tokio::time::timeout(self.config.forward_timeout, proposal).await {
            Ok(Ok(Applied::Queue(outcome))) => match *outcome {
                flotilla_machine::queue::Outcome::Refused(refusal) => Err(refusal.into()),
                outcome => Ok(outcome),
            },
            Ok(Ok(other)) => {
                Err(Error::outcome_unknown(format!("unexpected response from the partition: {other:?}")))
            }
            Ok(Err(error)) => Err(partition::refused(error)),
            Err(_) => Err(Error::outcome_unknown("timed out waiting for the result")),
        }
    }
}

#[cfg(test)]
mod tests;
