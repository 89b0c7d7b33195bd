//! Batches the settlements of many workers into few log entries. They accumulate while proposals are in flight, and while
//! the thread has other requests to handle. A worker's acknowledgement and its next lease thus share an entry.

use crate::queue::types::error::Error;
use flotilla_machine::queue::{Settled, Settlement};
use std::collections::VecDeque;
use tokio::sync::oneshot;

/// The maximum number of settlements per log entry.
pub(in crate::queue) const BATCH_MAX: usize = 1_000;
/// The maximum number of proposals in flight per group and partition.
const IN_FLIGHT_MAX: usize = 4;
/// The maximum number of queued settlements per group and partition.
const WAITING_MAX: usize = 50_000;

pub(in crate::queue) type SettleResult = Result<Settled, Error>;

#[derive(Debug, Default)]
pub(in crate::queue) struct Outbox {
    waiting: VecDeque<(Settlement, oneshot::Sender<SettleResult>)>,
    in_flight: usize,
    /// Whether a task is about to propose the waiting settlements.
    is_gathering: bool,
}

impl Outbox {
    pub fn push(&mut self, settlements: Vec<Settlement>) -> Vec<oneshot::Receiver<SettleResult>> {
        let is_full = self.waiting.len() + settlements.len() > WAITING_MAX;
        let push = |settlement| {
            let (response, receiver) = oneshot::channel();
            if is_full {
                let what = "pending settlements for the partition";
                _ = response.send(Err(Error::Full { what, limit: WAITING_MAX }));
            } else {
                self.waiting.push_back((settlement, response));
            }
            receiver
        };
        settlements.into_iter().map(push).collect()
    }

    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Returns whether the caller has to propose the waiting settlements.
    pub fn start_gathering(&mut self) -> bool {
        let starts = !self.is_gathering && self.in_flight < IN_FLIGHT_MAX && !self.waiting.is_empty();
        self.is_gathering |= starts;
        starts
    }

    pub fn take_batch(&mut self) -> (Vec<Settlement>, Vec<oneshot::Sender<SettleResult>>) {
        (self.is_gathering, self.in_flight) = (false, self.in_flight + 1);
        self.waiting.drain(..self.waiting.len().min(BATCH_MAX)).unzip()
    }

    /// Returns whether the caller has to propose another batch.
    pub fn finish_batch(&mut self) -> bool {
        self.in_flight -= 1;
        self.start_gathering()
    }

    /// Fails all waiting settlements.
    pub fn abandon(&mut self) {
        self.is_gathering = false;
        self.waiting.drain(..).for_each(|(_, response)| _ = response.send(Err(Error::Moved)));
    }
}
