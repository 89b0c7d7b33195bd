//! Offsets of a group that are stored with a transaction's commit: the group joins the transaction, then its own
//! coordinator keeps them until it hears of the decision.

use super::lead::JoinTransaction;
use super::{Error, TransactionCoordinator, TransactionOffsets};
use crate::context::Context;
use crate::forward::{Component, RequestError};
use crate::groups::{CommitOffsets, PartitionFailure};
use flotilla_types::Reason;
use flotilla_types::error::Describe;

impl TransactionCoordinator {
    pub async fn add_offsets(
        &self,
        context: &Context,
        add: TransactionOffsets,
    ) -> Result<Vec<PartitionFailure>, Error> {
        let TransactionOffsets { holder, offsets } = add;
        let groups = vec![offsets.group.clone()];
        let join = JoinTransaction { holder: holder.clone(), partitions: Vec::new(), groups };
        self.counted_transaction(self.call_for(context, join.clone()).await)?;
        let begun = self.clock.monotonic();
        let patience = context.remaining(begun, self.config.forward_timeout);
        let commit = CommitOffsets { transaction: Some(holder), ..offsets };
        // A refusal of a retry does not prove that an earlier attempt stored nothing.
        let mut may_be_stored = false;
        loop {
            match self.groups.commit_offsets(context, commit.clone()).await {
                // An earlier transaction of the same group's places is being ended; or the answer was lost:
                // the same offsets again are the same.
                Err(error)
                    if may_pass(&error)
                        && !self.background.is_stopped()
                        && self.clock.monotonic().since(begun) < patience / 2 =>
                {
                    may_be_stored |= error.is_outcome_unknown();
                    tokio::time::sleep(AGAIN_AFTER).await;
                }
                Err(error) => {
                    // The transaction may have ended since the join.
                    let cause = if error.describe().reason == Reason::InvalidProducerEpoch {
                        self.end_cause(join, patience / 2).await
                    } else {
                        None
                    };
                    let error = cause.map_or_else(|| Error::from(error), Error::remote);
                    return Err(if may_be_stored { error.with_outcome_unknown() } else { error });
                }
                Ok(mut failures) => {
                    for failed in &mut failures {
                        failed.failure.outcome_unknown |= may_be_stored;
                    }
                    return Ok(failures);
                }
            }
        }
    }
}

const AGAIN_AFTER: std::time::Duration = std::time::Duration::from_millis(20);

fn may_pass(error: &crate::groups::Error) -> bool {
    let failure = error.describe();
    failure.reason == Reason::ConcurrentTransactions || failure.outcome_unknown
}
