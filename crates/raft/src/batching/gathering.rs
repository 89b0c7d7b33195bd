//! Gathers the small batches of all shards while the thread that receives them is saturated.
//!
//! Requests then queue in front of that thread. If each were proposed on arrival, consensus would spend the CPU time that
//! the thread lacks on rounds of a few entries. Proposed together, the batches also share packets and fsyncs.

use crate::links::Links;
use crate::shard::Shard;
use flotilla_types::Monotonic;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Nothing is gathered on a node with fewer proposals in flight.
const BUSY_PROPOSALS: usize = 8;
/// A task that resumes this soon after it yields had no other tasks ahead of it.
const IDLE_YIELD: Duration = Duration::from_micros(100);
/// Gathering ends at any of these limits.
const PROPOSALS_MAX: usize = 64;
const BYTES_MAX: usize = 256 << 10;
const TIME_MAX: Duration = Duration::from_millis(50);

/// The state of one node.
#[derive(Debug, Default)]
pub(crate) struct Gathering {
    in_flight: Arc<AtomicUsize>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    gathered: Gathered,
    has_task: bool,
}

/// The proposals themselves wait at the gates of their shards.
#[derive(Debug, Default)]
struct Gathered {
    shards: Vec<Weak<Shard>>,
    proposals: usize,
    bytes: usize,
    since: Option<Monotonic>,
}

/// Counts a proposal as in flight until it is dropped.
pub(crate) struct InFlight(Arc<AtomicUsize>);

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Gathering {
    pub fn track(&self) -> InFlight {
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        InFlight(Arc::clone(&self.in_flight))
    }

    pub(super) fn is_busy(&self) -> bool {
        self.in_flight.load(Ordering::Relaxed) >= BUSY_PROPOSALS || self.state.lock().has_task
    }

    /// Records a proposal that waits at the gate of `shard`, which must not be locked. `is_first` is true if that gate
    /// had no gathered proposals.
    pub(super) fn add(&self, shard: &Shard, is_first: bool, bytes: usize) {
        let now = shard.links.now();
        let mut state = self.state.lock();
        let gathered = &mut state.gathered;
        gathered.shards.extend(is_first.then(|| shard.me.clone()));
        gathered.proposals += 1;
        gathered.bytes += bytes;
        // The task checks the time too, but may be far back in the run queue.
        let waited = now.since(*gathered.since.get_or_insert(now));
        if gathered.proposals >= PROPOSALS_MAX || gathered.bytes >= BYTES_MAX || waited >= TIME_MAX {
            let gathered = std::mem::take(gathered);
            drop(state);
            gathered.release();
        } else if !std::mem::replace(&mut state.has_task, true) {
            drop(state);
            // On the caller's runtime, whose load it measures.
            shard.tasks().spawn(Task(Arc::clone(&shard.links)).run());
        }
    }
}

impl Gathered {
    fn release(self) {
        self.shards.iter().filter_map(Weak::upgrade).for_each(|shard| shard.end_gathering());
    }
}

/// Releases the gathered proposals when it is dropped, which includes the shutdown of its runtime.
struct Task(Arc<Links>);

impl Task {
    async fn run(self) {
        let links = &self.0;
        loop {
            let yielded = links.now();
            tokio::task::yield_now().await;
            let (now, since) = (links.now(), links.gathering.state.lock().gathered.since);
            if now.since(yielded) < IDLE_YIELD || since.is_some_and(|since| now.since(since) >= TIME_MAX) {
                return;
            }
            if since.is_none() && links.gathering.in_flight.load(Ordering::Relaxed) < BUSY_PROPOSALS {
                return;
            }
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        let state = std::mem::take(&mut *self.0.gathering.state.lock());
        state.gathered.release();
    }
}
