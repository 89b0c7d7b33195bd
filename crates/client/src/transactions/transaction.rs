//! One transaction, from begin to commit, abort or drop.

use super::error::{TransactionError, is_end, may_repeat};
use super::producer::{Core, Ended, Session};
use super::scope::Scope;
use super::settlements::SettlementBatch;
use super::wire::{context, pause};
use crate::error::{Class, Error};
use crate::groups::shared::Shared;
use crate::groups::subscription_state::{Pending, SubscriptionState};
use crate::groups::{CommitOffset, GroupHandle, commits};
use crate::producer::{Delivery, Warning};
use crate::queue::{HandlerError, LeaseHandle, LeasedRecord};
use crate::record::{ProducerRecord, Record};
use crate::retry::Backoff;
use crate::task;
use flotilla_proto::v1;
use flotilla_types::{Action, Offset, PartitionId, Reason};
use parking_lot::Mutex;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;

/// A refusal for a stale epoch waits this long for the heartbeat that brings the new one.
const EPOCH_WAIT: Duration = Duration::from_secs(5);

type Result<T> = std::result::Result<T, TransactionError>;

/// Offsets of a group that take effect with the commit.
#[derive(Debug)]
pub(super) struct Included {
    group: Arc<Shared>,
    offsets: Vec<Pending>,
}

impl Included {
    /// The transaction is committed.
    pub(super) fn stored(&self) {
        self.group
            .change(|inside| self.offsets.iter().for_each(|pending| inside.subscriptions.stored(pending)));
    }
}

/// An open transaction. All its records become visible atomically on [`Self::commit`], or not at all.
///
/// A transaction that is dropped without a commit or abort is aborted in the background within
/// [`call_timeout`](super::TransactionOptions::call_timeout), even if the producer is also dropped. The next
/// [`begin`](super::TransactionalProducer::begin) waits for that abort. If the process exits first, the
/// transaction is aborted when it times out or when another producer starts with the same ID.
#[derive(Debug)]
#[must_use = "a transaction that is dropped is aborted"]
pub struct Transaction<'producer> {
    core: Arc<Core>,
    scope: Arc<Scope>,
    included: Mutex<Vec<Included>>,
    /// `None` once it has ended.
    session: Option<OwnedMutexGuard<Session>>,
    _one_at_a_time: PhantomData<&'producer mut ()>,
}

