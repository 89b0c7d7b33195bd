//! Decides when a partition is compacted. A check reads only local state, so it does not wake a quiesced shard.
//!
//! A pass with new keys reads all chunks, so it normally waits until the eligible bytes reach the compacted bytes. That
//! limits the work per appended byte. Tombstones start a pass only a quarter of their retention after they expire; without
//! the margin, every pass would cause another one. A node runs one pass at a time, and requested passes first.

use super::Compactor;
use super::error::Error;
use super::goal::{Goal, Scope};
use super::routing::{Led, Target};
use crate::fetch::index_row_from;
use crate::routes::Routes;
use flotilla_machine::partitions::Partition;
use flotilla_types::{Failure, Monotonic, Offset, TimestampMs};
use std::sync::Arc;
use std::time::Duration;

/// After failures, the backoff doubles this many times, starting from the check interval.
const BACKOFF_DOUBLINGS_MAX: u32 = 5;
/// A request fails after this many consecutive failed passes.
const REQUEST_ATTEMPTS_MAX: u32 = 3;
const REQUEST_BACKOFF: Duration = Duration::from_secs(1);
/// Expired tombstones start at most this many passes per tombstone retention.
const PASSES_PER_RETENTION: u32 = 4;

/// The leader's scheduling state for one partition.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// What operators have requested.
    pub request: Option<Goal>,
    /// Why the last request was abandoned.
    pub request_failure: Option<Failure>,
    /// The number of consecutive failed passes, and when the last one ended.
    pub failures: Option<(u32, Monotonic)>,
    /// The first unsealed offset and its append time, cached to avoid a disk read per check.
    oldest_dirty: Option<(Offset, TimestampMs)>,
}

impl Compactor {
    pub(crate) async fn run(self: Arc<Self>) {
        let (mut routes, interval) = (self.core.watch_routes(), self.core.config.compaction.interval);
        let mut checked_at = self.core.clock.monotonic();
        loop {
            let mut wait = interval.saturating_sub(self.core.clock.monotonic().since(checked_at));
            if !self.requests().is_empty() {
                wait = wait.min(REQUEST_BACKOFF);
            }
            let _ = tokio::time::timeout(wait, self.requested.notified()).await;
            self.run_requested().await;
            if self.core.clock.monotonic().since(checked_at) < interval {
                continue;
            }
            let targets = targets(&self.core.routes());
            self.run_due(&targets).await;
            checked_at = self.core.clock.monotonic();
            // No timer runs while there are no compacted topics.
            if targets.is_empty() && routes.wait_for(has_compacted_topics).await.is_err() {
                return;
            }
        }
    }

    pub(super) fn schedule<T>(&self, target: &Target, access: impl FnOnce(&mut Schedule) -> T) -> T {
        access(self.schedules.lock().entry(target.clone()).or_default())
    }

    fn requests(&self) -> Vec<(Target, Goal)> {
        let schedules = self.schedules.lock();
        schedules
            .iter()
            .filter_map(|(target, state)| state.request.map(|goal| (target.clone(), goal)))
            .collect()
    }

    /// Runs one pass for each partition with a request.
    async fn run_requested(&self) {
        for (target, goal) in self.requests() {
            if self.is_settled(&target, goal).await {
                self.schedule(&target, |state| state.request.take_if(|current| *current == goal));
            } else if !self.is_in_backoff(&target, REQUEST_BACKOFF)
                && self.attempt(&target, Scope::Requested, "request").await
            {
                // A full key map ends a pass before the goal.
                self.requested.notify_one();
            }
        }
    }

    /// Whether this node can do no more for a request.
    async fn is_settled(&self, target: &Target, goal: Goal) -> bool {
        let Some(led) = self.led(target) else { return true };
        let goal = self.goal(&led, Scope::Requested).await.map_or(goal, |limit| goal.within(limit));
        led.read(|partition| goal.is_reached(partition))
    }

    /// Runs one pass for each partition that needs one.
    async fn run_due(&self, targets: &[Target]) {
        self.schedules.lock().retain(|target, _| self.led(target).is_some());
        let (mut due, mut dirty_bytes) = (Vec::new(), 0);
        for target in targets {
            let Some(led) = self.led(target) else { continue };
            dirty_bytes += led.read(|partition| dirty_bytes_below(partition, partition.next_offset()));
            if self.cause(target, &led).await.is_some() {
                due.push((target, led));
            } else {
                self.schedule(target, |state| state.failures = state.request.and(state.failures));
            }
        }
        self.core.metrics.compaction_dirty_bytes.set(dirty_bytes as i64);
        for (target, led) in due {
            // Requests have priority, and may make this pass unnecessary.
            self.run_requested().await;
            if !self.is_in_backoff(target, self.core.config.compaction.interval)
                && let Some(cause) = self.cause(target, &led).await
            {
                self.attempt(target, Scope::Automatic, cause).await;
            }
        }
        let failing = self.schedules.lock().values().filter(|state| state.failures.is_some()).count();
        self.core.metrics.compaction_failing_partitions.set(failing as i64);
    }

