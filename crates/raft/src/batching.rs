//! Batches the proposals of a busy shard, so that they share one round of consensus.
//!
//! A round costs each replica a frame, a store write and an apply, whether it has one entry or hundreds. So a shard with
//! several proposals in flight holds new ones at its gate until those are applied, and then submits them together. Each
//! proposal remains a log entry of its own. A busy node also [gathers](gathering) the proposals of all its shards.

mod gathering;

pub(crate) use gathering::Gathering;

use crate::proposal::{Gate, Waiting};
use crate::shard::Shard;
use parking_lot::MutexGuard;
use std::time::Duration;

/// With fewer proposals in flight, nothing is held.
const BUSY_PROPOSALS: u64 = 4;
/// A round with this many bytes or proposals is submitted at once, because a larger one would save little.
const ROUND_BYTES: usize = 128 << 10;
const ROUND_PROPOSALS: usize = 256;
/// How often a shard checks that its rounds advance. A proposal is held for at most twice this time.
const HOLD_CHECK_INTERVAL: Duration = Duration::from_millis(50);

impl Shard {
    /// Adds a proposal to the next round of an open gate. A command without a batch starts that round at once.
    pub(crate) fn submit_in_round(&self, mut gate: MutexGuard<'_, Gate>, waiting: Waiting) {
        let bytes = waiting.data.payload.len();
        gate.queue(waiting);
        let is_full = gate.waiting_bytes() >= ROUND_BYTES
            || gate.waiting() >= ROUND_PROPOSALS.min(self.links.config.proposals_max);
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

    fn submit_or_hold(&self, gate: &mut Gate) {
        if gate.in_flight() < BUSY_PROPOSALS {
            self.submit_waiting(gate);
        } else if gate.waiting() > 0 && !std::mem::replace(&mut gate.has_hold_timer, true) {
            self.start_hold_timer(gate.given());
        }
    }

    /// Called with the number of each proposal that consensus has applied or rejected.
    pub(crate) fn complete(&self, number: u64) {
        let mut gate = self.gate.lock();
        gate.complete(number);
        if !gate.is_gathering && gate.in_flight() < BUSY_PROPOSALS {
            self.submit_waiting(&mut gate);
        }
    }

    /// Limits the wait behind a round that is slow or never commits. One timer serves consecutive rounds.
    fn start_hold_timer(&self, mut given: u64) {
        let me = self.me.clone();
        self.runtime.spawn(async move {
            loop {
                tokio::time::sleep(HOLD_CHECK_INTERVAL).await;
                let Some(shard) = me.upgrade() else { return };
                let mut gate = shard.gate.lock();
                if gate.given() == given {
                    shard.submit_waiting(&mut gate);
                    gate.has_hold_timer = false;
                    return;
                }
                given = gate.given();
            }
        });
    }
}