impl Transaction<'_> {
    pub(super) fn new(core: Arc<Core>, scope: Arc<Scope>, session: OwnedMutexGuard<Session>) -> Self {
        let included = Mutex::default();
        Self { core, scope, included, session: Some(session), _one_at_a_time: PhantomData }
    }

    /// Like [`Producer::declare_copies`](crate::Producer::declare_copies). It also applies to later transactions.
    pub fn declare_copies(&self) {
        self.core.producer.declare_copies();
    }

    /// Queues a record, like [`Producer::send`](crate::Producer::send). The delivery does not need to be
    /// awaited: the commit waits for all deliveries and fails if any of them failed.
    ///
    /// A retriable error means that the buffer stayed full and the record was not queued. Any other error
    /// fails the transaction.
    pub async fn send(&self, topic: &str, record: impl Into<ProducerRecord>) -> Result<Delivery> {
        self.open()?;
        self.taken(self.core.producer.send(topic, record).await)
    }

    /// Like [`Self::send`], with an explicit partition.
    pub async fn send_to(
        &self,
        topic: &str,
        partition: PartitionId,
        record: impl Into<ProducerRecord>,
    ) -> Result<Delivery> {
        self.open()?;
        self.taken(self.core.producer.send_to(topic, partition, record).await)
    }

    /// Queues records as one batch, like [`Producer::send_batch`](crate::Producer::send_batch).
    pub async fn send_batch(
        &self,
        topic: &str,
        partition: PartitionId,
        records: Vec<Record>,
        expected_offset: Option<Offset>,
    ) -> Result<Vec<Delivery>> {
        self.send_batch_with(topic, partition, records.into_iter().map(Into::into).collect(), expected_offset)
            .await
    }

    /// Like [`Self::send_batch`], for records with times or a schema ID. All must have the same schema ID.
    pub async fn send_batch_with(
        &self,
        topic: &str,
        partition: PartitionId,
        records: Vec<ProducerRecord>,
        expected_offset: Option<Offset>,
    ) -> Result<Vec<Delivery>> {
        self.open()?;
        self.taken(self.core.producer.send_batch_with(topic, partition, records, expected_offset).await)
    }

    /// Adds a group consumer's current positions to the transaction. If the transaction commits, all records
    /// that the consumer has returned so far count as processed. Otherwise they are delivered again after a
    /// [`rewind`](GroupHandle::rewind).
    ///
    /// The consumer must be [transactional](crate::groups::GroupBuilder::transactional). The call fails if
    /// the member was fenced or has lost a partition that supplied records to this transaction. Any error
    /// fails the transaction, because committing it without the offsets would process the records twice.
    pub async fn send_offsets(&self, group: &GroupHandle) -> Result<()> {
        self.include(&group.shared, SubscriptionState::handed).await
    }

    /// Like [`Self::send_offsets`], with explicit offsets. Each is the offset of the next record to consume.
    pub async fn send_offsets_at(&self, group: &GroupHandle, offsets: &[CommitOffset]) -> Result<()> {
        let wanted = group.serials(offsets).map_err(|error| self.spoil(error))?;
        let pick = |subscriptions: &SubscriptionState| -> Vec<Pending> {
            let pending = |(key, serial, offset): &(_, u64, &CommitOffset)| {
                subscriptions.explicit(key, *serial, offset.offset, &offset.metadata)
            };
            wanted.iter().filter_map(pending).collect()
        };
        self.include(&group.shared, pick).await
    }

    /// Acknowledges a queue record when the transaction commits.
    ///
    /// Once the call has succeeded, the record's lease cannot expire, and the record no longer counts towards the
    /// worker's concurrency. If the transaction aborts, the record is redelivered after a failed attempt. In a
    /// [handler](crate::queue::QueueConsumer::run), the handler's result no longer settles the record.
    ///
    /// Any error, such as `LEASE_EXPIRED`, fails the transaction and returns the record to the queue. So does
    /// dropping the future before it completes.
    ///
    /// ```no_run
    /// # async fn example(client: flotilla_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut worker = client.queue("billing").topics(["orders"]).start()?;
    /// let mut producer = client.transactional_producer("billing-0").start().await?;
    /// let order = worker.receive().await?;
    /// let transaction = producer.begin().await?;
    /// drop(transaction.send("invoices", flotilla_client::Record::new("12.50")).await?);
    /// transaction.ack(order).await?;
    /// transaction.commit().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn ack(&self, record: LeasedRecord) -> impl Future<Output = Result<()>> {
        self.ack_all([record])
    }

    /// Like [`Self::ack`], for records of any queue groups, with one request per group and 1,000 records.
    pub fn ack_all(
        &self,
        records: impl IntoIterator<Item = LeasedRecord>,
    ) -> impl Future<Output = Result<()>> {
        self.settle_all(records.into_iter().map(|record| (record, Ok(()))))
    }

    /// Like [`Self::ack_all`], with a handler's result for each record: `Ok` acknowledges it, and a
    /// [`HandlerError`] retries, rejects or releases it when the transaction commits.
    pub fn settle_all(
        &self,
        records: impl IntoIterator<Item = (LeasedRecord, std::result::Result<(), HandlerError>)>,
    ) -> impl Future<Output = Result<()>> {
        self.settle_leases(records.into_iter().map(|(record, result)| (record.into_lease(), result)))
    }

    /// Like [`Self::settle_all`], for the leases of records.
    pub fn settle_leases(
        &self,
        records: impl IntoIterator<Item = (LeaseHandle, std::result::Result<(), HandlerError>)>,
    ) -> impl Future<Output = Result<()>> {
        // Created outside the future, so that a future that is never polled also fails the transaction.
        let batch = SettlementBatch::new(&self.scope, records);
        async move {
            batch.send(&self.core).await;
            self.open()
        }
    }

    /// Waits for all deliveries, then commits. Returns once the coordinator has decided the outcome.
    ///
    /// | Error | Meaning |
    /// | --- | --- |
    /// | retriable | the outcome is unknown; call [`outcome`](super::TransactionalProducer::outcome) to retry |
    /// | abortable | the transaction was not committed and is being aborted |
    /// | fatal | the producer is no longer usable; the transaction was not committed, unless the outcome is unknown |
    pub async fn commit(mut self) -> Result<()> {
        let flushed = async {
            tokio::select! {
                () = self.core.producer.drain() => Ok(()),
                cause = self.scope.failed() => Err(cause),
            }
        };
        flushed.await.and_then(|()| self.scope.failure().map_or(Ok(()), Err)).map_err(refused)?;
        let Some(mut session) = self.session.take() else { return Ok(()) };
        self.core.producer.leave();
        let included = std::mem::take(&mut *self.included.lock());
        Core::wish(&mut session, Ended::Committed, Arc::clone(&self.scope), included);
        // From here on the decision is the coordinator's: a caller that goes away does not undo it.
        let ended = self.core.commit(&mut session).await;
        if matches!(ended, Err(TransactionError::Abortable(_))) {
            abort_behind(&self.core, session);
        }
        ended
    }

    /// Aborts the transaction and waits for the abort to complete. After a retriable error, the next
    /// [`begin`](super::TransactionalProducer::begin) retries the abort.
    ///
    /// If the abort is the first call to find that the transaction has timed out, it returns an abortable
    /// `TRANSACTION_TIMED_OUT`. The transaction is aborted in that case too, and the producer remains usable.
    pub async fn abort(mut self) -> Result<()> {
        let has_failed = self.scope.failure().is_some();
        let Some(mut session) = self.give_up() else { return Ok(()) };
        self.core.abort(&mut session).await?;
        match self.scope.cause() {
            Some(cause) if !has_failed && cause.reason() == Some(Reason::TransactionTimedOut) => {
                Err(TransactionError::Abortable(cause.context("abort")))
            }
            _ => Ok(()),
        }
    }

    /// Like [`Producer::take_warnings`](crate::Producer::take_warnings). Each warning is returned once per
    /// producer, not once per transaction.
    pub fn take_warnings(&self) -> Vec<Warning> {
        self.core.producer.take_warnings()
    }

    /// Returns the error that failed this transaction, if any. A failed transaction cannot be committed.
    pub fn failure(&self) -> Option<TransactionError> {
        self.scope.failure().map(refused)
    }

    fn open(&self) -> Result<()> {
        self.failure().map_or(Ok(()), Err)
    }

    fn taken<T>(&self, taken: crate::Result<T>) -> Result<T> {
        taken.map_err(|error| {
            if let Some(failure) = self.failure() {
                return failure;
            }
            if error.class() == Class::Retriable && error.reason() == Some(Reason::Overloaded) {
                return TransactionError::Retriable(error);
            }
            self.spoil(error)
        })
    }

    fn spoil(&self, error: Error) -> TransactionError {
        self.scope.fail(&error);
        refused(error)
    }

    async fn include(
        &self,
        group: &Arc<Shared>,
        pick: impl Fn(&SubscriptionState) -> Vec<Pending>,
    ) -> Result<()> {
        self.open()?;
        if !group.options.transactional {
            let message = format!(
                "consumer of group {} is not transactional; build it with transactional()",
                group.group
            );
            return Err(self.spoil(Error::invalid(message)));
        }
        match self.try_include(group, pick).await {
            Ok(offsets) => {
                self.included.lock().push(Included { group: Arc::clone(group), offsets });
                Ok(())
            }
            Err(error) => Err(self.spoil(error.context(format!("offsets of group {}", group.group)))),
        }
    }

    async fn try_include(
        &self,
        group: &Shared,
        pick: impl Fn(&SubscriptionState) -> Vec<Pending>,
    ) -> crate::Result<Vec<Pending>> {
        let deadline = group.clock().monotonic().plus(self.core.calls.timeout);
        let left = || deadline.since(group.clock().monotonic());
        let mut backoff = Backoff::default();
        loop {
            group.check_session();
            // Offsets and epoch are of one moment: an epoch heard later may belong to other places.
            let (picked, torn, session, epoch, joined) = group.look(|inside| {
                let (member, subscriptions) = (&inside.member, &inside.subscriptions);
                let picked = pick(subscriptions);
                let torn = subscriptions.is_torn() || picked.iter().any(|pending| inside.was_moved(pending));
                (picked, torn, member.session(), member.epoch(), member.is_joined())
            });
            if torn || !joined {
                let message =
                    "partitions with records of this transaction were reassigned or moved by a seek";
                return Err(Error::fatal(Reason::FencedMemberEpoch, message));
            }
            if picked.is_empty() {
                return Ok(picked);
            }
            let request = v1::CommitOffsetsRequest {
                group_id: group.group.clone(),
                member_id: group.member_id.clone(),
                member_epoch: epoch,
                offsets: picked.iter().map(|pending| commits::to_wire(group, pending)).collect(),
                commit_number: 0, // the producer's epoch fences late calls
            };
            if !self.scope.touch()
                && let Some(error) = self.scope.why_over()
            {
                return Err(error);
            }
            let places = || picked.iter().map(|pending| (&pending.key, pending.offset));
            let parent = self.scope.trace.as_ref().map(|trace| trace.context());
            let around = group.trail.as_ref().filter(|_| parent.is_some());
            let around = around.and_then(|trail| trail.commit(parent, places()));
            let stamp = around.as_ref().map(|around| &around.stamp);
            let transaction = context(&self.scope);
            let answer = self.core.calls.add_offsets(&transaction, &request, left(), stamp).await;
            let answer = match &group.trail {
                Some(trail) => trail.committed(around, places().map(|(key, _)| key), answer, |errors| errors),
                None => answer,
            };
            let refused = match answer {
                Ok(errors) => {
                    let is_final = commits::are_of_deleted_topics(group, &errors);
                    let worst = errors.into_iter().filter_map(|e| {
                        let what = format!("{}/{}", e.topic.escape_default(), e.partition);
                        Some(Error::from_wire(e.error?).context(what))
                    });
                    let Some(worst) = worst.max_by_key(commits::weight) else { return Ok(picked) };
                    if is_final {
                        return Err(worst);
                    }
                    worst
                }
                Err(error) => error,
            };
            let pause = match refused.action() {
                _ if is_end(&refused) => return Err(refused),
                Action::Rejoin => {
                    group.fence(session);
                    return Err(refused);
                }
                Action::RefreshMember => {
                    let moved = commits::epoch_after(group, session, epoch);
                    let _ = tokio::time::timeout(EPOCH_WAIT.min(left()), moved).await;
                    pause(&mut backoff, &self.core.client, &refused)
                }
                _ if may_repeat(&refused) => pause(&mut backoff, &self.core.client, &refused),
                _ => return Err(refused),
            };
            if left() <= pause {
                return Err(refused);
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// Nothing of it is waited for any more; the cluster is still to be told.
    fn give_up(&mut self) -> Option<OwnedMutexGuard<Session>> {
        let mut session = self.session.take()?;
        self.scope.end();
        self.core.producer.leave();
        Core::wish(&mut session, Ended::Aborted, Arc::clone(&self.scope), Vec::new());
        Some(session)
    }
}

impl Drop for Transaction<'_> {
    fn drop(&mut self) {
        if let Some(session) = self.give_up() {
            abort_behind(&self.core, session);
        }
    }
}

/// Whether what failed spoils the transaction or the producer.
fn refused(error: Error) -> TransactionError {
    TransactionError::refused(error)
}

/// Aborts in the background; the next transaction waits for it.
fn abort_behind(core: &Arc<Core>, mut session: OwnedMutexGuard<Session>) {
    let (id, runtime) = (core.transactional_id.clone(), core.runtime.clone());
    let core = Arc::clone(core);
    task::leave_behind(&runtime, async move {
        if let Err(error) = core.abort(&mut session).await {
            tracing::warn!(%id, %error, "failed to abort a transaction");
        }
    });
}
