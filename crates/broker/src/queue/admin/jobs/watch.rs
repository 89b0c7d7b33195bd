//! Waits at a partition's leader until jobs are settled or dead.
//!
//! A request checks only one job at a time, in the replicated state, when the partition has applied an entry. It reads no
//! record, and the row of a parked job only after the rows have changed. In a busy partition, the requests also share a
//! limit on the rate of their checks.

use crate::forward::{Wire, declare_request};
use crate::queue::partition::QueuePartition;
use crate::queue::{Error, QueueManager};
use flotilla_types::{GroupId, LogIndex, Offset, ShardId};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::Semaphore;

/// After a check, a request sleeps this long for each one that is sleeping, so a node does about 10,000 checks per second.
const CHECK_SPACING: Duration = Duration::from_micros(100);
/// The shortest interval between the checks of one request.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(2);
/// The concurrent reads of single jobs on a node. One settlement can end many waits, which must not fill the pool's queue.
const READS_MAX: usize = 32;

declare_request! {
    /// A long poll that returns when none of the jobs can be delivered anymore.
    struct WatchJobs { group: GroupId, shard: ShardId, offsets: Vec<Offset>, max_wait: Duration }
    wire: Wire::queue("WatchJobs", "Done"),
    handle: |WatchJobs { group, shard, offsets, max_wait }, queues: &QueueManager| -> () {
        let queue = queues.serve(shard, &group).await?;
        let ended = queue.await_ends(offsets, &queues.local.job_watches);
        tokio::time::timeout(max_wait.min(queues.config.fetch_wait_max), ended).await.unwrap_or(Ok(()))
    }
}

/// Limits the waits for jobs on a node.
#[derive(Debug)]
pub(in crate::queue) struct Watches {
    /// The calls of its clients.
    pub(super) waiting: Count,
    /// The requests that sleep after a check in its partitions.
    sleeping: Count,
    pub(super) reads: Semaphore,
}

impl Default for Watches {
    fn default() -> Self {
        Self { waiting: Count::default(), sleeping: Count::default(), reads: Semaphore::new(READS_MAX) }
    }
}

#[derive(Debug, Default)]
pub(super) struct Count(AtomicUsize);

/// Is counted until it is dropped.
pub(super) struct Counted<'a> {
    count: &'a Count,
    /// The count when it was added, including itself.
    pub position: usize,
}

impl Count {
    pub fn enter(&self) -> Counted<'_> {
        Counted { count: self, position: self.0.fetch_add(1, Ordering::Relaxed) + 1 }
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.count.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl QueuePartition {
    /// Starts with the last job, because the others have usually ended before it.
    async fn await_ends(&self, mut offsets: Vec<Offset>, watches: &Watches) -> Result<(), Error> {
        let (mut progress, mut leadership) = (self.shard.watch_progress(), self.shard.watch_leadership());
        let mut parked = None;
        while let Some(&offset) = offsets.last() {
            self.check_led()?;
            if !self.is_live(offset, &mut parked, &watches.reads).await? {
                offsets.pop();
                continue;
            }
            {
                let counted = watches.sleeping.enter();
                tokio::time::sleep(CHECK_INTERVAL_MIN.max(CHECK_SPACING * counted.position as u32)).await;
            }
            tokio::select! {
                biased;
                _ = progress.changed() => {}
                _ = leadership.changed() => {}
            }
        }
        Ok(())
    }

    /// Whether a job is being delivered, or will be. `parked` has the last job that was found in the rows, and their version.
    async fn is_live(
        &self,
        offset: Offset,
        parked: &mut Option<(Offset, LogIndex)>,
        reads: &Semaphore,
    ) -> Result<bool, Error> {
        let known = self.read_state(|queue| {
            let parking = queue.parking();
            if !queue.is_closed(offset) || parking.first().is_none_or(|first| offset < first) {
                return Some(queue.live_in_memory(offset).is_some());
            }
            (*parked == Some((offset, parking.version())) && parking.void_of(offset).is_none())
                .then_some(true)
        })?;
        if let Some(is_live) = known {
            return Ok(is_live);
        }
        let _reading = reads.acquire().await;
        self.read_with_parked(&[(offset, offset.next())], |queue, rows, _| {
            let row = rows.get(&offset);
            *parked = row.map(|_| (offset, queue.parking().version()));
            queue.standing(offset, row).live().is_some()
        })
        .await
    }
}
