//! Divides `broker.queues.memory_bytes` among the groups and partitions that a node leads.
//!
//! One half is for the tables of those that have workers. The other is for the replicated state, in equal shares. A smaller
//! share only makes a group use the log and the store sooner, and keep less history.

use crate::config::QueuesConfig;
use crate::queue::table::WINDOW;
use flotilla_machine::queue::{DEAD_MAX, FATES_MAX, RETURNED_MAX};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

/// The memory of a record in a ranked table.
pub(in crate::queue) const JOB_BYTES: usize = 800;
/// A table has up to this many windows of waiting records.
const WINDOWS_PER_TABLE: usize = 3;
/// The window of a group without workers, so that a few jobs cause no writes.
const WINDOW_MIN: usize = 8;
/// The unit of a share of the replicated state. It includes the copies that a node has as a follower.
const UNIT_BYTES: usize = 1 << 10;
/// The number of gaps up to which ready jobs stay in the log.
pub(in crate::queue) const GAPS_MAX: usize = 32_768;
/// The number of fates that every group keeps.
pub(in crate::queue) const FATES_MIN: usize = 64;

#[derive(Debug, Default)]
pub(in crate::queue) struct Budget {
    /// The number of shares, and of those with workers.
    shares: AtomicUsize,
    active: AtomicUsize,
    /// The memory of all tables.
    used: AtomicUsize,
    /// Whether the background task is advancing backlogs.
    pub is_sweeping: AtomicBool,
}

/// One group in one partition.
#[derive(Debug)]
pub(in crate::queue) struct Share {
    budget: Arc<Budget>,
    half: usize,
    fixed_window: Option<usize>,
    has_workers: bool,
    used: usize,
}

#[derive(Clone, Copy, Debug)]
pub(in crate::queue) struct Limits {
    pub window: usize,
    /// Whether a table must not keep the records of a larger window.
    pub must_shrink: bool,
    pub may_defer: bool,
    pub is_sweeping: bool,
    /// The numbers of gaps, of dead jobs in memory, of fates and remembered deliveries, and of replayed jobs.
    pub gaps: usize,
    pub dead: usize,
    pub fates: usize,
    pub replayed: usize,
}

impl Budget {
    pub fn join(self: &Arc<Self>, config: &QueuesConfig) -> Share {
        self.shares.fetch_add(1, Relaxed);
        let (budget, half) = (Arc::clone(self), config.memory_bytes.get() / 2);
        Share { budget, half, fixed_window: config.window, has_workers: false, used: 0 }
    }

    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }
}

impl Share {
    pub fn update(&mut self, has_workers: bool, records: usize, other_bytes: usize) -> Limits {
        let bytes = records * JOB_BYTES + other_bytes;
        let used = adjust(&self.budget.used, std::mem::replace(&mut self.used, bytes), bytes);
        let had_workers = std::mem::replace(&mut self.has_workers, has_workers);
        let active = adjust(&self.budget.active, had_workers.into(), has_workers.into());
        let room =
            if has_workers { (self.half / active.max(1)).min(self.half.saturating_sub(used)) } else { 0 };
        let window = (room / JOB_BYTES / WINDOWS_PER_TABLE).clamp(WINDOW_MIN, WINDOW);
        let is_tight = used > self.half / 4 * 3;
        let units = self.half / UNIT_BYTES / self.budget.shares.load(Relaxed).max(1);
        Limits {
            window: self.fixed_window.unwrap_or(window),
            must_shrink: is_tight || !has_workers,
            may_defer: !is_tight,
            is_sweeping: self.budget.is_sweeping.load(Relaxed),
            gaps: (4 * units).clamp(256, GAPS_MAX),
            dead: (units / 2).clamp(128, DEAD_MAX),
            fates: units.clamp(FATES_MIN, FATES_MAX),
            replayed: (4 * units).clamp(1_000, RETURNED_MAX),
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.update(false, 0, 0);
        self.budget.shares.fetch_sub(1, Relaxed);
    }
}

/// Replaces one part of a sum, and returns the sum.
fn adjust(sum: &AtomicUsize, before: usize, after: usize) -> usize {
    match after.wrapping_sub(before) {
        0 => sum.load(Relaxed),
        change => sum.fetch_add(change, Relaxed).wrapping_add(change),
    }
}
