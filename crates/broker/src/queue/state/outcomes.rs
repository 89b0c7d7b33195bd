//! Counts how the deliveries to one side of a group with a canary have ended.

use flotilla_machine::queue::{Cause, End, LEASE_EXPIRED};
use serde::{Deserialize, Serialize};

/// The values of the metric label `outcome`.
pub(in crate::queue) const OUTCOMES: [&str; 5] = ["ack", "retry", "reject", "release", "lease_expired"];

/// The results of the stable or the canary workers in one partition, under its current leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SideStats {
    /// Workers with a stream.
    pub workers: u64,
    /// Acknowledged deliveries.
    pub acknowledged: u64,
    /// Attempts that a worker reported as failed.
    pub retried: u64,
    /// Rejected deliveries.
    pub rejected: u64,
    /// Deliveries that ended without an attempt.
    pub released: u64,
    /// Attempts that failed because their lease expired.
    pub lease_expired: u64,
    /// The total time from delivery to settlement of the acknowledged deliveries.
    pub processing_ms: u64,
}

impl SideStats {
    /// Counts a delivery and returns its label, unless the worker had no part in the outcome.
    pub(in crate::queue) fn count(&mut self, how: &End, elapsed_ms: u64) -> Option<&'static str> {
        let [ack, retry, reject, release, lease_expired] = OUTCOMES;
        let (count, label) = match how {
            End::Acknowledged => {
                self.processing_ms += elapsed_ms;
                (&mut self.acknowledged, ack)
            }
            End::Failed { reason, .. } if reason == LEASE_EXPIRED => (&mut self.lease_expired, lease_expired),
            End::Failed { .. } => (&mut self.retried, retry),
            End::Released { .. } | End::Suspected { .. } => (&mut self.released, release),
            End::Rejected { cause: Cause::Rejected, .. } => (&mut self.rejected, reject),
            End::Rejected { .. } => return None,
        };
        *count += 1;
        Some(label)
    }
}
