//! Simulated time: tokio's paused clock, and clocks per node that can be wrong.

use crate::life::Life;
use flotilla_types::{Clock, Monotonic, TimestampMs};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// When every simulation begins, by a wall clock that is right: 2026-01-01.
pub const BEGUN_AT: TimestampMs = 1_767_225_600_000;

/// Now, by tokio's clock.
#[expect(clippy::disallowed_methods, reason = "the seam itself")]
pub fn now() -> Instant {
    Instant::now()
}

/// One node's clocks. The monotonic one begins anew with each life, as a machine's does.
#[derive(Debug)]
pub struct SimClock {
    /// When the simulation began.
    origin: Instant,
    /// When this life began.
    born: Instant,
    /// By how much the wall clock is off. Outlives the node's lives.
    off_ms: Arc<AtomicI64>,
    /// Milliseconds of the monotonic clock per simulated second.
    rate: u32,
    life: Arc<Life>,
}

impl SimClock {
    /// The clocks of a life that begins now.
    pub fn new(origin: Instant, off_ms: Arc<AtomicI64>, rate: u32, life: Arc<Life>) -> Self {
        Self { origin, born: now(), off_ms, rate, life }
    }
}

impl Clock for SimClock {
    fn monotonic(&self) -> Monotonic {
        Monotonic((self.life.last_run() - self.born) * self.rate / 1000 + Duration::from_secs(1))
    }

    fn wall(&self) -> TimestampMs {
        let passed = (self.life.last_run() - self.origin).as_millis() as i64;
        BEGUN_AT + passed + self.off_ms.load(Ordering::Relaxed)
    }
}
