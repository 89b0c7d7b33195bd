//! What the cluster has done with a worker's settlements.

use super::ending::Ending;
use crate::error::Result;
use flotilla_proto::v1::settle_request::Outcome;

/// The results of the application's settlements. See [`QueueHandle::settlements`](super::QueueHandle::settlements).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SettlementCounts {
    /// Acknowledgements that took effect.
    pub acknowledged: u64,
    /// Retries that took effect.
    pub retried: u64,
    /// The number of `retried` records that failed their last attempt, and so were dead-lettered.
    pub exhausted: u64,
    /// Rejections that took effect.
    pub rejected: u64,
    /// Releases and snoozes that took effect, excluding those of unprocessed records.
    pub released: u64,
    /// Settlements that had no effect, usually because the lease had expired or their transaction was aborted.
    pub refused: u64,
    /// Settlements that may or may not have taken effect.
    pub unknown: u64,
}

impl SettlementCounts {
    /// Returns the total number of settlements.
    pub const fn total(&self) -> u64 {
        self.acknowledged + self.retried + self.rejected + self.released + self.refused + self.unknown
    }

    pub(super) fn count(&mut self, ending: &Ending, result: &Result<()>) {
        let counter = match (ending.outcome, result) {
            (Outcome::Extend | Outcome::Unspecified, _) => return,
            _ if !ending.is_counted() => return,
            (_, Err(error)) if error.is_outcome_unknown() => &mut self.unknown,
            (_, Err(_)) => &mut self.refused,
            (Outcome::Ack, Ok(())) => &mut self.acknowledged,
            (Outcome::Retry, Ok(())) => {
                self.exhausted += u64::from(ending.is_last_attempt);
                &mut self.retried
            }
            (Outcome::Reject, Ok(())) => &mut self.rejected,
            (Outcome::Release, Ok(())) => &mut self.released,
        };
        *counter += 1;
    }
}
