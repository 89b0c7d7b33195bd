//! Batches the settlements of many workers into few log entries. They accumulate while proposals are in flight, and while
//! the thread has other requests to handle. A worker's acknowledgement and its next lease thus share an entry.

use super::QueuePartition;
use crate::forward::RequestError;
use crate::queue::types::error::Error;
use flotilla_machine::queue::{Settled, Settlement};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::oneshot;

/// The maximum number of settlements per log entry.
pub(in crate::queue) const BATCH_MAX: usize = 1_000;
/// The maximum number of proposals in flight per group and partition.
const IN_FLIGHT_MAX: usize = 4;
/// The maximum number of queued settlements per group and partition.
const WAITING_MAX: usize = 50_000;

/// A proposal waits for further settlements for at most this many turns of the scheduler.
const YIELDS_MAX: usize = 4;

pub(in crate::queue) type SettleResult = Result<Settled, Error>;

#[derive(Debug, Default)]
pub(in crate::queue) struct Outbox {
    waiting: VecDeque<(Settlement, oneshot::Sender<SettleResult>)>,
    in_flight: usize,
    /// Whether a task is about to propose the waiting settlements.
    is_gathering: bool,
}

impl Outbox {
    /// Returns whether the caller has to propose the waiting settlements.
    fn start_gathering(&mut self) -> bool {
        let starts = !self.is_gathering && self.in_flight < IN_FLIGHT_MAX && !self.waiting.is_empty();
        self.is_gathering |= starts;
        starts
    }
}

impl QueuePartition {
    /// Replicates settlements, batched with those of other callers. Returns one result per settlement, in order.
    pub(in crate::queue) async fn settle(
        self: &Arc<Self>,
        settlements: Vec<Settlement>,
    ) -> Vec<SettleResult> {
        let mut results = Vec::with_capacity(settlements.len());
        for response in self.enqueue(settlements) {
            results.push(received(response.await));
        }
        results
    }

    /// Like `settle`, but fails if any settlement could not be replicated. A refusal is not a failure: it means that
    /// the record's outcome was decided earlier.
    pub(in crate::queue) async fn settle_all(
        self: &Arc<Self>,
        settlements: Vec<Settlement>,
    ) -> Result<(), Error> {
        if settlements.is_empty() {
            return Ok(());
        }
        for response in self.settle(settlements).await {
            if let Err(error) = response
                && !matches!(error, Error::Rules(_))
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// The log has the settlements in the order of these calls.
    pub(in crate::queue) fn enqueue(
        self: &Arc<Self>,
        settlements: Vec<Settlement>,
    ) -> Vec<oneshot::Receiver<SettleResult>> {
        let mut responses = Vec::with_capacity(settlements.len());
        let mut outbox = self.outbox.lock();
        let is_full = outbox.waiting.len() + settlements.len() > WAITING_MAX;
        for settlement in settlements {
            let (response, receiver) = oneshot::channel();
            if is_full {
                _ = response.send(Err(Error::Full {
                    what: "pending settlements for the partition",
                    limit: WAITING_MAX,
                }));
            } else {
                outbox.waiting.push_back((settlement, response));
            }
            responses.push(receiver);
        }
        let starts_flush = outbox.start_gathering();
        drop(outbox);
        if starts_flush {
            let queue = Arc::clone(self);
            self.env.core.background.spawn(async move { queue.flush().await });
        }
        responses
    }

    /// Proposes one batch after another until the outbox is empty.
    async fn flush(&self) {
        loop {
            self.gather().await;
            let (decided, responses) = {
                let mut outbox = self.outbox.lock();
                outbox.is_gathering = false;
                if self.is_over.load(Ordering::Acquire) {
                    // The group may have been deleted and recreated, and these settlements must not affect the new one.
                    outbox.waiting.drain(..).for_each(|(_, response)| _ = response.send(Err(Error::Moved)));
                    return;
                }
                outbox.in_flight += 1;
                let count = outbox.waiting.len().min(BATCH_MAX);
                let (settlements, responses): (Vec<_>, Vec<_>) = outbox.waiting.drain(..count).unzip();
                // Propose under the lock, so that two settlements of one record are applied in arrival order.
                (self.propose(settlements), responses)
            };
            match decided.await {
                Ok(settled) => {
                    for (response, settled) in responses.into_iter().zip(settled) {
                        let _ = response.send(settled.map_err(Error::from));
                    }
                }
                Err(error) => {
                    responses.into_iter().for_each(|response| _ = response.send(Err(error.clone())));
                }
            }
            let mut outbox = self.outbox.lock();
            outbox.in_flight -= 1;
            if !outbox.start_gathering() {
                return;
            }
        }
    }

    /// Lets the ready tasks run for as long as they add settlements. A round costs much more than any of them.
    async fn gather(&self) {
        let mut before = 0;
        for _ in 0..YIELDS_MAX {
            let waiting = self.outbox.lock().waiting.len();
            if waiting >= BATCH_MAX || std::mem::replace(&mut before, waiting) == waiting {
                return;
            }
            tokio::task::yield_now().await;
        }
    }
}

pub(in crate::queue) fn received(response: Result<SettleResult, oneshot::error::RecvError>) -> SettleResult {
    response.unwrap_or_else(|_| Err(Error::outcome_unknown("the node is stopping")))
}
