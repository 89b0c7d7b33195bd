//! Queue groups and dead letters. The requests that cover both group types are in `groups`.

use super::AnyGroup;
use crate::access::Denied;
use crate::access::quotas::Used;
use crate::broker::Broker;
use crate::broker::needs::{group, of_policy, topic, transactional_id};
use crate::context::Context;
use crate::groups::{self, Holder, ListGroups};
use crate::monitor::{LetterCounts, NODE_TIMEOUT};
use crate::queue::{
    CancelPage, Delivery, Due, Error, Event, Job, JobPage, JobSelection, LetterPage, LetterRun,
    LetterSelection, ListJobs, ListLetters, Open, PartitionStats, Pull, QueueGroup, QueuePage, Receiver,
    ReplayTo, ReschedulePage, Room, Setting, Settlement, UpdateQueue,
};
use flotilla_types::{Failure, GroupId, Offset, Operation, PartitionId, Rate, Resource, TopicName};

impl Broker {
    /// Delivers records to a worker as soon as any are available. Returns none while the caller exceeds its fetch quota,
    /// and charges the delivered bytes to it.
    #[crate::boxed]
    pub async fn pull(&self, context: &Context, pull: Pull) -> Result<Vec<Delivery>, Error> {
        self.core
            .permit(context, [group(Operation::Read, &pull.group), topic(Operation::Read, &pull.topic)])?;
        let deliveries = self.queues.pull(context, pull).await?;
        self.charge_deliveries(context, &deliveries);
        Ok(deliveries)
    }

    /// Waits for the next event of a stream that [`Broker::receive`] opened. Waits first while the caller exceeds its fetch
    /// quota, and charges the delivered bytes to it. If the future is dropped, nothing was delivered.
    #[crate::boxed]
    pub async fn receive_next(
        &self,
        context: &Context,
        receiver: &Receiver,
        room: Room,
    ) -> Result<Event, Error> {
        self.core.await_quota(&context.principal, Used::Fetched).await;
        receiver.next(room).await.inspect(|event| self.charge_event(context, event))
    }

    pub(super) fn charge_event(&self, context: &Context, event: &Event) {
        if let Event::Records(deliveries) = event {
            self.charge_deliveries(context, deliveries);
        }
    }

    fn charge_deliveries(&self, context: &Context, deliveries: &[Delivery]) {
        let bytes = deliveries.iter().map(|delivery| delivery.record.len() as u64).sum();
        self.core.charge(&context.principal, Used::Fetched, bytes);
    }

