//! A record as a worker has it: its content, and the right to say what becomes of it.

use super::ending::{Ending, HandlerError};
use super::lease::Lease;
use super::lease_handle::LeaseHandle;
use super::leases::Begun;
use super::shared::Shared;
use crate::error::{Error, Result};
use crate::record::ConsumedRecord;
use crate::traces::Processing;
use bytes::Bytes;
use flotilla_proto::v1::settle_request::Outcome;
use flotilla_types::trace::TraceContext;
use std::fmt;
use std::future::Future;
use std::ops::Deref;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::oneshot;

/// A record leased by this worker. It dereferences to a [`ConsumedRecord`] whose `leader_epoch` is unknown
/// (0).
///
/// The lease is extended until the record is settled. Dropping an unsettled record counts as a failed
/// attempt, and the record is redelivered. In a [handler](super::QueueConsumer::run), the handler's result
/// settles the record.
#[must_use = "dropping an unsettled record counts as a failed attempt"]
pub struct LeasedRecord {
    record: ConsumedRecord,
    hand_outs: u32,
    lease: Arc<Lease>,
    shared: Arc<Shared>,
    /// The worker settles it when the handler has ended.
    is_in_handler: bool,
}

impl Deref for LeasedRecord {
    type Target = ConsumedRecord;

    fn deref(&self) -> &ConsumedRecord {
        &self.record
    }
}

impl fmt::Debug for LeasedRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeasedRecord")
            .field("record", &self.record)
            .field("attempt", &self.attempt())
            .field("is_lost", &self.is_lost())
            .finish_non_exhaustive()
    }
}

impl LeasedRecord {
    pub(super) fn new(begun: Begun, shared: &Arc<Shared>) -> Self {
        let Begun { arrival, lease } = begun;
        Self {
            record: arrival.record,
            hand_outs: arrival.hand_outs,
            lease,
            shared: Arc::clone(shared),
            is_in_handler: false,
        }
    }

    /// For a handler; what is returned settles the record if nothing else does.
    pub(super) fn hand_over(mut self) -> (Self, LeaseHandle) {
        self.is_in_handler = true;
        let (shared, lease) = (Arc::clone(&self.shared), Arc::clone(&self.lease));
        let lease = LeaseHandle { shared, lease };
        (self, lease)
    }

    /// Returns the attempt number, starting at 1. Only failed attempts increment it, so it is unchanged after
    /// a release or a leader failure.
    pub fn attempt(&self) -> u32 {
        self.lease.attempt
    }

    /// Returns how many times the record has been delivered, including this delivery. The count may be too
    /// low after a leader change.
    pub fn hand_outs(&self) -> u32 {
        self.hand_outs
    }

    /// Returns the API's `delivery_id`, which is different for each delivery of the record.
    pub fn delivery_id(&self) -> &Bytes {
        &self.lease.id
    }

    /// Returns whether the lease is lost: the leader has revoked it, or it has run out because the worker
    /// could not extend it. If so, another worker may have the record, and processing should stop.
    pub fn is_lost(&self) -> bool {
        self.lease.lost.is_raised()
    }

    /// Waits until [`Self::is_lost`] is true. Use it to cancel work that another worker will repeat:
    ///
    /// ```no_run
    /// # async fn render(_: &[u8]) {}
    /// # async fn example(record: flotilla_client::queue::LeasedRecord) -> Result<(), flotilla_client::queue::HandlerError> {
    /// tokio::select! {
    ///     () = render(record.value.as_deref().unwrap_or_default()) => Ok(()),
    ///     () = record.lost() => Err(flotilla_client::queue::HandlerError::release()),
    /// }
    /// # }
    /// ```
    pub async fn lost(&self) {
        self.lease.lost.wait().await;
    }

    /// Returns whether the job has been cancelled. Its lease remains valid, and it can still be acknowledged. After any
    /// other outcome, it is not delivered again.
    pub fn is_cancelled(&self) -> bool {
        self.lease.cancelled.is_raised()
    }

    /// Waits until [`Self::is_cancelled`] is true. Use it like [`Self::lost`].
    pub async fn cancelled(&self) {
        self.lease.cancelled.wait().await;
    }

