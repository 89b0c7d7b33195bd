//! Settlements of many workers in few entries: while the partition decides some, the next ones wait together.

use super::error::Error;
use super::partition::QueuePartition;
use crate::forward::RequestError;
use flotilla_machine::queue::{Settled, Settlement};
use futures::future::join_all;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::oneshot;

/// Settlements in one entry.
const TOGETHER_MAX: usize = 1_000;
/// Entries of one group and partition that are decided at once.
const FLIGHTS_MAX: usize = 4;
/// Settlements of one group and partition that may wait.
const WAITING_MAX: usize = 50_000;

type Answer = Result<Settled, Error>;

#[derive(Debug, Default)]
pub(super) struct Outbox {
    waiting: VecDeque<(Settlement, oneshot::Sender<Answer>)>,
    flights: usize,
}

impl QueuePartition {
    /// Has the partition decide, together with what others want decided. One answer per settlement, in order.
    pub(super) async fn settle(self: &Arc<Self>, settlements: Vec<Settlement>) -> Vec<Answer> {
        let count = settlements.len();
        let Some(answers) = self.enqueue(settlements) else {
            let full =
                || Err(Error::Full { what: "pending settlements for the partition", limit: WAITING_MAX });
            return (0..count).map(|_| full()).collect();
        };
        let stopping = |_| Err(Error::outcome_unknown("the node is stopping"));
        join_all(answers).await.into_iter().map(|answer| answer.unwrap_or_else(stopping)).collect()
    }

    /// Has the partition decide, and fails if it could not. Refusals are decisions, made before.
    pub(super) async fn settle_all(self: &Arc<Self>, settlements: Vec<Settlement>) -> Result<(), Error> {
        if settlements.is_empty() {
            return Ok(());
        }
        for answer in self.settle(settlements).await {
            if let Err(error) = answer
                && !matches!(error, Error::Rules(_))
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// `None` = too many wait.
    fn enqueue(self: &Arc<Self>, settlements: Vec<Settlement>) -> Option<Vec<oneshot::Receiver<Answer>>> {
        let mut answers = Vec::with_capacity(settlements.len());
        let mut outbox = self.outbox.lock();
        if outbox.waiting.len() + settlements.len() > WAITING_MAX {
            return None;
        }
        for settlement in settlements {
            let (answer, answered) = oneshot::channel();
            outbox.waiting.push_back((settlement, answer));
            answers.push(answered);
        }
        let flies = outbox.flights < FLIGHTS_MAX && !outbox.waiting.is_empty();
        outbox.flights += usize::from(flies);
        drop(outbox);
        if flies {
            let queue = Arc::clone(self);
            self.env.runtime.spawn(async move { queue.fly().await });
        }
        Some(answers)
    }

    /// Has one entry after the other decided until nothing waits.
    async fn fly(&self) {
        loop {
            let (decided, answers) = {
                let mut outbox = self.outbox.lock();
                if self.is_over.load(Ordering::Acquire) {
                    // The group may have been deleted and made again: these are not for the new one.
                    outbox.waiting.drain(..).for_each(|(_, answer)| _ = answer.send(Err(Error::Moved)));
                }
                if outbox.waiting.is_empty() {
                    outbox.flights -= 1;
                    return;
                }
                let count = outbox.waiting.len().min(TOGETHER_MAX);
                let (settlements, answers): (Vec<_>, Vec<_>) = outbox.waiting.drain(..count).unzip();
                // Proposed under the lock: two settlements of one record are decided in the order they came.
                (self.decide(settlements), answers)
            };
            match decided.await {
                Ok(settled) => {
                    for (answer, settled) in answers.into_iter().zip(settled) {
                        let _ = answer.send(settled.map_err(Error::from));
                    }
                }
                Err(error) => answers.into_iter().for_each(|answer| _ = answer.send(Err(error.clone()))),
            }
        }
    }
}