    /// Like [`Broker::describe_group`], for dashboards that poll. For a queue group, it waits only briefly for the
    /// coordinator and the leaders, and does not query the partitions of other topics.
    #[crate::boxed]
    pub async fn view_group(&self, context: &Context, id: GroupId) -> Result<AnyGroup, groups::Error> {
        self.core.permit(context, [group(Operation::Describe, &id)])?;
        let mut consumer = Box::pin(self.get_group(context, id.clone()));
        let early = tokio::time::timeout(NODE_TIMEOUT, &mut consumer).await;
        if !matches!(early, Ok(Ok(_)))
            && let Some(queue) = self.monitor.queue_group(context, &id).await
        {
            return Ok(AnyGroup::Queue(queue));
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
    #[crate::boxed]
    pub async fn letter_counts(&self, context: &Context) -> Result<LetterCounts, Denied> {
        self.core.permit_list(context)?;
        let mut counts = self.monitor.letter_counts().await;
        counts.queues.retain(|queue| {
            let resources = [Resource::group(queue.group.as_str()), Resource::topic(queue.topic.as_str())];
            resources.iter().all(|resource| self.core.may(context, Operation::Describe, resource))
        });
        Ok(counts)
    }

    handled_by! { queues:
        /// Opens a worker's stream. This node must lead the partitions.
        receive(open: Open) -> Result<Receiver, Error>,
            needs open.partitions.iter().map(|(name, _)| topic(Operation::Read, name))
                .chain([group(Operation::Read, &open.group)]);
        /// Settles records at their partitions' leaders. Returns one entry per settlement, which is `None` on success.
        settle(group_id: &GroupId, settlements: Vec<Settlement>) -> Result<Vec<Option<Failure>>, Error>,
            needs [group(Operation::Read, group_id)];
        /// Adds settlements to a transaction. Also requires read access to the records' topics. Returns one entry per
        /// settlement. Unless all are `None`, the transaction cannot commit.
        add_settlements(holder: &Holder, group_id: &GroupId, settlements: Vec<Settlement>)
            -> Result<Vec<Option<Failure>>, Error>,
            needs [group(Operation::Read, group_id), transactional_id(Operation::Write, &holder.id)];
        /// A group's statistics for each partition of one topic, or of all its topics.
        queue_stats(group_id: &GroupId, of: Option<&TopicName>) -> Result<Vec<PartitionStats>, Error>,
            needs of.into_iter().map(|name| topic(Operation::Describe, name))
                .chain([group(Operation::Describe, group_id)]);
        /// Describes a queue group. Returns `None` if it does not exist.
        get_queue_group(group_id: &GroupId) -> Result<Option<QueueGroup>, Error>,
            needs [group(Operation::Describe, group_id)];
        /// Describes the job at a position.
        get_job(group_id: &GroupId, name: &TopicName, position: (PartitionId, Offset)) -> Result<Job, Error>,
            needs [group(Operation::Describe, group_id), topic(Operation::Read, name)];
        /// Lists one page of jobs.
        list_jobs(group_id: &GroupId, name: &TopicName, list: &ListJobs) -> Result<JobPage, Error>,
            needs [group(Operation::Describe, group_id), topic(Operation::Read, name)];
        /// Lists a group's dead letters of one topic.
        list_dead_letters(group_id: &GroupId, name: &TopicName, list: ListLetters) -> Result<LetterPage, Error>,
            needs [group(Operation::Read, group_id), topic(Operation::Read, name)];
    }

    listed_by! { queues:
        /// Lists queue groups.
        list_queue_groups(ListGroups) -> Result<QueuePage, Error>, groups by group as group, or reduce_to_owned_queue;
    }

    administered_by! { queues:
        /// Sets a queue group's policy, and returns the updated group.
        update_queue_group(update: UpdateQueue) -> Result<QueueGroup, Error>, needs of_policy(&update);
        /// Changes settings of an existing queue group, and returns the updated group.
        change_queue_settings(group_id: &GroupId, changes: Vec<Setting>) -> Result<QueueGroup, Error>,
            needs [group(Operation::Alter, group_id)];
        /// Deletes a queue group in all partitions. With `force`, it succeeds even if records are in flight, which
        /// workers can then no longer settle.
        delete_queue_group(group_id: &GroupId, force: bool) -> Result<(), Error>,
            needs [group(Operation::Delete, group_id)];
        /// Cancels one page of jobs.
        cancel_records(cancel: &JobSelection) -> Result<CancelPage, Error>,
            needs [group(Operation::Alter, &cancel.group), topic(Operation::Read, &cancel.topic)],
            about &cancel.target, dry_run cancel.validate_only;
        /// Changes the due time of one page of jobs.
        reschedule_jobs(jobs: &JobSelection, due: Due) -> Result<ReschedulePage, Error>,
            needs [group(Operation::Alter, &jobs.group), topic(Operation::Read, &jobs.topic)],
            about &jobs.target, dry_run jobs.validate_only;
        /// Replays dead letters at up to `rate`. With `validate_only` it only counts them.
        replay_dead_letters(selection: LetterSelection, to: ReplayTo, rate: Option<Rate>, validate_only: bool)
            -> Result<LetterRun, Error>, needs selection.permissions(Some(to)), dry_run validate_only;
        /// Purges dead letters. With `validate_only` it only counts them.
        purge_dead_letters(selection: LetterSelection, validate_only: bool) -> Result<LetterRun, Error>,
            needs selection.permissions(None), dry_run validate_only;
    }
}
