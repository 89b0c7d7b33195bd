//! Acknowledgements that arrive after their lease has expired, and those that are repeated. Finished work counts in both cases.

use super::settle::Named;
use crate::forward::RequestError;
use crate::queue::backlog::{Admission, Rows};
use crate::queue::partition::QueuePartition;
use crate::queue::partition::history::Ended;
use crate::queue::types::delivery_id::DeliveryId;
use crate::queue::types::error::Error;
use crate::queue::types::request::Outcome;
use flotilla_machine::queue::parked::Place;
use flotilla_machine::queue::{Fate, Refusal};
use flotilla_types::error::Describe;
use flotilla_types::{LogIndex, Offset};
use std::collections::BTreeSet;

impl QueuePartition {
    /// Takes the jobs of late acknowledgements from the store, because the partition cannot settle a parked job.
    pub(super) async fn take_acknowledged(&self, settlements: &[Named]) -> Result<(), Error> {
        let closed: BTreeSet<(Offset, LogIndex)> = self.read_state(|state| {
            let all = settlements.iter().take_while(|_| state.parking().first().is_some());
            let acknowledged = all.filter(|(_, settlement)| settlement.outcome == Outcome::Acknowledge);
            acknowledged
                .map(|(id, _)| (id.offset, id.since))
                .filter(|(offset, _)| state.is_closed(*offset))
                .collect()
        })?;
        if closed.is_empty() { Ok(()) } else { self.take_expired(closed).await }
    }

    #[crate::boxed]
    async fn take_expired(&self, deliveries: BTreeSet<(Offset, LogIndex)>) -> Result<(), Error> {
        let _delivering = self.lock_backlog().await?;
        let read = move |rows: &Rows| {
            let mut jobs = Vec::new();
            for (offset, since) in deliveries {
                jobs.extend(rows.job(offset)?.filter(|job| {
                    job.place != Place::Dead
                        && job.record(0).is_some_and(|record| record.expired == Some(since))
                }));
            }
            Ok(jobs)
        };
        self.take_jobs(self.read_rows(read).await?, Admission::Always).await
    }

    /// The result of a settlement that the partition has refused, given what an earlier request for its delivery has done.
    pub(super) fn review_refusal(
        &self,
        id: &DeliveryId,
        outcome: Outcome,
        error: Error,
    ) -> Result<(), Error> {
        let history = self.history.lock().ended((id.offset, id.since));
        let is_settled =
            matches!(&error, Error::Rules(refusal) if matches!(**refusal, Refusal::Settled { .. }));
        let is_repeated = || match history {
            Some(Ended::ByWorker(ended)) => ended == Outcome::Acknowledge,
            // A transaction may have acknowledged it after its lease expired.
            Some(Ended::ByCluster) => {
                self.read_state(|state| state.fate(id.offset) == Some(&Fate::Finished(id.since))) == Ok(true)
            }
            None => self.was_acknowledged(id),
        };
        if is_settled && outcome == Outcome::Acknowledge && is_repeated() {
            return Ok(());
        }
        Err(match history {
            Some(ended) => explain(id.offset, (outcome, ended), error),
            None => error,
        })
    }

    /// Whether the replicated state shows that this delivery has finished its job.
    fn was_acknowledged(&self, id: &DeliveryId) -> bool {
        // The fates below the log start are removed.
        id.offset >= self.shard.progress().log_start
            && self.read_state(|state| state.was_acknowledged(id.offset, id.since)) == Ok(true)
    }
}

/// Adds to a refusal whether an earlier request for the same outcome was applied.
fn explain(offset: Offset, (outcome, ended): (Outcome, Ended), error: Error) -> Error {
    let Error::Rules(refusal) = &error else { return error };
    if !matches!(**refusal, Refusal::Stale { .. } | Refusal::Settled { .. } | Refusal::Dead { .. }) {
        return error;
    }
    let (failure, applied) = match ended {
        Ended::ByWorker(ended) if ended == outcome => (error.describe(), true),
        Ended::ByWorker(Outcome::Acknowledge | Outcome::Reject) => (error.describe(), false),
        // The delivery had ended before the record was settled, by whichever worker.
        _ => (Refusal::Stale { offset }.describe(), false),
    };
    Error::remote(failure.with("applied", applied))
}
