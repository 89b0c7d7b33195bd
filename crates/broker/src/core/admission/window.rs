//! Limits the proposed batches to the bytes that their replicas can commit in a short time.
//!
//! Votes, leases, settlements and transaction markers share the queues of the disks and links with the batches, and cannot
//! overtake them. Batches therefore wait here, before they are proposed.
//!
//! The partitions with the same voters share a window, because they share their disks, links and CPUs. The window grows while
//! it limits the batches and they commit within the target time, and shrinks while they take longer. It needs no estimate of
//! a bandwidth, so it covers whichever resource is the slowest.

use crate::telemetry::metrics::Metrics;
use flotilla_types::{Monotonic, NodeId, TopicId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The target is this much longer than a commit takes without a backlog.
const QUEUE_TIME: Duration = Duration::from_millis(50);
/// An unused window returns to its initial size, so that a disk which has become slow is not flooded.
const INITIAL_BYTES: usize = 1 << 20;
const MIN_BYTES: usize = 128 << 10;
/// Added in each round, so that leaders which share a disk converge on equal windows.
const STEP_BYTES: usize = 32 << 10;
/// The bytes beyond the window for topics that have no waiting batch.
const SPARE_BYTES: usize = 128 << 10;
/// The shortest time between two adjustments.
const ROUND_MIN: Duration = Duration::from_millis(20);
/// If no batch completes for this long, or for four commit times, the proposed ones no longer count. Their partitions may
/// have lost their majority. The disk may also be very slow, so the window starts again from its minimum.
const STALL_MIN: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Window {
    voters: BTreeSet<NodeId>,
    state: Mutex<State>,
    metrics: Metrics,
}

#[derive(Debug, Default)]
struct State {
    limit: usize,
    /// The bytes in the window, which one batch may exceed.
    used: usize,
    spare_used: usize,
    /// Only the tickets of this generation count.
    generation: u64,
    /// The number of tickets that were returned.
    returned: u64,
    /// The mean commit time of the last round, or its target if that is longer.
    commit_time: Duration,
    round: Round,
    waiters: BTreeMap<u64, Waiter>,
    next_waiter: u64,
    /// The number of waiters of each topic that has any.
    waiting_topics: BTreeMap<TopicId, usize>,
}

/// The commits since the last adjustment.
#[derive(Debug, Default)]
struct Round {
    start: Monotonic,
    total_time: Duration,
    commits: u32,
    peak: usize,
    was_limited: bool,
}

#[derive(Debug)]
struct Waiter {
    topic: TopicId,
    bytes: usize,
    granted: oneshot::Sender<Share>,
}

#[derive(Clone, Copy, Debug)]
struct Share {
    bytes: usize,
    is_spare: bool,
    generation: u64,
}

/// A batch's place in a window, until it is dropped.
#[derive(Debug)]
pub(crate) struct Ticket {
    window: Arc<Window>,
    share: Share,
}

/// A place in the queue. Dropping it cancels the request, or returns what was granted.
struct Queued<'a> {
    window: &'a Window,
    number: u64,
    granted: oneshot::Receiver<Share>,
}

impl Window {
    pub fn new(voters: BTreeSet<NodeId>, metrics: Metrics) -> Arc<Self> {
        Arc::new(Self {
            voters,
            state: Mutex::new(State { limit: INITIAL_BYTES, ..State::default() }),
            metrics,
        })
    }

    /// The time without a commit after which a partition counts as stalled.
    pub fn stall_time(&self) -> Duration {
        self.state.lock().stall_time()
    }

    pub fn try_enter(self: &Arc<Self>, topic: TopicId, bytes: usize) -> Option<Ticket> {
        let share = self.state.lock().try_take(topic, bytes)?;
        Some(Ticket { window: Arc::clone(self), share })
    }

    /// Waits in arrival order, without a time limit.
    pub async fn enter(self: &Arc<Self>, topic: TopicId, bytes: usize) -> Ticket {
        let (sender, granted) = oneshot::channel();
        let number = self.state.lock().enqueue(Waiter { topic, bytes, granted: sender });
        self.metrics.produce_waiting_batches.inc();
        let mut queued = Queued { window: self, number, granted };
        loop {
            let (progress, stall_time) = {
                let state = self.state.lock();
                ((state.generation, state.returned), state.stall_time())
            };
            if let Ok(share) = tokio::time::timeout(stall_time, &mut queued.granted).await {
                return Ticket {
                    window: Arc::clone(self),
                    share: share.expect("only its waiter cancels a request"),
                };
            }
            let mut state = self.state.lock();
            if (state.generation, state.returned) == progress {
                (state.generation, state.used, state.spare_used) = (state.generation + 1, 0, 0);
                state.limit = MIN_BYTES;
                state.grant();
            }
        }
    }
}

