//! Gathers the small batches of all shards while the thread that receives them is saturated.
//!
//! Requests then queue in front of that thread. If each were proposed on arrival, consensus would spend the CPU time that
//! the thread lacks on rounds of a few batches. Proposed together, the batches also share packets and fsyncs.

use crate::links::Links;
use crate::shard::Shard;
use flotilla_types::Monotonic;
use parking_lot::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Nothing is gathered on a node with fewer proposals in flight.
const BUSY_PROPOSALS: usize = 8;
/// A task that resumes this soon after it yields had no other tasks ahead of it.
const IDLE_YIELD: Duration = Duration::from_micros(100);
/// Gathering ends at any of these limits.
const PROPOSALS_MAX: usize = 1024;
const BYTES_MAX: usize = 1 << 20;
const TIME_MAX: Duration = Duration::from_millis(50);

/// The state of one node. The proposals themselves wait at the gates of their shards.
#[derive(Debug, Default)]
pub(crate) struct Gathering {
    in_flight: Arc<AtomicUsize>,
    /// Locked once per shard and round. The other fields are reset under this lock.
    shards: Mutex<Vec<Weak<Shard>>>,
    has_task: AtomicBool,
    proposals: AtomicUsize,
    bytes: AtomicUsize,
    /// When the time limit is reached, in microseconds of the monotonic clock. 0 if nothing is gathered.
    deadline_us: AtomicU64,
}

/// Counts proposals as in flight until it is dropped.
pub(crate) struct InFlight(Arc<AtomicUsize>, usize);

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Relaxed);
    }
}

impl Gathering {
    pub fn track(&self, proposals: usize) -> InFlight {
        self.in_flight.fetch_add(proposals, Relaxed);
        InFlight(Arc::clone(&self.in_flight), proposals)
    }

    pub(super) fn is_busy(&self) -> bool {
        self.in_flight.load(Relaxed) >= BUSY_PROPOSALS || self.has_task.load(Relaxed)
    }

    /// Records a proposal that waits at the gate of `shard`, which must not be locked. `is_first` is true if that gate
    /// had no gathered proposals.
    pub(super) fn add(&self, shard: &Shard, is_first: bool, bytes: usize) {
        let now = shard.links.now();
        if is_first {
            let mut shards = self.shards.lock();
            if shards.is_empty() {
                self.deadline_us.store(micros(now.plus(TIME_MAX)), Relaxed);
            }
            shards.push(shard.me.clone());
            if !self.has_task.swap(true, Relaxed) {
                drop(shards);
                // On the caller's runtime, whose load it measures.
                shard.tasks().spawn(Task(Arc::clone(&shard.links)).run());
            }
        }
        let proposals = self.proposals.fetch_add(1, Relaxed) + 1;
        let bytes = self.bytes.fetch_add(bytes, Relaxed) + bytes;
        // The task checks the time too, but may be far back in the run queue.
        if proposals >= PROPOSALS_MAX || bytes >= BYTES_MAX || self.is_overdue(now) {
            self.release(false);
        }
    }

    fn is_overdue(&self, now: Monotonic) -> bool {
        (1..=micros(now)).contains(&self.deadline_us.load(Relaxed))
    }

    fn release(&self, ends_task: bool) {
        let mut shards = self.shards.lock();
        self.has_task.fetch_and(!ends_task, Relaxed);
        self.proposals.store(0, Relaxed);
        self.bytes.store(0, Relaxed);
        self.deadline_us.store(0, Relaxed);
        let released = std::mem::take(&mut *shards);
        drop(shards);
        released.iter().filter_map(Weak::upgrade).for_each(|shard| shard.end_gathering());
    }
}

fn micros(time: Monotonic) -> u64 {
    time.0.as_micros() as u64
}

/// Releases the gathered proposals when it is dropped, which includes the shutdown of its runtime.
struct Task(Arc<Links>);

impl Task {
    async fn run(self) {
        let (links, gathering) = (&self.0, &self.0.gathering);
        if !links.config.gathering_min.is_zero() {
            tokio::time::sleep(links.config.gathering_min).await;
        }
        loop {
            let yielded = links.now();
            tokio::task::yield_now().await;
            let now = links.now();
            if now.since(yielded) < IDLE_YIELD || gathering.is_overdue(now) {
                return;
            }
            if gathering.deadline_us.load(Relaxed) == 0 && gathering.in_flight.load(Relaxed) < BUSY_PROPOSALS
            {
                return;
            }
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.gathering.release(true);
    }
}