    /// Like [`ConsumedRecord::process`], and also adds the settlement to the same trace. It is called
    /// automatically for handlers.
    pub fn process(&self) -> Processing {
        let mut processing = self.record.process();
        processing.set_attempt(self.attempt());
        self.lease.process_in(processing.context());
        processing
    }

    /// Returns the context of the record's `process` span, for use as the parent of downstream work. `None`
    /// if the record is not traced.
    pub fn context(&self) -> Option<TraceContext> {
        self.lease.span()
    }

    /// Acknowledges the record, so that it is not delivered again. This call does not wait for producers: await the
    /// deliveries of any results first, or use [`Transaction::ack`](crate::transactions::Transaction::ack).
    pub fn ack(self) -> Settling {
        self.settle(Ending::new(Outcome::Ack))
    }

    /// Fails the attempt. The record is redelivered after the group's backoff or, if this was the last
    /// attempt, dead-lettered with `reason`.
    pub fn retry(self, reason: impl Into<String>) -> Settling {
        self.settle(Ending::new(Outcome::Retry).because(reason))
    }

    /// Like [`Self::retry`], with an explicit delay instead of the backoff.
    pub fn retry_after(self, delay: Duration, reason: impl Into<String>) -> Settling {
        self.settle(Ending::new(Outcome::Retry).after(Some(delay)).because(reason))
    }

    /// Dead-letters the record immediately. Use it for records that can never be processed.
    pub fn reject(self, reason: impl Into<String>) -> Settling {
        self.settle(Ending::new(Outcome::Reject).because(reason))
    }

    /// Settles the record as a handler that returns this error does. Use it to attach a
    /// [stack](HandlerError::with_stack).
    pub fn fail(self, error: HandlerError) -> Settling {
        self.settle(error.0)
    }

    /// Releases the record to another worker without counting a failed attempt. By default, the group's backoff
    /// applies from a record's 4th release on, and from the 21st on, each release counts as a failed attempt.
    pub fn release(self) -> Settling {
        self.settle(Ending::new(Outcome::Release))
    }

    /// Redelivers the record after a delay of at most 7 days. This never uses an attempt, however often it is
    /// repeated. Use it for a job that waits for something else.
    pub fn snooze(self, delay: Duration) -> Settling {
        self.settle(Ending::snooze(delay))
    }

    /// Releases a record that was only displayed, or that arrived during shutdown. The record keeps its
    /// position in the queue however often it is released this way, so a worker that keeps running receives
    /// it again immediately.
    pub fn release_unprocessed(self) -> Settling {
        self.settle(Ending::unprocessed())
    }

    /// Passes the duty to settle the record to the caller.
    pub(crate) fn into_lease(self) -> LeaseHandle {
        self.hand_over().1
    }

    fn settle(self, ending: Ending) -> Settling {
        self.shared.settle(&self.lease, ending)
    }
}

impl Drop for LeasedRecord {
    fn drop(&mut self) {
        if !self.is_in_handler && !self.lease.is_settled() {
            let why = if std::thread::panicking() { "the worker panicked" } else { "it was dropped" };
            drop(self.shared.settle(&self.lease, Ending::new(Outcome::Retry).because(why)));
        }
    }
}

/// A future that resolves to the result of a settlement. The settlement is already queued, and dropping the
/// future does not cancel it.
///
/// `Ok` means that this settlement took effect. The outcome is unknown if no leader responded within
/// [`settle_timeout`](super::QueueOptions::settle_timeout), in which case the record may be redelivered, or
/// if [`Error::is_settlement_unconfirmed`] is true. Any other error means that the settlement had no effect,
/// usually because another worker has the record (`LEASE_EXPIRED`).
#[derive(Debug)]
#[must_use = "await it to learn whether the record was settled"]
pub struct Settling(pub(super) oneshot::Receiver<Result<()>>);

impl Future for Settling {
    type Output = Result<()>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        let closed =
            |_| Err(Error::outcome_unknown("the queue consumer was dropped before a leader responded"));
        Pin::new(&mut self.0).poll(context).map(|answer| answer.unwrap_or_else(closed))
    }
}
