//! The group whose unsettled records are the unhandled dead letters of a topic.
//!
//! That is an internal group, unless the topic is itself a queue with `owns_dead_letters`. Acknowledging a job of that queue
//! then removes the dead letter, and replaying or purging the dead letter cancels the job. Two groups that followed each
//! other could disagree after a crash.

use crate::context::Context;
use crate::core::of_queues;
use crate::queue::QueueManager;
use crate::queue::admin::jobs::JobSelection;
use crate::queue::partition::{configure, read_queue};
use crate::queue::types::error::Error;
use crate::queue::types::names::{LETTERS_GROUP, PARTITION, letters_group};
use flotilla_machine::queue::{Command, Queue};
use flotilla_raft::Shard;
use flotilla_types::{GroupId, Offset, TopicName};

/// `None` if the partition has neither. The internal group may remain from before the queue existed.
fn find<T>(shard: &Shard, topic: &TopicName, read: impl Fn(&Queue) -> T) -> Option<(GroupId, T)> {
    let groups =
        of_queues(shard, |queue| Some((queue.settings().owns_dead_letters == Some(true), read(queue))));
    let is_internal = |group: &GroupId| group.as_str() == LETTERS_GROUP;
    let candidates = groups
        .into_iter()
        .filter(|(group, (owns, _))| is_internal(group) || (*owns && group.as_str() == topic.as_str()));
    candidates.min_by_key(|(group, _)| is_internal(group)).map(|(group, (_, value))| (group, value))
}

/// The queue that replaces the internal group in a partition.
pub(crate) fn owning_queue(shard: &Shard, topic: &TopicName) -> Option<GroupId> {
    find(shard, topic, |_| ()).map(|(group, ())| group).filter(|group| group.as_str() != LETTERS_GROUP)
}

/// The number of unhandled dead letters below `end`, if a group tracks them.
pub(crate) fn letter_count(shard: &Shard, topic: &TopicName, end: Offset) -> Option<u64> {
    find(shard, topic, |queue| queue.open(end) + queue.parking().totals().jobs()).map(|(_, count)| count)
}

impl QueueManager {
    /// Creates the internal group in a partition that lacks it. It has no record in the controller, and is never changed.
    pub(super) async fn create_letters_group(&self, shard: &Shard, topic: &TopicName) -> Result<(), Error> {
        let group = letters_group()?;
        if read_queue(shard, &group, |_| ()).is_some() {
            return Ok(());
        }
        self.check_uncompacted(topic)?;
        self.adopt_level(shard);
        let (definition, now) = (Box::default(), self.clock.wall());
        configure(&self.core, shard, Command::Define { group, definition, start: Offset(0), now })
            .await
            .map(drop)
    }

    /// Marks dead letters as handled. Unlike a settlement, a cancellation also finds parked and leased jobs.
    #[crate::boxed]
    pub(super) async fn cancel_letters(
        &self,
        group: GroupId,
        topic: TopicName,
        offsets: &[Offset],
    ) -> Result<(), Error> {
        if offsets.is_empty() {
            return Ok(());
        }
        let positions = offsets.iter().map(|offset| (PARTITION, *offset)).collect();
        let mut jobs = JobSelection { revoke_leases: true, ..JobSelection::at(group, topic, positions) };
        loop {
            jobs.page_token = self.change_jobs(&Context::internal(), &jobs, None).await?.next_page_token;
            if jobs.page_token.is_empty() {
                return Ok(());
            }
        }
    }
}
