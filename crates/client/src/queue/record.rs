//! A record as a worker has it: its content, and the right to say what becomes of it.

use super::ending::Ending;
use super::lease::Lease;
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

/// A record that this worker has leased. It is a [`ConsumedRecord`], whose `leader_epoch` is not known (0).
///
/// Its lease is extended until it is settled. One that is dropped without that counts as a failed attempt and comes
/// again; in a [handler](super::QueueConsumer::run), the handler's result settles it.
#[must_use = "a record that is dropped without being settled has failed, and comes again"]
pub struct LeasedRecord {
    record: ConsumedRecord,
    attempt: u32,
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
            .field("attempt", &self.attempt)
            .field("is_lost", &self.is_lost())
            .finish_non_exhaustive()
    }
}

impl LeasedRecord {
    pub(super) fn new(begun: Begun, shared: &Arc<Shared>) -> Self {
        let Begun { arrival, lease } = begun;
        Self {
            record: arrival.record,
            attempt: arrival.attempt,
            hand_outs: arrival.hand_outs,
            lease,
            shared: Arc::clone(shared),
            is_in_handler: false,
        }
    }

    /// For a handler; what is returned settles the record if nothing else does.
    pub(super) fn hand_over(mut self) -> (Self, Arc<Lease>) {
        self.is_in_handler = true;
        let lease = Arc::clone(&self.lease);
        (self, lease)
    }

    /// Which attempt this is, from 1. Only attempts that failed count, so a record that was released, or whose leader
    /// died, has the same number again.
    pub fn attempt(&self) -> u32 {
        self.attempt
    }

    /// How often the record was handed out, this time included. May be too low after a change of leader.
    pub fn hand_outs(&self) -> u32 {
        self.hand_outs
    }

    /// The contract's `delivery_id`: another one each time the record is handed out.
    pub fn delivery_id(&self) -> &Bytes {
        &self.lease.id
    }

    /// Whether the leader has taken the record back, so that another worker may have it: what is not done yet is better
    /// left. A worker that is cut off from the leader is not told.
    pub fn is_lost(&self) -> bool {
        self.lease.is_lost()
    }

    /// Waits until [`Self::is_lost`]. To stop work that another worker repeats:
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
        self.lease.lost().await;
    }

    /// As [`ConsumedRecord::process`]; what settles the record is then in the same trace. In a handler it is called already.
    pub fn process(&self) -> Processing {
        let processing = self.record.process();
        self.lease.process_in(processing.context());
        processing
    }

    /// The context of its span `process`: the parent of what follows from the record. `None` where it is not traced.
    pub fn context(&self) -> Option<TraceContext> {
        self.lease.span()
    }

    /// It is processed, and never comes again.
    pub fn ack(self) -> Settling {
        self.settle(Ending::new(Outcome::Ack))
    }

    /// The attempt failed: the record comes again after the group's backoff, or becomes a dead letter if this was the
    /// last attempt. `reason` is kept with that.
    pub fn retry(self, reason: impl Into<String>) -> Settling {
        self.settle(Ending::new(Outcome::Retry).because(reason))
    }

    /// The same, with a delay instead of the backoff.
    pub fn retry_after(self, delay: Duration, reason: impl Into<String>) -> Settling {
        self.settle(Ending::new(Outcome::Retry).after(Some(delay)).because(reason))
    }

    /// It can never be processed: it becomes a dead letter now.
    pub fn reject(self, reason: impl Into<String>) -> Settling {
        self.settle(Ending::new(Outcome::Reject).because(reason))
    }

    /// It was not tried: another worker gets it, and this does not count as an attempt. From a record's 4th release on,
    /// the group's backoff applies; from the 21st on, each is a failed attempt.
    pub fn release(self) -> Settling {
        self.settle(Ending::new(Outcome::Release))
    }

    /// Releases a record that was only displayed, or that arrived while the worker stops. It keeps its place in the
    /// queue however often this happens, so a worker that continues gets it again at once.
    pub fn release_unprocessed(self) -> Settling {
        self.settle(Ending::unprocessed())
    }

    fn settle(self, ending: Ending) -> Settling {
        self.shared.settle(&self.lease, ending)
    }
}

impl Drop for LeasedRecord {
    fn drop(&mut self) {
        if !self.is_in_handler && !self.lease.is_settled() {
            let why = if std::thread::panicking() { "its worker panicked" } else { "it was dropped" };
            drop(self.shared.settle(&self.lease, Ending::new(Outcome::Retry).because(why)));
        }
    }
}

/// How a settlement ends, in time. It is on its way already, and dropping this does not take it back.
///
/// `Ok` means that this settlement took effect. The outcome of an error is unknown if no leader has responded within
/// [`settle_timeout`](super::QueueOptions::settle_timeout), so that the record may come again, or if
/// [`Error::is_settlement_unconfirmed`]. After any other error the settlement had no effect, usually because another
/// worker has the record (`LEASE_EXPIRED`).
#[derive(Debug)]
#[must_use = "await it to learn whether the record was settled"]
pub struct Settling(pub(super) oneshot::Receiver<Result<()>>);

impl Future for Settling {
    type Output = Result<()>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        let closed =
            |_| Err(Error::outcome_unknown("the queue consumer was dropped before a leader answered"));
        Pin::new(&mut self.0).poll(context).map(|answer| answer.unwrap_or_else(closed))
    }
}