impl Ticket {
    /// Records the batch's commit. `base_time` returns how long a commit on the voters takes without a backlog.
    pub fn record_commit(
        &self,
        (proposed, committed): (Monotonic, Monotonic),
        base_time: impl FnOnce(&BTreeSet<NodeId>) -> Option<Duration>,
    ) {
        let mut state = self.window.state.lock();
        state.round.total_time += committed.since(proposed);
        state.round.commits += 1;
        // A round ends with a batch that has seen the effect of the last adjustment.
        if proposed >= state.round.start && committed.since(state.round.start) >= ROUND_MIN {
            let next = Round { start: committed, was_limited: !state.waiters.is_empty(), ..Round::default() };
            let round = std::mem::replace(&mut state.round, next);
            drop(state);
            if let Some(base) = base_time(&self.window.voters) {
                self.window.state.lock().adjust(&round, base + QUEUE_TIME);
            }
        }
    }
}

impl State {
    fn stall_time(&self) -> Duration {
        STALL_MIN.max(4 * self.commit_time)
    }

    fn try_take(&mut self, topic: TopicId, bytes: usize) -> Option<Share> {
        if self.waiters.is_empty() && self.used < self.limit {
            return Some(self.take(bytes));
        }
        self.round.was_limited = true;
        let is_spare = self.spare_used + bytes <= SPARE_BYTES && !self.waiting_topics.contains_key(&topic);
        is_spare.then(|| {
            self.spare_used += bytes;
            Share { bytes, is_spare, generation: self.generation }
        })
    }

    fn take(&mut self, bytes: usize) -> Share {
        self.used += bytes;
        self.round.peak = self.round.peak.max(self.used);
        Share { bytes, is_spare: false, generation: self.generation }
    }

    fn enqueue(&mut self, waiter: Waiter) -> u64 {
        self.next_waiter += 1;
        *self.waiting_topics.entry(waiter.topic).or_default() += 1;
        self.waiters.insert(self.next_waiter, waiter);
        self.grant();
        self.next_waiter
    }

    fn dequeue(&mut self, number: u64) -> Option<Waiter> {
        let waiter = self.waiters.remove(&number)?;
        match self.waiting_topics.get_mut(&waiter.topic) {
            Some(count @ 2..) => *count -= 1,
            _ => _ = self.waiting_topics.remove(&waiter.topic),
        }
        Some(waiter)
    }

    fn grant(&mut self) {
        while self.used < self.limit
            && let Some(first) = self.waiters.keys().next().copied()
            && let Some(waiter) = self.dequeue(first)
        {
            // A waiter leaves the queue before it drops its receiver.
            _ = waiter.granted.send(self.take(waiter.bytes));
        }
    }

    fn give_back(&mut self, share: Share) {
        if share.generation == self.generation {
            *(if share.is_spare { &mut self.spare_used } else { &mut self.used }) -= share.bytes;
            self.returned += u64::from(!share.is_spare);
            self.grant();
        }
    }

    fn adjust(&mut self, round: &Round, target: Duration) {
        let mean = round.total_time / round.commits;
        self.commit_time = mean.max(target);
        // Some of the commits precede the last adjustment, so a full correction would oscillate.
        let factor = target.div_duration_f64(mean.max(target / 4)).sqrt();
        let scaled = |bytes: usize| ((bytes as f64 * factor) as usize + STEP_BYTES).max(MIN_BYTES);
        self.limit = if round.was_limited {
            scaled(self.limit)
        } else if factor < 1.0 {
            scaled(self.limit).min(self.limit)
        } else {
            (self.limit / 8 * 7)
                .max(2 * round.peak)
                .min(self.limit)
                .max(INITIAL_BYTES.min(scaled(self.limit)))
        };
        self.grant();
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.window.state.lock().give_back(self.share);
    }
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.window.metrics.produce_waiting_batches.dec();
        let mut state = self.window.state.lock();
        if state.dequeue(self.number).is_none()
            && let Ok(share) = self.granted.try_recv()
        {
            state.give_back(share);
        }
    }
}

#[cfg(test)]
mod tests;
