//! Admits recovery work only as fast as it completes, so that it neither times out nor delays the liveness exchange.

use flotilla_types::Clock;
use std::time::Duration;
use tokio::sync::{Mutex, Semaphore, SemaphorePermit};

/// Concurrent operations on an idle runtime, and on a busy one.
const IDLE_CONCURRENCY: u32 = 64;
const BUSY_CONCURRENCY: u32 = 16;
/// The runtime is busy if a task that yields waits for longer than this.
const BUSY_YIELD: Duration = Duration::from_millis(2);

/// Operations start in the order of their calls.
#[derive(Debug)]
pub(crate) struct Pacer {
    turn: Mutex<()>,
    permits: Semaphore,
}

impl Default for Pacer {
    fn default() -> Self {
        Self { turn: Mutex::new(()), permits: Semaphore::new(IDLE_CONCURRENCY as usize) }
    }
}

impl Pacer {
    /// Returns a permit to hold until the operation has completed, or `None` if the operation is no longer needed.
    pub async fn admit(
        &self,
        clock: &dyn Clock,
        is_needed: impl Fn() -> bool,
    ) -> Option<SemaphorePermit<'_>> {
        let _turn = self.turn.lock().await;
        if !is_needed() {
            return None;
        }
        let mut weight = 1;
        // The first operations start together, so that they share packets and fsyncs.
        if self.permits.available_permits() <= (IDLE_CONCURRENCY - BUSY_CONCURRENCY) as usize {
            let yielded_at = clock.monotonic();
            tokio::task::yield_now().await;
            if clock.monotonic().since(yielded_at) > BUSY_YIELD {
                weight = IDLE_CONCURRENCY / BUSY_CONCURRENCY;
            }
        }
        self.permits.acquire_many(weight).await.ok().filter(|_| is_needed())
    }
}

/// Separate queues, so that urgent work does not wait for thousands of idle shards.
#[derive(Debug, Default)]
pub(crate) struct Pacers {
    /// All work of the controller and the coordinators.
    pub system: Pacer,
    pub active_elections: Pacer,
    pub idle_elections: Pacer,
    pub heartbeats: Pacer,
}
