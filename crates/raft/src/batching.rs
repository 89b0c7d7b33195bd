//! Batches the proposals of a busy shard, so that they share one round of consensus and one log entry.
//!
//! A round costs each replica a frame, a store write and an apply, whether it has one batch or hundreds. So a shard with
//! several proposals in flight holds new ones at its gate, for a time that follows its [queueing delay](rounds), and then
//! submits them together. A busy node also [gathers](gathering) the proposals of all its shards.

mod gathering;
mod rounds;

pub(crate) use gathering::Gathering;
pub(crate) use rounds::Rounds;

use crate::proposal::{Gate, ROUND_BYTES, Waiting};
use crate::shard::Shard;
use flotilla_machine::ROUND_BATCHES_MAX;
use parking_lot::MutexGuard;
use std::time::Duration;

impl Shard {
    /// Adds a proposal to the next round of an open gate. A command without a batch starts that round at once.
    pub(crate) fn submit_in_round(&self, mut gate: MutexGuard<'_, Gate>, waiting: Waiting) {
        let bytes = waiting.data.payload.len();
        gate.queue(waiting);
        let is_full = gate.waiting_bytes() >= ROUND_BYTES
            || gate.waiting() >= ROUND_BATCHES_MAX.min(self.links.config.proposals_max);
        if is_full || bytes == 0 {
            self.submit_waiting(&mut gate);
        } else if gate.is_gathering || self.links.gathering.is_busy() {
            let is_first = !std::mem::replace(&mut gate.is_gathering, true);
            drop(gate);
            self.links.gathering.add(self, is_first, bytes);
        } else {
            self.submit_or_hold(&mut gate);
        }
    }

    fn end_gathering(&self) {
        let mut gate = self.gate.lock();
        gate.is_gathering = false;
        self.submit_or_hold(&mut gate);
    }

    /// Called with the number of each command that consensus has applied or rejected.
    pub(crate) fn complete(&self, number: u64, is_applied: bool) {
        let mut gate = self.gate.lock();
        gate.rounds.complete(number, is_applied.then(|| self.links.now()));
        if !gate.is_gathering {
            self.submit_or_hold(&mut gate);
        }
    }

    fn submit_or_hold(&self, gate: &mut Gate) {
        if let Some(hold) = self.submit_if_due(gate)
            && !std::mem::replace(&mut gate.has_hold_timer, true)
        {
            self.start_hold_timer(hold);
        }
    }

    /// Returns the remaining time if proposals are held.
    fn submit_if_due(&self, gate: &mut Gate) -> Option<Duration> {
        if gate.waiting() == 0 {
            return None;
        }
        let hold = gate.rounds.hold(self.links.now(), self.links.config.round_interval);
        if hold.is_none() {
            self.submit_waiting(gate);
        }
        hold
    }

    /// Ends a hold that no completion ends earlier. One timer serves consecutive rounds.
    fn start_hold_timer(&self, mut hold: Duration) {
        let me = self.me.clone();
        self.runtime.spawn(async move {
            loop {
                tokio::time::sleep(hold).await;
                let Some(shard) = me.upgrade() else { return };
                let mut gate = shard.gate.lock();
                let remaining = if gate.is_gathering { None } else { shard.submit_if_due(&mut gate) };
                let Some(remaining) = remaining else {
                    gate.has_hold_timer = false;
                    return;
                };
                hold = remaining;
            }
        });
    }
}
