//! A lease apart from its record, for an application that shares it between tasks or runs its handlers itself.

use super::ending::{Ending, HandlerError};
use super::lease::Lease;
use super::leases::Begun;
use super::record::Settling;
use super::shared::Shared;
use super::transactional::ProposedSettlement;
use crate::error::{Error, Result};
use crate::record::ConsumedRecord;
use bytes::Bytes;
use flotilla_types::Reason;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The right to settle a record. Unlike a [`LeasedRecord`](super::LeasedRecord), it is cheap to clone, and dropping it does
/// not settle the record. It is displayed as the record's address.
#[derive(Clone)]
pub struct LeaseHandle {
    pub(super) shared: Arc<Shared>,
    pub(super) lease: Arc<Lease>,
}

impl LeaseHandle {
    pub(super) fn of(Begun { arrival, lease }: Begun, shared: &Arc<Shared>) -> (ConsumedRecord, Self) {
        (arrival.record, Self { shared: Arc::clone(shared), lease })
    }

    /// See [`LeasedRecord::attempt`](super::LeasedRecord::attempt).
    pub fn attempt(&self) -> u32 {
        self.lease.attempt
    }

    /// See [`LeasedRecord::delivery_id`](super::LeasedRecord::delivery_id).
    pub fn delivery_id(&self) -> &Bytes {
        &self.lease.id
    }

    /// Returns whether the record was delivered to this worker.
    pub fn belongs_to(&self, worker: &super::QueueHandle) -> bool {
        Arc::ptr_eq(&self.shared, &worker.shared)
    }

    /// Returns whether the application has settled the record, with or without success.
    pub fn is_settled(&self) -> bool {
        self.lease.is_settled()
    }

    /// See [`LeasedRecord::is_lost`](super::LeasedRecord::is_lost).
    pub fn is_lost(&self) -> bool {
        self.lease.lost.is_raised()
    }

    /// Waits until [`Self::is_lost`] is true.
    pub async fn lost(&self) {
        self.lease.lost.wait().await;
    }

    /// Reports the lease as lost, so that a handler that cannot be cancelled stops.
    pub fn mark_lost(&self) {
        self.lease.lost.raise();
    }

    /// See [`LeasedRecord::is_cancelled`](super::LeasedRecord::is_cancelled).
    pub fn is_cancelled(&self) -> bool {
        self.lease.cancelled.is_raised()
    }

    /// Waits until [`Self::is_cancelled`] is true.
    pub async fn cancelled(&self) {
        self.lease.cancelled.wait().await;
    }

    /// Settles the record as a handler with this result does. Only the first settlement succeeds.
    pub fn settle(&self, result: Result<(), HandlerError>) -> Settling {
        self.shared.settle(&self.lease, Ending::of(result))
    }

    /// Extends the lease to `duration` from now, by default to the worker's lease duration.
    pub async fn extend(&self, duration: Option<Duration>) -> Result<()> {
        loop {
            let ((answer, response), now) = (oneshot::channel(), self.shared.now());
            if !self.shared.look(|inside| inside.leases.extend(&self.lease, duration, answer, now)) {
                return Err(Error::fatal(
                    Reason::LeaseExpired,
                    format!("the lease of record {self} has ended"),
                ));
            }
            // A stream that ends drops its extensions.
            if let Ok(result) = response.await {
                return result;
            }
        }
    }

    /// Starts a settlement in a transaction.
    pub(crate) fn propose(&self, result: Result<(), HandlerError>) -> Result<ProposedSettlement> {
        ProposedSettlement::new(&self.shared, &self.lease, Ending::of(result))
    }
}

impl fmt::Display for LeaseHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lease.fmt(f)
    }
}

impl fmt::Debug for LeaseHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LeaseHandle({self})")
    }
}