    /// Why the partition needs a pass now, if it does.
    async fn cause(&self, target: &Target, led: &Led) -> Option<&'static str> {
        let (config, policy) = (&self.core.config.compaction, led.policy);
        let overdue = policy.tombstone_retention + policy.tombstone_retention / PASSES_PER_RETENTION;
        let tombstones = Goal { end: Offset(0), horizon: self.time_ago(overdue) };
        if !led.read(|partition| tombstones.is_reached(partition)) {
            return Some("tombstones");
        }
        let (start, stable) = led.read(|partition| (partition.dirty_start(), partition.last_stable_offset()));
        if start >= stable {
            return None;
        }
        let oldest = self.oldest_dirty_time(target, led, start).await;
        let is_late = oldest <= self.time_ago(led.max_lag);
        let threshold = led.read(|partition| partition.chunks().local_bytes()).max(config.min_dirty_bytes.0);
        let is_dirty = |end: Offset| led.read(|partition| dirty_bytes_below(partition, end)) >= threshold;
        if !is_late && !is_dirty(stable) {
            return None;
        }
        // If this lookup fails, the pass repeats it and reports the error.
        let end = self.goal(led, Scope::Automatic).await.map_or(stable, |goal| goal.end);
        if end <= start {
            None
        } else if is_late {
            Some("max_delay")
        } else {
            is_dirty(end).then_some("dirty_ratio")
        }
    }

    /// The append time of the record at `start`. If it is unknown or in the future, the time of the first check counts.
    async fn oldest_dirty_time(&self, target: &Target, led: &Led, start: Offset) -> TimestampMs {
        let cached = self.schedule(target, |state| state.oldest_dirty);
        if let Some((_, time)) = cached.filter(|(offset, _)| *offset == start) {
            return time;
        }
        let (shard, now) = (led.shard.id(), self.core.clock.wall());
        let Ok(store) = self.core.serving().map(|serving| serving.store.clone()) else { return now };
        let time = match self.core.pool.run(move || index_row_from(&*store, shard, start)).await {
            Ok(Ok(Some(row))) => row.append_time.min(now),
            _ => now,
        };
        self.schedule(target, |state| state.oldest_dirty = Some((start, time)));
        time
    }

    fn is_in_backoff(&self, target: &Target, initial: Duration) -> bool {
        self.schedule(target, |state| state.failures).is_some_and(|(count, at)| {
            let backoff = initial.saturating_mul(1 << (count - 1).min(BACKOFF_DOUBLINGS_MAX));
            self.core.clock.monotonic().since(at) < backoff
        })
    }

    /// Runs a pass, and returns whether it completed.
    async fn attempt(&self, target: &Target, scope: Scope, cause: &'static str) -> bool {
        let result = self.run_reported(target, scope, cause).await;
        self.schedule(target, |state| match &result {
            Ok(()) => (state.failures, state.request_failure) = (None, None),
            Err(Error::Interrupted(_)) => {}
            Err(error) => {
                let count = state.failures.map_or(1, |(count, _)| count.saturating_add(1));
                state.failures = Some((count, self.core.clock.monotonic()));
                if count >= REQUEST_ATTEMPTS_MAX && state.request.take().is_some() {
                    state.request_failure = Some(error.failure(self.core.node()));
                }
            }
        });
        result.is_ok()
    }
}

fn has_compacted_topics(routes: &Arc<Routes>) -> bool {
    routes.topics.totals().compacted_topics > 0
}

fn targets(routes: &Routes) -> Vec<Target> {
    let compacted = routes.topics.values().filter(|topic| topic.resolved.cleanup.is_compacted());
    compacted.flat_map(|topic| Target::all(topic)).collect()
}

/// Estimates the size of the unsealed records below `end` from the average record in the log. The log's size would also
/// count records that are sealed but not purged, or not eligible yet, and would start a pass at every check.
pub(super) fn dirty_bytes_below(partition: &Partition, end: Offset) -> u64 {
    let purged = partition.purge_to().map_or(0, |purge| purge.index_rows_below.get());
    let logged = partition.next_offset().get().saturating_sub(purged).max(1);
    let dirty = end.get().saturating_sub(partition.sealed_to().get());
    let in_log = (u128::from(partition.log_bytes()) * u128::from(dirty) / u128::from(logged)) as u64;
    in_log.saturating_add(partition.chunks().remote_bytes())
}
