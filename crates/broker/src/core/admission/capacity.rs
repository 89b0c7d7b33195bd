//! A limit on what is in flight, and the requests that wait for capacity in arrival order.
//!
//! A rejection costs about as much as accepting a small batch, and the client retries it. Rejecting requests from a queue
//! that is long but advances would therefore spend a busy node's CPU time on retries.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::oneshot;

/// A request waits for at most this many intervals, even if the queue keeps advancing.
pub(super) const INTERVALS_MAX: u32 = 20;

#[derive(Debug)]
pub(super) struct Capacity {
    pool: Arc<Pool>,
    pub limit: u64,
    /// The number of requests that have acquired capacity after waiting.
    grants: AtomicU64,
}

/// A semaphore that takes its lock only while requests wait. Tokio's takes one for every release.
#[derive(Debug, Default)]
struct Pool {
    available: AtomicU64,
    /// Written under the lock. A waiter sets it before it reads `available`, and a release reads it after it writes
    /// `available`, so one of the two grants the request.
    has_waiters: AtomicBool,
    waiters: Mutex<Waiters>,
}

#[derive(Debug, Default)]
struct Waiters {
    next: u64,
    /// The requested amounts, in arrival order.
    queue: BTreeMap<u64, (u64, oneshot::Sender<()>)>,
}

/// Acquired capacity. Dropping it releases the capacity.
#[derive(Debug)]
pub(super) struct Share {
    pool: Arc<Pool>,
    amount: u64,
}

/// A request in the queue. Dropping it cancels the request.
struct Waiter<'a> {
    pool: &'a Pool,
    number: u64,
    amount: u64,
}

impl Capacity {
    pub fn new(limit: u64) -> Self {
        let pool = Arc::new(Pool { available: AtomicU64::new(limit), ..Pool::default() });
        Self { pool, limit, grants: AtomicU64::new(0) }
    }

    /// The whole limit while requests wait, because the remainder is reserved for them.
    pub fn used(&self) -> u64 {
        if self.pool.has_waiters.load(Ordering::SeqCst) {
            return self.limit;
        }
        self.limit - self.pool.available.load(Ordering::SeqCst)
    }

    /// Waits without a time limit.
    pub async fn acquire(&self, amount: usize) -> Share {
        if let Some(share) = self.try_acquire(amount) {
            return share;
        }
        let amount = self.clamp(amount);
        let (granted, wait) = oneshot::channel();
        let mut waiter = self.pool.enqueue(amount, granted);
        wait.await.expect("only its waiter cancels a request");
        self.grants.fetch_add(1, Ordering::Relaxed);
        Share { pool: Arc::clone(&self.pool), amount: std::mem::take(&mut waiter.amount) }
    }

    /// Returns `None` after an `interval` in which no request acquired capacity, or after `timeout`.
    pub async fn acquire_while_advancing(
        &self,
        amount: usize,
        interval: Duration,
        timeout: Duration,
    ) -> Option<Share> {
        if let Some(permit) = self.try_acquire(amount) {
            return Some(permit);
        }
        self.wait_while_advancing(amount, interval, timeout).await
    }

    /// Boxed, so that its timer does not enlarge the future of every request.
    #[crate::boxed]
    async fn wait_while_advancing(
        &self,
        amount: usize,
        interval: Duration,
        timeout: Duration,
    ) -> Option<Share> {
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

    pub fn try_acquire(&self, amount: usize) -> Option<Share> {
        let amount = self.clamp(amount);
        (!self.pool.has_waiters.load(Ordering::SeqCst) && self.pool.take(amount))
            .then(|| Share { pool: Arc::clone(&self.pool), amount })
    }

    /// A request above the limit takes the whole limit, because it could never be admitted otherwise.
    fn clamp(&self, amount: usize) -> u64 {
        (amount.max(1) as u64).min(self.limit)
    }
}

impl Pool {
    fn take(&self, amount: u64) -> bool {
        self.available
            .fetch_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(amount))
            .is_ok()
    }

    fn enqueue(&self, amount: u64, granted: oneshot::Sender<()>) -> Waiter<'_> {
        let mut waiters = self.waiters.lock();
        let number = waiters.next;
        waiters.next += 1;
        waiters.queue.insert(number, (amount, granted));
        self.has_waiters.store(true, Ordering::SeqCst);
        self.grant(&mut waiters);
        Waiter { pool: self, number, amount }
    }

    /// Grants requests from the front of the queue while capacity is available.
    fn grant(&self, waiters: &mut Waiters) {
        while let Some(first) = waiters.queue.first_entry()
            && self.take(first.get().0)
        {
            let _ = first.remove().1.send(());
        }
        self.has_waiters.store(!waiters.queue.is_empty(), Ordering::SeqCst);
    }
}

impl Share {
    /// Moves up to `amount` into a separate share.
    pub fn split(&mut self, amount: usize) -> Self {
        let amount = self.amount.min(amount as u64);
        self.amount -= amount;
        Self { pool: Arc::clone(&self.pool), amount }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.pool.available.fetch_add(self.amount, Ordering::SeqCst);
        if self.pool.has_waiters.load(Ordering::SeqCst) {
            self.pool.grant(&mut self.pool.waiters.lock());
        }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut waiters = self.pool.waiters.lock();
        if waiters.queue.remove(&self.number).is_none() {
            // The request was granted. The amount is 0 if a share has taken it over.
            self.pool.available.fetch_add(self.amount, Ordering::SeqCst);
        }
        self.pool.grant(&mut waiters);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn waiters_keep_their_order_and_cancelled_ones_return_their_capacity() {
        let capacity = Capacity::new(10);
        let held = capacity.try_acquire(6).unwrap();
        let [mut large, mut small, mut last] = [8, 2, 8].map(|amount| Box::pin(capacity.acquire(amount)));
        for waiter in [&mut large, &mut small, &mut last] {
            assert!(waiter.now_or_never().is_none());
        }
        assert!(capacity.try_acquire(1).is_none(), "a new request does not overtake");
        drop(large);
        let small = small.now_or_never().unwrap();
        drop(held);
        assert_eq!(capacity.used(), 10);
        drop(last);
        assert_eq!(capacity.used(), 2, "granted, but cancelled before its next poll");
        drop(small);
        assert_eq!(capacity.used(), 0);
    }

    #[test]
    fn threads_never_exceed_the_limit_or_miss_a_release() {
        let (capacity, held) = (Capacity::new(10), AtomicU64::new(0));
        std::thread::scope(|scope| {
            for amount in 1..=8 {
                let (capacity, held) = (&capacity, &held);
                scope.spawn(move || {
                    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
                    for _ in 0..1000 {
                        let _share = runtime.block_on(capacity.acquire(amount as usize));
                        assert!(held.fetch_add(amount, Ordering::SeqCst) + amount <= 10);
                        held.fetch_sub(amount, Ordering::SeqCst);
                    }
                });
            }
        });
        assert_eq!(capacity.used(), 0);
    }
}
