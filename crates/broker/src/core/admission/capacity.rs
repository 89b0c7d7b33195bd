//! A limit on what is in flight, and the requests that wait for capacity in arrival order.
//!
//! A rejection costs about as much as accepting a small batch, and the client retries it. Rejecting requests from a queue
//! that is long but advances would therefore spend a busy node's CPU time on retries.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A request waits for at most this many intervals, even if the queue keeps advancing.
pub(super) const INTERVALS_MAX: u32 = 20;

#[derive(Debug)]
pub(super) struct Capacity {
    semaphore: Arc<Semaphore>,
    pub limit: u64,
    /// The number of requests that have acquired capacity.
    grants: AtomicU64,
}

impl Capacity {
    pub fn new(limit: u64) -> Self {
        Self { semaphore: Arc::new(Semaphore::new(limit as usize)), limit, grants: AtomicU64::new(0) }
    }

    pub fn used(&self) -> u64 {
        self.limit - self.semaphore.available_permits() as u64
    }

    /// Waits without a time limit.
    pub async fn acquire(&self, amount: usize) -> OwnedSemaphorePermit {
        let permit = Arc::clone(&self.semaphore).acquire_many_owned(self.clamp(amount)).await;
        self.grants.fetch_add(1, Ordering::Relaxed);
        permit.expect("the semaphore is never closed")
    }

    /// Returns `None` after an `interval` in which no request acquired capacity, or after `timeout`.
    pub async fn acquire_while_advancing(
        &self,
        amount: usize,
        interval: Duration,
        timeout: Duration,
    ) -> Option<OwnedSemaphorePermit> {
        if let Ok(permit) = Arc::clone(&self.semaphore).try_acquire_many_owned(self.clamp(amount)) {
            return Some(permit);
        }
        let mut acquire = std::pin::pin!(self.acquire(amount));
        let mut left = timeout.min(interval.saturating_mul(INTERVALS_MAX));
        loop {
            let grants = self.grants.load(Ordering::Relaxed);
            if let Ok(permit) = tokio::time::timeout(interval.min(left), &mut acquire).await {
                return Some(permit);
            }
            left = left.saturating_sub(interval);
            if left.is_zero() || self.grants.load(Ordering::Relaxed) == grants {
                return None;
            }
        }
    }

    /// A request above the limit takes the whole limit, because it could never be admitted otherwise.
    fn clamp(&self, amount: usize) -> u32 {
        u32::try_from((amount.max(1) as u64).min(self.limit)).unwrap_or(u32::MAX)
    }
}
