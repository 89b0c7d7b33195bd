//! Queue groups and dead letters. The requests that cover both group types are in `groups`.

use super::AnyGroup;
use super::visibility::end_page;
use crate::access::Denied;
use crate::broker::Broker;
use crate::broker::audit::{Fields, values};
use crate::broker::needs::{group, manage_group, of_policy, of_reader, topic, transactional_id};
use crate::context::Context;
use crate::groups::{self, Holder, ListGroups};
use crate::monitor::{LetterCounts, NODE_TIMEOUT};
use crate::queue::{
    CancelPage, Delivery, Due, Error, Event, Job, JobPage, JobSelection, LetterPage, LetterRun,
    LetterSelection, ListJobs, ListLetters, Open, PartitionStats, Pull, QueueGroup, QueuePage, Receiver,
    ReplayTo, ReschedulePage, Room, Setting, Settlement, UpdateQueue,
};
use flotilla_types::{Failure, GroupId, Offset, PartitionId, Permission, Rate, Resource, TopicName};
use std::time::Duration;

#[crate::operations]
impl Broker {
    /// [`Broker::pull_topics`] for one topic.
    #[exempt("it calls `pull_topics`")]
    pub async fn pull(&self, context: &Context, pull: Pull) -> Result<Vec<Delivery>, Error> {
        self.pull_topics(context, pull, &[]).await
    }

