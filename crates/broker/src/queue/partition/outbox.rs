//! Proposes the settlements that wait in a group's [outbox](crate::queue::state::outbox).

use super::QueuePartition;
use crate::forward::RequestError;
use crate::queue::state::State;
use crate::queue::state::outbox::{BATCH_MAX, SettleResult};
use crate::queue::table::Holder;
use crate::queue::types::error::Error;
use crate::queue::types::request::ReleaseUnsent;
use crate::queue::types::run::Name;
use flotilla_machine::queue::Settlement;
use flotilla_types::TimestampMs;
use std::sync::Arc;
use tokio::sync::oneshot;

/// A proposal waits for further settlements for at most this many turns of the scheduler.
const YIELDS_MAX: usize = 4;

pub(in crate::queue) type Responses = Vec<oneshot::Receiver<SettleResult>>;

impl QueuePartition {
    /// Replicates settlements, batched with those of other callers. Returns one result per settlement, in order.
    pub(in crate::queue) async fn settle(
        self: &Arc<Self>,
        settlements: Vec<Settlement>,
    ) -> Vec<SettleResult> {
        let responses = self.enqueue(&mut self.lock(), settlements);
        results_of(responses).await
    }

    /// Like `settle`, but fails if any settlement could not be replicated.
    pub(in crate::queue) async fn settle_all(
        self: &Arc<Self>,
        settlements: Vec<Settlement>,
    ) -> Result<(), Error> {
        unless_failed(self.settle(settlements).await)
    }

    /// The log has the settlements in the order of these calls.
    pub(in crate::queue) fn enqueue(
        self: &Arc<Self>,
        state: &mut State,
        settlements: Vec<Settlement>,
    ) -> Responses {
        let responses = state.outbox.push(settlements);
        if state.outbox.start_gathering() {
            let queue = Arc::clone(self);
            self.core.background.spawn(async move { queue.flush().await });
        }
        responses
    }

    /// Proposes one batch after another until the outbox is empty.
    async fn flush(&self) {
        loop {
            self.gather().await;
            let (decided, responses) = {
                let mut state = self.lock();
                if self.is_over() {
                    // The group may have been deleted and recreated, and these settlements must not affect the new one.
                    return state.outbox.abandon();
                }
                let (settlements, responses) = state.outbox.take_batch();
                // Propose under the lock, so that two settlements of one record are applied in arrival order.
                (self.propose(settlements), responses)
            };
            match decided.await {
                Ok(settled) => {
                    for (response, settled) in responses.into_iter().zip(settled) {
                        _ = response.send(settled.map_err(Error::from));
                    }
                }
                Err(error) => {
                    responses.into_iter().for_each(|response| _ = response.send(Err(error.clone())));
                }
            }
            if !self.lock().outbox.finish_batch() {
                return;
            }
        }
    }

    /// Lets the ready tasks run for as long as they add settlements. A round costs much more than any of them.
    async fn gather(&self) {
        let mut before = 0;
        for _ in 0..YIELDS_MAX {
            let waiting = self.lock().outbox.waiting();
            if waiting >= BATCH_MAX || std::mem::replace(&mut before, waiting) == waiting {
                return;
            }
            tokio::task::yield_now().await;
        }
    }

    /// Has the maintenance task release leases that never reached their worker, also at a later leader.
    pub(in crate::queue) fn release_unsent(
        &self,
        holder: Holder,
        delivered_at: TimestampMs,
        records: Vec<Name>,
    ) {
        let (group, only) = (self.group.clone(), Some((delivered_at, records)));
        self.unsent.lock().push(ReleaseUnsent { group, shard: self.id(), holder, only });
        self.maintenance.notify_one();
    }

    /// Queues a notification for each lease that its settlement has ended. Returns their number, and the first failure.
    pub(in crate::queue) async fn report_lost(
        &self,
        leases: Vec<(Holder, Name)>,
        responses: Responses,
    ) -> (u64, Result<(), Error>) {
        let (results, mut ended) = (results_of(responses).await, 0);
        for ((holder, (offset, since)), _) in
            leases.into_iter().zip(&results).filter(|(_, result)| result.is_ok())
        {
            self.table().lose(holder, offset, since);
            ended += 1;
        }
        self.notify_all();
        (ended, unless_failed(results))
    }
}

pub(in crate::queue) fn received(response: Result<SettleResult, oneshot::error::RecvError>) -> SettleResult {
    response.unwrap_or_else(|_| Err(Error::outcome_unknown("the node is stopping")))
}

pub(in crate::queue) async fn results_of(responses: Responses) -> Vec<SettleResult> {
    let mut results = Vec::with_capacity(responses.len());
    for response in responses {
        results.push(received(response.await));
    }
    results
}

/// A refusal is not a failure: it means that the record's outcome was decided earlier.
pub(in crate::queue) fn unless_failed(results: Vec<SettleResult>) -> Result<(), Error> {
    results
        .into_iter()
        .filter_map(Result::err)
        .find(|error| !matches!(error, Error::Rules(_)))
        .map_or(Ok(()), Err)
}
