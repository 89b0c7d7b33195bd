//! Batches the proposals of a busy shard, so that they share one round of consensus and one log entry.
//!
//! A round costs each replica a frame, a store write and an apply, whether it has one batch or hundreds. So a node whose
//! client thread is saturated [gathers](gathering) the proposals of all its shards. Nothing else delays a proposal: a timer
//! that follows the commit latency takes network jitter for load, and leaves the CPU idle.

mod gathering;

pub(crate) use gathering::Gathering;

use crate::proposal::{Gate, ROUND_BYTES, Waiting};
use crate::shard::Shard;
use flotilla_machine::ROUND_BATCHES_MAX;
use parking_lot::MutexGuard;

/// Holds a shard's proposals back until it is dropped. They then share a frame and a sync, unless they are large.
#[derive(Debug)]
#[must_use = "the round starts when it is dropped"]
pub struct SameRound<'a>(&'a Shard);

impl Drop for SameRound<'_> {
    /// Submits on the thread of consensus, which would otherwise start a round with the first command alone.
    fn drop(&mut self) {
        let shard = self.0.me.clone();
        self.0.runtime.spawn(async move {
            let Some(shard) = shard.upgrade() else { return };
            let mut gate = shard.gate.lock();
            gate.holds -= 1;
            shard.submit_waiting(&mut gate);
        });
    }
}

impl Shard {
    /// Starts a group of proposals that should commit together.
    pub fn same_round(&self) -> SameRound<'_> {
        self.gate.lock().holds += 1;
        SameRound(self)
    }

    /// Adds a proposal to the next round of an open gate. A command without a batch starts that round at once.
    pub(crate) fn submit_in_round(&self, mut gate: MutexGuard<'_, Gate>, waiting: Waiting) {
        let bytes = waiting.data.payload.len();
        gate.queue(waiting);
        let is_full = gate.waiting_bytes() >= ROUND_BYTES
            || gate.waiting() >= ROUND_BATCHES_MAX.min(self.links.config.proposals_max);
        let is_busy = || self.links.gathering.is_busy() || !self.links.config.gathering_min.is_zero();
        if !is_full && gate.holds > 0 {
            return;
        }
        if !is_full && bytes > 0 && (gate.is_gathering || is_busy()) {
            let is_first = !std::mem::replace(&mut gate.is_gathering, true);
            drop(gate);
            self.links.gathering.add(self, is_first, bytes);
        } else {
            self.submit_waiting(&mut gate);
        }
    }

    fn end_gathering(&self) {
        let mut gate = self.gate.lock();
        gate.is_gathering = false;
        self.submit_waiting(&mut gate);
    }
}
