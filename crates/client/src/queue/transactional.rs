//! The worker's side of a settlement in a transaction.
//!
//! Until the cluster accepts the settlement, the record is in flight: its lease is extended and it counts towards the
//! concurrency. After that the transaction's outcome ends the delivery, so the worker only has the result left to count.

use super::ending::Ending;
use super::lease::Lease;
use super::outbox::Settlement;
use super::shared::Shared;
use crate::client::Inner;
use crate::error::{Error, Result};
use flotilla_proto::v1::settle_request::{self, Outcome};
use std::sync::Arc;

/// A settlement that the cluster has not accepted yet. The owner must call [`Self::accept`] or [`Self::withdraw`].
#[derive(Debug)]
pub(crate) struct ProposedSettlement {
    shared: Arc<Shared>,
    lease: Arc<Lease>,
    settlement: Settlement,
}

impl ProposedSettlement {
    /// Takes the right to settle a record from its `LeasedRecord` and its handler.
    pub(super) fn new(shared: &Arc<Shared>, lease: &Arc<Lease>, ending: Ending) -> Result<Self> {
        lease.claim()?;
        let settlement = shared.prepare(lease, ending);
        Ok(Self { shared: Arc::clone(shared), lease: Arc::clone(lease), settlement })
    }

    pub(crate) fn group(&self) -> &str {
        &self.shared.group
    }

    /// Names the record in an error.
    pub(crate) fn describe(&self, error: Error) -> Error {
        error.context(format!("record {}", self.lease))
    }

    /// Fails if the record is from another cluster, where its delivery ID could identify a different record.
    pub(crate) fn check_cluster(&self, client: &Inner) -> Result<()> {
        match (self.shared.client.pool.cluster.id(), client.pool.cluster.id()) {
            (Some(source), Some(target)) if source != target => Err(self.describe(Error::invalid(format!(
                "it is from cluster {source}, but the transaction is in cluster {target}; settle it after the commit"
            )))),
            _ => Ok(()),
        }
    }

    pub(crate) fn to_wire(&self) -> settle_request::Settlement {
        self.settlement.to_wire()
    }

    /// Stops extending the lease, and lets the worker start another record.
    pub(crate) fn accept(self) -> PendingSettlement {
        let Self { shared, lease, settlement } = self;
        let now = shared.now();
        shared.change(|inside| inside.leases.forget(&lease.id, now));
        PendingSettlement { shared, settlement: Some(settlement) }
    }

    /// Returns the record to the queue without waiting for its lease to expire. If the settlement has reached the
    /// transaction after all, the leader rejects this, and the abort returns the record.
    pub(crate) fn withdraw(self, cause: &Error, is_failed_attempt: bool) {
        let ending = match self.settlement.ending.outcome {
            Outcome::Release => self.settlement.ending,
            _ if is_failed_attempt => {
                Ending::new(Outcome::Retry).because(format!("transaction failed: {cause}"))
            }
            _ => Ending::new(Outcome::Release),
        };
        self.shared.submit(self.shared.prepare(&self.lease, ending));
    }
}

/// A settlement that waits for the outcome of its transaction. If it is dropped, the outcome counts as unknown.
#[derive(Debug)]
pub(crate) struct PendingSettlement {
    shared: Arc<Shared>,
    /// `None` once it has been counted.
    settlement: Option<Settlement>,
}

impl PendingSettlement {
    /// Counts the result and ends the settlement's span.
    pub(crate) fn finish(mut self, result: Result<()>) {
        self.shared.finish(self.settlement.take().map(|settlement| (settlement, result)));
    }
}

impl Drop for PendingSettlement {
    fn drop(&mut self) {
        let unknown = || Error::outcome_unknown("the outcome of the settlement's transaction is unknown");
        self.shared.finish(self.settlement.take().map(|settlement| (settlement, Err(unknown()))));
    }
}
