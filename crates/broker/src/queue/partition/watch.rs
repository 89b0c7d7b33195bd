//! Lets a worker wait for new or returned records, the end of a delay, or a leader change.
//!
//! A record goes to only one worker, so the workers of a partition wait in a queue and a change wakes only the first.
//! The next worker is woken once the first has reserved its records.

use super::ahead::WaitingStream;
use super::{QueuePartition, Version};
use crate::queue::types::request::Side;
use flotilla_machine::queue::Settings;
use flotilla_raft::Leadership;
use flotilla_types::Monotonic;
use futures::future::select_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedMutexGuard, watch};

/// The shortest wait for a deadline, even if it has already passed.
const WAIT_MIN: Duration = Duration::from_millis(1);

/// Requests skip an empty partition for this long after one has found it empty. Waiting streams check their state this often.
pub(in crate::queue) const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A worker is at the head of a partition's waiters while it holds this guard.
pub(in crate::queue) type First = OwnedMutexGuard<()>;

/// Wakes a worker at the first change after its creation. Create it before checking for records.
pub(in crate::queue) struct Watch(Vec<Changes>);

struct Changes {
    queue: Arc<QueuePartition>,
    seen: Version,
    side: Side,
    leadership: watch::Receiver<Leadership>,
    all: watch::Receiver<u64>,
}

impl Watch {
    pub fn new(queues: &[Arc<QueuePartition>], side: Side) -> Self {
        let changes = |queue: &Arc<QueuePartition>| Changes {
            queue: Arc::clone(queue),
            seen: queue.version(),
            side,
            leadership: queue.shard.watch_leadership(),
            all: queue.waiters.all.subscribe(),
        };
        Self(queues.iter().map(changes).collect())
    }

    /// Returns when a record may be available, on any change unrelated to records, or after `timeout`. The worker must
    /// hold the returned guard until it has requested records. Dropping the guard wakes the next worker.
    /// While a `stream` is first in line, new records may be leased to it ahead.
    pub async fn changed(self, timeout: Duration, stream: Option<WaitingStream>) -> Option<First> {
        let stream = stream.map(Arc::new);
        let any = self.0.into_iter().map(|mut changes| {
            let stream = stream.clone();
            Box::pin(async move {
                let queue = Arc::clone(&changes.queue);
                tokio::select! {
                    first = queue.wait_for_records(changes.seen, changes.side, stream) => Some(first),
                    () = changes.other() => None,
                }
            })
        });
        first_of(any, timeout).await.flatten()
    }

    /// Like `changed`, for a worker that cannot accept records now.
    pub async fn changed_otherwise(self, timeout: Duration) {
        let any = self.0.into_iter().map(|mut changes| Box::pin(async move { changes.other().await }));
        first_of(any, timeout).await;
    }
}

impl Changes {
    async fn other(&mut self) {
        tokio::select! {
            _ = self.leadership.changed() => {}
            _ = self.all.changed() => {}
        }
    }
}

/// Shows a partition's first waiting stream to its producers, until it is dropped.
struct Announced<'a>(&'a QueuePartition);

impl<'a> Announced<'a> {
    fn new(queue: &'a QueuePartition, stream: Arc<WaitingStream>) -> Self {
        *queue.waiters.stream.lock() = Some(stream);
        Self(queue)
    }
}

impl Drop for Announced<'_> {
    fn drop(&mut self) {
        *self.0.waiters.stream.lock() = None;
    }
}

async fn first_of<F: Future + Unpin>(
    any: impl ExactSizeIterator<Item = F>,
    timeout: Duration,
) -> Option<F::Output> {
    if any.len() == 0 {
        tokio::time::sleep(timeout).await;
        return None;
    }
    tokio::time::timeout(timeout, select_all(any)).await.ok().map(|(output, ..)| output)
}

impl QueuePartition {
    /// Whether a request within the last `period` has left no record, and nothing would wake a waiting worker since.
    pub(in crate::queue) fn is_idle(&self, period: Duration) -> bool {
        let version = Some(self.version());
        if *self.waiters.empty.lock() != version {
            return false;
        }
        let now = self.env.clock.monotonic();
        let counts_requests = |settings: &Settings| settings.canary.is_some() || settings.max_rate.is_some();
        let is_recent = self.polled_at.lock().is_some_and(|at| now.since(at) < period);
        is_recent
            && !counts_requests(self.table.lock().settings())
            && self.next_due(now).is_none_or(|due| due.since(now) > WAIT_MIN)
    }

    /// Returns when this worker is first in line and a record may have become available since `seen`.
    async fn wait_for_records(&self, seen: Version, side: Side, stream: Option<Arc<WaitingStream>>) -> First {
        let first = Arc::clone(&self.waiters.first[side as usize]).lock_owned().await;
        let _announced = stream.filter(|_| side == Side::Stable).map(|stream| Announced::new(self, stream));
        let (mut progress, mut ready) = (self.shard.watch_progress(), self.waiters.ready.subscribe());
        loop {
            let version = self.version();
            if version != seen && *self.waiters.empty.lock() != Some(version) {
                return first;
            }
            let now = self.env.clock.monotonic();
            let retry_at = self.permits(side).take_wakeup(now);
            let due = retry_at.or_else(|| self.next_due(now)).map_or(Duration::MAX, |due| due.since(now));
            let has_changed = tokio::select! {
                changed = progress.changed() => changed.is_ok(),
                changed = ready.changed() => changed.is_ok(),
                () = tokio::time::sleep(due) => false,
            };
            if !has_changed {
                return first;
            }
        }
    }

    /// The next time at which a delay ends or a lease expires or, if the group is paused, the end of the pause.
    fn next_due(&self, now: Monotonic) -> Option<Monotonic> {
        let (due, ready) = match self.paused_until() {
            Some(until) => (None, Some(until)),
            None => {
                let table = self.table.lock();
                (table.next_expiry(), table.next_ready())
            }
        };
        let ready = ready.map(|at| {
            let left = at.saturating_sub(self.now()).max(0).unsigned_abs();
            now.plus(Duration::from_millis(left).max(WAIT_MIN))
        });
        due.map(|due| due.max(now.plus(WAIT_MIN))).into_iter().chain(ready).min()
    }
}
