//! Why a transaction ended. Partitions and groups know only that its epoch is stale, so the node queries the coordinator
//! before it reports that. Every request of the transaction then fails with the same reason.

use super::TransactionCoordinator;
use super::lead::JoinTransaction;
use crate::context::Context;
use crate::forward::Component;
use flotilla_types::error::Describe;
use flotilla_types::{Failure, Reason};
use std::time::Duration;

/// The longest time that the query may delay an error.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

impl TransactionCoordinator {
    /// The error for a request whose epoch a partition or group has rejected. Returns `None` if the producer itself
    /// ended the transaction, or if the coordinator does not respond in time.
    ///
    /// The query repeats the join of that partition or group, which nodes of every version reject with the cause.
    pub(crate) async fn end_cause(&self, join: JoinTransaction, time_left: Duration) -> Option<Failure> {
        let timeout = time_left.min(QUERY_TIMEOUT);
        let context = Context { deadline: Some(self.clock.monotonic().plus(timeout)), ..Context::internal() };
        let result = tokio::time::timeout(timeout, self.call_for(&context, join)).await.ok()?;
        let failure = result.err()?.describe();
        let is_cause = matches!(
            failure.reason,
            Reason::TransactionTimedOut | Reason::TransactionAbortable | Reason::ProducerFenced
        );
        is_cause.then_some(failure)
    }
}
