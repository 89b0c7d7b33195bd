//! Keeps a loop over many partitions from delaying the other requests of its thread.

use flotilla_types::{Clock, Monotonic};
use std::time::Duration;

/// A limit on time instead of partitions, because each yield on a busy thread waits for all other tasks.
const DURATION: Duration = Duration::from_micros(250);
/// The clock is read once for this many partitions, so small requests never read it.
const CHECK_INTERVAL: usize = 16;

pub(crate) struct TimeSlice<'a> {
    clock: &'a dyn Clock,
    started: Option<Monotonic>,
    partitions: usize,
}

impl<'a> TimeSlice<'a> {
    pub fn new(clock: &'a dyn Clock) -> Self {
        Self { clock, started: None, partitions: 0 }
    }

    /// Counts a partition, and yields if the slice has ended.
    pub async fn tick(&mut self) {
        self.partitions += 1;
        if !self.partitions.is_multiple_of(CHECK_INTERVAL) {
            return;
        }
        let now = self.clock.monotonic();
        if now.since(*self.started.get_or_insert(now)) >= DURATION {
            tokio::task::yield_now().await;
            self.started = Some(self.clock.monotonic());
        }
    }
}
