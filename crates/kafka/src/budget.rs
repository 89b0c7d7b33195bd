//! The node-wide limit on the memory of requests.

use crate::connection_error::ConnectionError;
use prometheus_client::metrics::gauge::Gauge;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The default of the memory that a node may use for Kafka requests.
pub const BUFFER_BYTES: usize = 512 << 20;
/// Frames up to this size bypass the budget, so that producers cannot block metadata requests and fetches.
const SMALL_FRAME_BYTES: usize = 16 << 10;
/// Larger frames first queue for [`LARGE_SHARE_PERCENT`] of the budget, so that the others do not wait behind them.
const LARGE_FRAME_BYTES: usize = 8 << 20;
const LARGE_SHARE_PERCENT: usize = 80;
/// While the budget is exhausted, a transfer must be fast enough to finish in this many intervals.
const INTERVALS_MAX: usize = 10;

/// The memory for the requests of all connections.
pub(crate) struct Budget {
    bytes: Arc<Semaphore>,
    large_share: Arc<Semaphore>,
    /// The size of `large_share`. A larger frame takes all of it.
    large_share_bytes: usize,
    reserved: Gauge,
}

/// One frame's share of a budget.
pub(crate) struct Reservation {
    permits: Vec<OwnedSemaphorePermit>,
    reserved: Gauge,
    pub size: usize,
}

impl Budget {
    pub fn new(bytes: usize, reserved: Gauge) -> Self {
        let semaphore = |bytes| Arc::new(Semaphore::new(bytes));
        let large_share_bytes = bytes / 100 * LARGE_SHARE_PERCENT;
        Self {
            bytes: semaphore(bytes),
            large_share: semaphore(large_share_bytes),
            large_share_bytes,
            reserved,
        }
    }

    pub async fn reserve(&self, size: usize) -> Reservation {
        let mut permits = Vec::new();
        for (semaphore, threshold) in
            [(&self.large_share, LARGE_FRAME_BYTES), (&self.bytes, SMALL_FRAME_BYTES)]
        {
            if size > threshold {
                let count = size.min(self.large_share_bytes) as u32;
                permits.extend(Arc::clone(semaphore).acquire_many_owned(count).await.ok());
            }
        }
        self.reserved.inc_by(size as i64);
        Reservation { permits, reserved: self.reserved.clone(), size }
    }
}

impl Reservation {
    /// Runs `work`, which adds the bytes that it transfers to `progress`. Fails if the budget is exhausted after an
    /// `interval` with too little progress.
    pub async fn unless_slow<T>(
        &self,
        interval: Duration,
        progress: &AtomicUsize,
        work: impl Future<Output = T>,
    ) -> Result<T, ConnectionError> {
        let too_slow = async {
            loop {
                tokio::time::sleep(interval).await;
                // A semaphore assigns all free permits to its first waiter.
                let is_exhausted =
                    self.permits.iter().any(|permit| permit.semaphore().available_permits() == 0);
                if progress.swap(0, Ordering::Relaxed) < self.size / INTERVALS_MAX && is_exhausted {
                    break;
                }
            }
        };
        tokio::select! {
            biased;
            result = work => Ok(result),
            () = too_slow => Err(ConnectionError::TooSlow(self.size)),
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.reserved.dec_by(self.size as i64);
    }
}
