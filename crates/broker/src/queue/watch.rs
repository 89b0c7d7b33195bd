//! Waiting for something to hand out: new records, records that come back, delays that end, another leader.
//!
//! One record is for one worker. So the workers that wait for a partition stand in order, and a change wakes the first
//! one only. The next one is woken when the first has taken what it wants.

use super::partition::{QueuePartition, Version};
use flotilla_raft::Leadership;
use flotilla_types::Monotonic;
use futures::future::select_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedMutexGuard, watch};

/// Not asked more often than this for something whose time has come.
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// The worker is the first of a partition's waiters while it holds this.
pub(super) type First = OwnedMutexGuard<()>;

/// Wakes a waiting worker at the first change since it was made, so it is made before looking at what is there.
pub(super) struct Watch(Vec<Changes>);

struct Changes {
    queue: Arc<QueuePartition>,
    seen: Version,
    leadership: watch::Receiver<Leadership>,
    all: watch::Receiver<u64>,
}

impl Watch {
    pub fn new(queues: &[Arc<QueuePartition>]) -> Self {
        let changes = |queue: &Arc<QueuePartition>| Changes {
            queue: Arc::clone(queue),
            seen: queue.version(),
            leadership: queue.shard.watch_leadership(),
            all: queue.waiters.all.subscribe(),
        };
        Self(queues.iter().map(changes).collect())
    }

    /// Ends when the worker may get a record, with every change that is not about records, or after `most`. The worker
    /// keeps what this returns until it has asked for records: then the next one is woken.
    pub async fn changed(self, most: Duration) -> Option<First> {
        let any = self.0.into_iter().map(|mut changes| {
            Box::pin(async move {
                let queue = Arc::clone(&changes.queue);
                tokio::select! {
                    first = queue.wait_for_records(changes.seen) => Some(first),
                    () = changes.other() => None,
                }
            })
        });
        first_of(any, most).await.flatten()
    }

    /// The same for a worker that takes no records now.
    pub async fn changed_otherwise(self, most: Duration) {
        let any = self.0.into_iter().map(|mut changes| Box::pin(async move { changes.other().await }));
        first_of(any, most).await;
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

async fn first_of<F: Future + Unpin>(
    any: impl ExactSizeIterator<Item = F>,
    most: Duration,
) -> Option<F::Output> {
    if any.len() == 0 {
        tokio::time::sleep(most).await;
        return None;
    }
    tokio::time::timeout(most, select_all(any)).await.ok().map(|(output, ..)| output)
}

impl QueuePartition {
    /// Ends when this is the first worker that waits, and there may be a record that was not there at `seen`.
    async fn wait_for_records(&self, seen: Version) -> First {
        let first = Arc::clone(&self.waiters.first).lock_owned().await;
        let (mut progress, mut ready) = (self.shard.watch_progress(), self.waiters.ready.subscribe());
        loop {
            let version = self.version();
            if version != seen && *self.waiters.empty.lock() != Some(version) {
                return first;
            }
            let now = self.env.clock.monotonic();
            let due = self.next_due(now).map_or(Duration::MAX, |due| due.since(now));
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

    /// When time alone brings something: a delay ends, or a lease.
    fn next_due(&self, now: Monotonic) -> Option<Monotonic> {
        let table = self.table.lock();
        let (due, ready) = (table.next_due(), table.next_ready());
        drop(table);
        let ready = ready.map(|at| {
            let left = at.saturating_sub(self.now()).max(0).unsigned_abs();
            now.plus(Duration::from_millis(left).max(PAUSE_MIN))
        });
        due.map(|due| due.max(now.plus(PAUSE_MIN))).into_iter().chain(ready).min()
    }
}
