//! A limit on the memory of requests, which all connections of a protocol share.

use prometheus_client::metrics::gauge::Gauge;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Larger requests first queue for [`LARGE_SHARE_PERCENT`] of the budget, so that the others do not wait behind them.
const LARGE_BYTES: usize = 8 << 20;
const LARGE_SHARE_PERCENT: usize = 80;
/// While other requests wait, a transfer must be fast enough to finish in this many intervals.
const INTERVALS_MAX: usize = 10;

/// The estimated memory of one element of a list in a request: its decoded form, its converted form and its result.
pub const ELEMENT_BYTES: usize = 256;
/// A decoded request of up to this size is not counted. The number of streams and connections bounds them.
pub const SMALL_DECODED_BYTES: usize = 256 << 10;

/// The memory for the requests of all connections.
#[derive(Debug)]
pub struct Budget {
    bytes: Arc<Semaphore>,
    large_share: Arc<Semaphore>,
    /// The size of `large_share`. A larger request takes all of it.
    large_share_bytes: usize,
    small_bytes: usize,
    waiters: Gauge,
    reserved: Gauge,
}

/// One request's share of a budget, until it is dropped.
#[derive(Debug)]
pub struct Reservation {
    permits: Vec<OwnedSemaphorePermit>,
    waiters: Gauge,
    reserved: Gauge,
    size: usize,
}

/// A request of this size has held memory that others wait for, without making progress.
#[derive(Clone, Copy, Debug)]
pub struct TooSlow(pub usize);

struct Waiting<'a>(&'a Gauge);

impl Budget {
    /// Requests of up to `small_bytes` bypass the budget, so that large ones cannot block them.
    pub fn new(bytes: usize, small_bytes: usize, reserved: Gauge) -> Self {
        let semaphore = |bytes| Arc::new(Semaphore::new(bytes));
        let large_share_bytes = bytes / 100 * LARGE_SHARE_PERCENT;
        Self {
            bytes: semaphore(bytes),
            large_share: semaphore(large_share_bytes),
            large_share_bytes,
            small_bytes,
            waiters: Gauge::default(),
            reserved,
        }
    }

    /// Waits in arrival order, without a time limit.
    pub async fn reserve(&self, size: usize) -> Reservation {
        if let Some(reservation) = self.try_reserve(size) {
            return reservation;
        }
        self.waiters.inc();
        let (_waiting, mut permits) = (Waiting(&self.waiters), Vec::new());
        for (semaphore, count) in self.needs(size) {
            permits.extend(semaphore.acquire_many_owned(count).await.ok());
        }
        self.reservation(permits, size)
    }

    /// `None` if the request would have to wait.
    pub fn try_reserve(&self, size: usize) -> Option<Reservation> {
        let permits = self.needs(size).map(|(semaphore, count)| semaphore.try_acquire_many_owned(count).ok());
        Some(self.reservation(permits.collect::<Option<_>>()?, size))
    }

    fn needs(&self, size: usize) -> impl Iterator<Item = (Arc<Semaphore>, u32)> {
        let count = u32::try_from(size.min(self.large_share_bytes)).unwrap_or(u32::MAX);
        let large = (size > LARGE_BYTES).then(|| (Arc::clone(&self.large_share), count));
        large.into_iter().chain((size > self.small_bytes).then(|| (Arc::clone(&self.bytes), count)))
    }

    fn reservation(&self, permits: Vec<OwnedSemaphorePermit>, size: usize) -> Reservation {
        self.reserved.inc_by(size as i64);
        Reservation { permits, waiters: self.waiters.clone(), reserved: self.reserved.clone(), size }
    }
}

impl Reservation {
    /// Keeps the share of `other` for as long as this one.
    pub fn extend(&mut self, mut other: Self) {
        self.permits.append(&mut other.permits);
    }

    /// Runs `work`, which adds the bytes that it transfers to `progress`. Fails if other requests wait for this memory after
    /// an `interval` with too little progress.
    pub async fn unless_slow<T>(
        &self,
        interval: Duration,
        progress: &AtomicUsize,
        work: impl Future<Output = T>,
    ) -> Result<T, TooSlow> {
        let too_slow = async {
            loop {
                tokio::time::sleep(interval).await;
                // A semaphore assigns all free permits to its first waiter.
                let is_exhausted = self.waiters.get() > 0
                    && self.permits.iter().any(|permit| permit.semaphore().available_permits() == 0);
                if progress.swap(0, Ordering::Relaxed) < self.size / INTERVALS_MAX && is_exhausted {
                    break;
                }
            }
        };
        tokio::select! {
            biased;
            result = work => Ok(result),
            () = too_slow => Err(TooSlow(self.size)),
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.reserved.dec_by(self.size as i64);
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}
