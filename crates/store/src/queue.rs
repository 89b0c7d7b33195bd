//! The queue of the log writer. It is bounded, and deferrable writes linger in it briefly.

use crate::commit_size::Limit;
use crate::error::WriteError;
use crate::metrics::Metrics;
use crate::schedule::{Commit, Job, Schedule};
use crate::write::{Done, Write};
use flotilla_types::{Clock, Monotonic};
use parking_lot::{Condvar, Mutex};
use std::sync::Arc;
use std::time::Duration;

/// How long applied changes wait to share a commit with log entries before they are committed separately.
pub(crate) const APPLY_WAIT_MAX: Duration = Duration::from_millis(20);
/// Most waiting writes. Beyond that, writes are refused, except those of applied commands.
const WRITES_MAX: usize = 1 << 17;
/// Writes are refused when this many times the reservable bytes are waiting.
const BYTES_SLACK: usize = 4;
/// Larger writes do not count for that limit, which a single one could reach. Their senders bound their number.
const LARGE_WRITE_BYTES: usize = 9 << 20;

pub(crate) struct Queue {
    state: Mutex<State>,
    changed: Condvar,
    bytes_max: usize,
    apply_wait_max: Duration,
    clock: Arc<dyn Clock>,
    metrics: Metrics,
}

#[derive(Default)]
struct State {
    schedule: Schedule,
    /// When the oldest write was submitted, if it is deferrable.
    since: Monotonic,
    /// The writer wakes by itself within `apply_wait_max`: a deferrable write need not wake it.
    looks_again: bool,
    /// Why no more writes are accepted.
    stopped: Option<WriteError>,
}

impl Queue {
    pub fn new(
        queue_max_bytes: usize,
        apply_wait_max: Duration,
        clock: Arc<dyn Clock>,
        metrics: Metrics,
    ) -> Self {
        Self {
            state: Mutex::default(),
            changed: Condvar::new(),
            bytes_max: queue_max_bytes.saturating_mul(BYTES_SLACK),
            apply_wait_max,
            clock,
            metrics,
        }
    }

    /// Queues a write, or calls `done` at once with the reason why not.
    pub fn push(&self, write: Write, done: Done) {
        let deferrable = write.is_deferrable();
        let mut state = self.state.lock();
        // Writes of applied commands are never refused for want of room. They have reserved it, and if one
        // were missing, the next would leave a state that no other replica has.
        let (jobs, queued_bytes) = (state.schedule.jobs(), state.schedule.bytes());
        let counted = || {
            jobs.iter()
                .map(|job| job.write.weight())
                .filter(|bytes| *bytes <= LARGE_WRITE_BYTES)
                .sum::<usize>()
        };
        let full = !deferrable
            && (jobs.len() >= WRITES_MAX || (queued_bytes >= self.bytes_max && counted() >= self.bytes_max));
        let refused = state
            .stopped
            .clone()
            .or_else(|| full.then_some(WriteError::QueueFull { queued: jobs.len(), queued_bytes }));
        let was_empty = jobs.is_empty();
        if let Some(error) = refused {
            drop(state);
            done(Err(error));
            return;
        }
        let wake = !deferrable || (was_empty && !state.looks_again);
        let queued = self.clock.monotonic();
        if was_empty {
            state.since = queued;
        }
        state.schedule.push(Job { write, done, queued });
        self.show(&state);
        drop(state);
        if wake {
            self.changed.notify_one();
        }
    }

    /// Waits for the next commit. `None` once there will be no more.
    pub fn take(&self, limit: Limit) -> Option<Commit> {
        let mut state = self.state.lock();
        loop {
            if state.schedule.jobs().is_empty() {
                if state.stopped.is_some() {
                    return None;
                }
                if state.looks_again {
                    // Entries that were just written are applied soon, and the next commit includes that.
                    state.looks_again = !self.changed.wait_for(&mut state, self.apply_wait_max).timed_out();
                } else {
                    self.changed.wait(&mut state);
                }
                continue;
            }
            let waited = self.clock.monotonic().since(state.since);
            let ready = state.schedule.has_urgent()
                || state.schedule.bytes() >= limit.bytes
                || state.stopped.is_some();
            if ready || waited >= self.apply_wait_max {
                break;
            }
            self.changed.wait_for(&mut state, self.apply_wait_max.saturating_sub(waited));
        }
        let commit = state.schedule.take(limit);
        state.since = self.clock.monotonic();
        state.looks_again = true;
        self.show(&state);
        Some(commit)
    }

    /// Accepts no more writes. Waiting ones are still written.
    pub fn close(&self) {
        self.state.lock().stopped.get_or_insert(WriteError::Closed);
        self.changed.notify_all();
    }

    /// Accepts no more writes and returns the waiting ones, which will not be written. True if this was the
    /// first failure.
    pub fn fail(&self, why: &str) -> (bool, Vec<Job>) {
        let mut state = self.state.lock();
        let first = !matches!(state.stopped, Some(WriteError::Failed(_)));
        if first {
            state.stopped = Some(WriteError::Failed(why.into()));
        }
        let jobs = state.schedule.take_all();
        self.show(&state);
        self.changed.notify_all();
        (first, jobs)
    }

    /// Why no more writes are accepted.
    pub fn stopped(&self) -> Option<WriteError> {
        self.state.lock().stopped.clone()
    }

    fn show(&self, state: &State) {
        self.metrics.queue_writes.set(state.schedule.jobs().len() as i64);
        self.metrics.queue_bytes.set(state.schedule.bytes() as i64);
    }
}

impl std::fmt::Debug for Queue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let state = self.state.lock();
        f.debug_struct("Queue")
            .field("writes", &state.schedule.jobs().len())
            .field("bytes", &state.schedule.bytes())
            .field("stopped", &state.stopped)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use flotilla_types::time::SystemClock;
    use flotilla_types::{LogId, LogIndex, ShardId, Term, WriteSet};

    fn deferrable(index: u64) -> Write {
        Write::Apply {
            shard: ShardId(1024),
            changes: WriteSet::default(),
            applied: LogId { term: Term(1), index: LogIndex(index) },
            membership: Bytes::new(),
            checkpoint: None,
        }
    }

    #[test]
    fn patient_writes_are_taken_whether_the_writer_sleeps_or_looks_by_itself() {
        let clock = Arc::new(SystemClock::new());
        let queue = Queue::new(1 << 20, Duration::from_millis(5), clock, Metrics::default());
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                let taken = std::iter::from_fn(|| queue.take(Limit { bytes: 1 << 20, is_slow: false }));
                taken.map(|commit| commit.jobs.len()).sum::<usize>()
            });
            for number in 0..20 {
                // Every other write comes after the writer has looked in vain and sleeps.
                while number % 2 == 0 && queue.state.lock().looks_again {
                    std::thread::yield_now();
                }
                queue.push(deferrable(number), Box::new(|_| ()));
                while !queue.state.lock().schedule.jobs().is_empty() {
                    std::thread::yield_now();
                }
            }
            queue.close();
            assert_eq!(writer.join().unwrap(), 20);
        });
    }
}