    /// Delivers records of the pull's topic and of the `others` to a worker as soon as any are available. Returns none while
    /// the caller exceeds its fetch quota, and charges the delivered bytes to it.
    #[gate(needs = [group(Permission::Read, &pull.group), topic(Permission::Read, &pull.topic)].into_iter()
            .chain(others.iter().map(|name| topic(Permission::Read, name))),
        recheck = body, quota = Fetched,
        charge = response.iter().map(|delivery| delivery.record.len()).sum::<usize>())]
    pub async fn pull_topics(
        &self,
        context: &Context,
        pull: Pull,
        others: &[TopicName],
    ) -> Result<Vec<Delivery>, Error> {
        let id = pull.group.clone();
        let deliveries = self.queues.pull_topics(context, &pull, others).await?;
        self.queues.deliver(context, &id, deliveries)
    }

    /// Waits for the next event of a stream that [`Broker::receive`] opened. Waits first while the caller exceeds its fetch
    /// quota, and charges the delivered bytes to it. If the future is dropped, nothing was delivered.
    #[gate(each = "those with which the stream was opened", recheck = each, quota = Fetched,
        throttle = Duration::MAX, charge = response.record_bytes())]
    pub async fn receive_next(
        &self,
        context: &Context,
        receiver: &Receiver,
        room: Room,
    ) -> Result<Event, Error> {
        receiver.next(room).await
    }

    /// Like [`Broker::describe_group`], for dashboards that poll. For a queue group, it waits only briefly for the
    /// coordinator and the leaders, and does not query the partitions of other topics.
    #[gate(needs = [group(Permission::Describe, &id)])]
    pub async fn view_group(&self, context: &Context, id: GroupId) -> Result<AnyGroup, groups::Error> {
        let mut consumer = Box::pin(self.get_group(context, id.clone()));
        let early = tokio::time::timeout(NODE_TIMEOUT, &mut consumer).await;
        if !matches!(early, Ok(Ok(_)))
            && let Some(queue) = self.monitor.queue_group(context, &id).await
        {
            return Ok(AnyGroup::Queue(self.visible_queue(context, queue)?));
        }
        let result = match early {
            Ok(result) => result,
            Err(_) => consumer.await,
        };
        match result {
            Ok(found) => Ok(AnyGroup::Consumer(found)),
            Err(_) => self.describe_group(context, id).await,
        }
    }

    /// The queues that have dead letters. Omits the groups and topics that the caller may not describe.
    #[gate(list)]
    pub async fn letter_counts(&self, context: &Context) -> Result<LetterCounts, Denied> {
        let mut counts = self.monitor.letter_counts().await;
        counts.queues.retain(|queue| {
            let resources = [Resource::group(queue.group.as_str()), Resource::topic(queue.topic.as_str())];
            resources.iter().all(|resource| self.core.may(context, Permission::Describe, resource))
        });
        Ok(counts)
    }

    /// Opens a worker's stream. This node must lead the partitions.
    #[gate(needs = of_reader(&open.group, open.partitions.iter().map(|(name, _)| name)), recheck = body)]
    pub async fn receive(&self, context: &Context, open: Open) -> Result<Receiver, Error> {
        self.queues.receive(context, open).await
    }

    /// Settles records at their partitions' leaders. Returns one entry per settlement, which is `None` on success.
    #[gate(needs = [group(Permission::Read, group_id)], each = "read on the topic of each record")]
    pub async fn settle(
        &self,
        context: &Context,
        group_id: &GroupId,
        settlements: Vec<Settlement>,
    ) -> Result<Vec<Option<Failure>>, Error> {
        self.queues.settle(Some(context), group_id, settlements).await
    }

    /// The delivery IDs of the cancelled jobs among the extensions in `settlements`.
    #[gate(needs = [group(Permission::Read, group_id)])]
    pub async fn find_cancelled(
        &self,
        context: &Context,
        group_id: &GroupId,
        settlements: &[Settlement],
    ) -> Result<std::collections::BTreeSet<bytes::Bytes>, Error> {
        Ok(self.queues.find_cancelled(group_id, settlements).await)
    }

    /// Adds settlements to a transaction. Also requires read access to the records' topics. Returns one entry per
    /// settlement. Unless all are `None`, the transaction cannot commit.
    #[gate(needs = [group(Permission::Read, group_id), transactional_id(Permission::Write, &holder.id)],
        each = "read on the topic of each record")]
    pub async fn add_settlements(
        &self,
        context: &Context,
        holder: &Holder,
        group_id: &GroupId,
        settlements: Vec<Settlement>,
    ) -> Result<Vec<Option<Failure>>, Error> {
        self.queues.add_settlements(context, holder, group_id, settlements).await
    }

    /// A group's statistics for each partition of one topic, or of all its topics.
    #[gate(needs = of.map(|name| topic(Permission::Describe, name)).into_iter()
        .chain([group(Permission::Describe, group_id)]))]
    pub async fn queue_stats(
        &self,
        context: &Context,
        group_id: &GroupId,
        of: Option<&TopicName>,
    ) -> Result<Vec<PartitionStats>, Error> {
        let mut partitions = self.queues.queue_stats(context, group_id, of).await?;
        partitions.retain(|stats| self.sees_offsets(context, group_id, stats.topic.as_str()));
        Ok(partitions)
    }

    /// Describes a queue group. Returns `None` if it does not exist.
    #[gate(needs = [group(Permission::Describe, group_id)])]
    pub async fn get_queue_group(
        &self,
        context: &Context,
        group_id: &GroupId,
    ) -> Result<Option<QueueGroup>, Error> {
        let found = self.queues.get_queue_group(context, group_id).await?;
        Ok(found.map(|found| self.visible_queue(context, found)).transpose()?)
    }

    /// Describes the job at a position.
    #[gate(needs = [group(Permission::Describe, group_id), topic(Permission::Read, name)],
        recheck = response)]
    pub async fn get_job(
        &self,
        context: &Context,
        group_id: &GroupId,
        name: &TopicName,
        position: (PartitionId, Offset),
    ) -> Result<Job, Error> {
        self.queues.get_job(context, group_id, name, position).await
    }

    /// Lists one page of jobs.
    #[gate(needs = [group(Permission::Describe, group_id), topic(Permission::Read, name)],
        recheck = response)]
    pub async fn list_jobs(
        &self,
        context: &Context,
        group_id: &GroupId,
        name: &TopicName,
        list: &ListJobs,
    ) -> Result<JobPage, Error> {
        self.queues.list_jobs(context, group_id, name, list).await
    }

    /// Lists a group's dead letters of one topic.
    #[gate(needs = [group(Permission::Read, group_id), topic(Permission::Read, name)], recheck = response,
        quota = Fetched, throttle = Duration::MAX,
        charge = response.letters.iter().map(|letter| letter.record.len()).sum::<usize>())]
    pub async fn list_dead_letters(
        &self,
        context: &Context,
        group_id: &GroupId,
        name: &TopicName,
        list: ListLetters,
    ) -> Result<LetterPage, Error> {
        self.queues.list_dead_letters(context, group_id, name, list).await
    }

    /// Lists queue groups.
    #[gate(list)]
    pub async fn list_queue_groups(
        &self,
        context: &Context,
        mut list: ListGroups,
    ) -> Result<QueuePage, Error> {
        loop {
            let mut page = self.queues.list_queue_groups(context, list.clone()).await?;
            page.groups.retain_mut(|listed| self.reduce_listed_queue(context, listed));
            let last = page.groups.last().map(|item| item.group.as_str());
            if self.core.sees_all(context) || end_page(&mut page.next_page_token, last) {
                return Ok(page);
            }
            list.page_token = page.next_page_token;
        }
    }

    /// Replaces a queue group's whole policy, creates the group if it is missing, and returns the updated group.
    #[gate(needs = of_policy(&update),
        audit, old = audit.requested(self.current_group(&update.group).await),
        new = values::queue(&update.policy, &update.changes))]
    pub async fn update_queue_group(
        &self,
        context: &Context,
        update: UpdateQueue,
    ) -> Result<QueueGroup, Error> {
        self.queues.update_queue_group(context, update).await
    }

    /// Changes settings of an existing queue group, and returns the updated group.
    #[gate(needs = manage_group(group_id),
        audit, old = audit.requested(self.current_group(group_id).await),
        new = values::queue_settings(&changes))]
    pub async fn change_queue_settings(
        &self,
        context: &Context,
        group_id: &GroupId,
        changes: Vec<Setting>,
    ) -> Result<QueueGroup, Error> {
        self.queues.change_queue_settings(context, group_id, changes).await
    }

    /// Deletes a queue group in all partitions. With `force`, it succeeds even if records are in flight, which
    /// workers can then no longer settle.
    #[gate(needs = [group(Permission::Delete, group_id)], audit, new = Fields::new().with("force", force))]
    pub async fn delete_queue_group(
        &self,
        context: &Context,
        group_id: &GroupId,
        force: bool,
    ) -> Result<(), Error> {
        self.queues.delete_queue_group(context, group_id, force).await
    }

    /// Cancels one page of jobs.
    #[gate(needs = [group(Permission::Alter, &cancel.group), topic(Permission::Read, &cancel.topic)],
        recheck = body,
        audit, about = cancel.target, dry_run = cancel.validate_only,
        after = Fields::new().with("cancelled", response.counts.cancelled))]
    pub async fn cancel_records(
        &self,
        context: &Context,
        cancel: &JobSelection,
    ) -> Result<CancelPage, Error> {
        self.queues.change_jobs(context, cancel, None).await
    }

    /// Changes the due time of one page of jobs.
    #[gate(needs = [group(Permission::Alter, &jobs.group), topic(Permission::Read, &jobs.topic)],
        recheck = body,
        audit, about = jobs.target, dry_run = jobs.validate_only, new = values::due(due),
        after = values::due(due).with("rescheduled", response.rescheduled))]
    pub async fn reschedule_jobs(
        &self,
        context: &Context,
        jobs: &JobSelection,
        due: Due,
    ) -> Result<ReschedulePage, Error> {
        self.queues.reschedule_jobs(context, jobs, due).await
    }

    /// Replays dead letters at up to `rate`. With `validate_only` it only counts them.
    #[gate(needs = selection.permissions(Some(to)), recheck = body,
        audit, dry_run = validate_only,
        new = values::letters(&selection).with("republish", to == ReplayTo::Topic).with_some("rate", rate))]
    pub async fn replay_dead_letters(
        &self,
        context: &Context,
        selection: LetterSelection,
        to: ReplayTo,
        rate: Option<Rate>,
        validate_only: bool,
    ) -> Result<LetterRun, Error> {
        self.queues.start_letter_run(context, selection, Some((to, rate)), validate_only).await
    }

    /// Purges dead letters. With `validate_only` it only counts them.
    #[gate(needs = selection.permissions(None), recheck = body,
        audit, dry_run = validate_only, new = values::letters(&selection))]
    pub async fn purge_dead_letters(
        &self,
        context: &Context,
        selection: LetterSelection,
        validate_only: bool,
    ) -> Result<LetterRun, Error> {
        self.queues.start_letter_run(context, selection, None, validate_only).await
    }
}
