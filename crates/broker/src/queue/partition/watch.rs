//! Lets a worker wait for new or returned records, the end of a delay, or a leader change.
//!
//! A record goes to only one worker, so the workers of a partition wait in a queue and a change wakes only the first.
//! The next worker is woken once the first has reserved its records.

use super::QueuePartition;
use crate::queue::state::Version;
use crate::queue::state::ahead::WaitingStream;
use crate::queue::table::Holder;
use crate::queue::types::request::Side;
use flotilla_raft::Leadership;
use futures::future::select_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedMutexGuard, watch};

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
    breakers: watch::Receiver<()>,
}

impl Watch {
    pub fn new(queues: &[Arc<QueuePartition>], side: Side) -> Self {
        let changes = |queue: &Arc<QueuePartition>| Changes {
            queue: Arc::clone(queue),
            seen: queue.version(),
            side,
            leadership: queue.shard.watch_leadership(),
            all: queue.all.subscribe(),
            breakers: queue.table().breakers().subscribe(),
        };
        Self(queues.iter().map(changes).collect())
    }

    /// The time until a circuit breaker allows a worker another probe. Call it before checking for records, so that no
    /// pause ends in between.
    pub fn until_probe(&self, holder: Holder) -> Duration {
        let left =
            |Changes { queue, side, .. }: &Changes| queue.table().until_probe(holder, *side, queue.now());
        self.0.iter().filter_map(left).min().unwrap_or(Duration::MAX)
    }

    /// Returns when a record may be available, on any change unrelated to records, or after `timeout`. The worker must
    /// hold the returned guard until it has requested records. Dropping the guard wakes the next worker.
    /// While a `stream` is first in line, new records may be leased to it ahead.
    pub async fn changed(self, timeout: Duration, stream: Option<WaitingStream>) -> Option<First> {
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
            _ = self.breakers.changed() => {}
        }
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
    /// Returns when this worker is first in line and a record may have become available since `seen`.
    async fn wait_for_records(&self, seen: Version, side: Side, stream: Option<WaitingStream>) -> First {
        let first = Arc::clone(&self.lines[side as usize]).lock_owned().await;
        // Producers see the first waiting stream until it stops waiting.
        let _announced = stream.filter(|_| side == Side::Stable).map(|stream| {
            self.lock().waiting = Some(stream);
            scopeguard::guard((), |()| self.lock().waiting = None)
        });
        let (mut progress, mut ready) = (self.shard.watch_progress(), self.ready.subscribe());
        loop {
            let due = {
                let (mut state, version) = (self.lock(), self.version());
                if version != seen && state.empty != Some(version) {
                    return first;
                }
                let now = state.monotonic;
                let retry_at = state.permits[side as usize].take_wakeup(now);
                retry_at.map(|at| at.since(now)).or_else(|| state.until_due()).unwrap_or(Duration::MAX)
            };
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
}
