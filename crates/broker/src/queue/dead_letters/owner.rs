//! The group whose unsettled records are the unhandled dead letters of a topic.
//!
//! That is an internal group, unless a queue with `owns_dead_letters` reads the topic. Acknowledging a job of that queue
//! then removes the dead letter, and replaying or purging the dead letter cancels the job. Two groups that followed each
//! other could disagree after a crash.

use crate::consent::Basis;
use crate::context::Context;
use crate::core::basis::TopicState;
use crate::core::queue_groups::choose_owner;
use crate::forward::RequestError;
use crate::queue::QueueManager;
use crate::queue::admin::jobs::JobSelection;
use crate::queue::partition::{configure, read_queue};
use crate::queue::types::error::Error;
use crate::queue::types::names::{PARTITION, letters_group};
use flotilla_machine::controller::GroupRecord;
use flotilla_machine::queue::{Command, Queue};
use flotilla_raft::Shard;
use flotilla_types::{Failure, GroupId, Offset, Reason, TopicName, dead_letter};
use std::collections::BTreeSet;

/// The queue that replaces the internal group in a partition. That group may remain from before the queue existed.
pub(crate) fn owning_queue(shard: &Shard, topic: &TopicName) -> Option<GroupId> {
    shard.read(|state| {
        let queues = state.partition()?.queues().iter();
        choose_owner(topic, queues.map(|(group, queue)| (group, queue.settings()))).cloned()
    })
}

/// The number of unhandled dead letters below `end`, if a group tracks them.
pub(crate) fn letter_count(shard: &Shard, topic: &TopicName, end: Offset) -> Option<u64> {
    let group = owning_queue(shard, topic).or_else(|| letters_group().ok())?;
    read_queue(shard, &group, |queue: &Queue| queue.open(end) + queue.parking().totals().jobs())
}

impl QueueManager {
    /// Refuses a change after which a topic has two owners, or one with another name that skips dead letters. The group starts
    /// after the oldest record of the `late` topics. Returns the bases that exclude a concurrent second owner.
    pub(in crate::queue) fn check_letter_owner(
        &self,
        group: &GroupId,
        (old, new): (&GroupRecord, &GroupRecord),
        late: &BTreeSet<TopicName>,
    ) -> Result<Vec<Basis>, Error> {
        let (mut bases, settings) = (Vec::new(), &new.definition.settings);
        if settings.owns_dead_letters != Some(true) {
            return Ok(bases);
        }
        let refuse = |message: String| {
            Error::remote(Failure::new(Reason::InvalidArgument, message).with("field", "owns_dead_letters"))
        };
        let gets_filter = settings.filter.is_some() && settings.filter != old.definition.settings.filter;
        for name in self.topics_of(new) {
            let topic = self.topic_state(&name)?;
            if !self.claims_letters(group, new, &topic) {
                continue;
            }
            let is_new = !self.claims_letters(group, old, &topic);
            let skips = gets_filter || (is_new && settings.filter.is_some()) || late.contains(&name);
            if skips && group.as_str() != name.as_str() {
                return Err(refuse(format!(
                    "queue {group} owns the dead letters in topic {name}, so those that a filter or a start skips would be \
                     lost; omit these, or unset owns_dead_letters"
                )));
            }
            if !is_new {
                continue;
            }
            let mut others = topic.groups.iter();
            if let Some((other, _)) =
                others.find(|(id, of)| *id != group && self.claims_letters(id, of, &topic))
            {
                return Err(refuse(format!(
                    "queue {other} already owns the dead letters in topic {name}; first unset its owns_dead_letters"
                )));
            }
            bases.push(topic.basis());
        }
        Ok(bases)
    }

    /// Whether a group's setting concerns a topic. Every queue that SQS creates has it for its own topic, and may read others.
    fn claims_letters(&self, group: &GroupId, record: &GroupRecord, topic: &TopicState) -> bool {
        let reads_own = || self.topics_of(record).contains(group.as_str());
        record.definition.settings.owns_dead_letters == Some(true)
            && record.topics.contains_key(&topic.id)
            && (group.as_str() == topic.name.as_str()
                || dead_letter::sources(&topic.labels).next().is_some()
                || !reads_own())
    }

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
