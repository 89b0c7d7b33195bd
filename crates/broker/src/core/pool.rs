//! Runs blocking work, such as disk reads and the validation of large batches, outside of the async tasks.
//!
//! The numbers of running and of queued jobs are limited. A simulation runs all work in place, so that a seed determines
//! the order.

use crate::telemetry::metrics::Metrics;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::Semaphore;

/// A bounded pool for blocking work.
#[derive(Debug)]
pub struct Pool {
    places: Option<Arc<Semaphore>>,
    waiting: AtomicUsize,
    queue: usize,
    metrics: Metrics,
    /// No work starts while a test holds the write lock.
    #[cfg(test)]
    pub(crate) pause: tokio::sync::RwLock<()>,
}

/// The pool's queue is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the work pool's queue is full: {0} waiting")]
pub struct PoolFull(pub usize);

/// What happens to work that finds the queue full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WhenFull {
    Reject,
    /// Only for work that has a bound of its own, such as a produce permit.
    Wait,
}

impl Pool {
    /// Runs up to `threads` jobs, and queues up to `queue` more.
    pub(crate) fn threads(threads: usize, queue: usize, metrics: Metrics) -> Self {
        Self { places: Some(Arc::new(Semaphore::new(threads))), queue, ..Self::in_place(metrics) }
    }

    /// Runs each job immediately on the calling task.
    pub(crate) fn in_place(metrics: Metrics) -> Self {
        Self {
            places: None,
            waiting: AtomicUsize::new(0),
            queue: usize::MAX,
            metrics,
            #[cfg(test)]
            pause: tokio::sync::RwLock::default(),
        }
    }

    /// Whether a job would start immediately on another thread.
    pub(crate) fn has_place(&self) -> bool {
        self.places.as_ref().is_some_and(|places| places.available_permits() > 0)
    }

    /// Runs `work` without queueing, so that load cannot delay it. Only for a single periodic task. `None` if the runtime is
    /// stopping.
    #[expect(clippy::disallowed_methods, reason = "the pool itself: bounded by its one caller")]
    pub(crate) async fn run_unqueued<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        if self.places.is_none() { Some(work()) } else { tokio::task::spawn_blocking(work).await.ok() }
    }

    /// Runs `work` and returns its result. Work that has started is completed even if the caller stops waiting.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, PoolFull> {
        self.run_or(WhenFull::Reject, work).await
    }

    /// Like [`Pool::run`], with a choice of what happens if the queue is full.
    #[expect(clippy::disallowed_methods, reason = "the pool itself: bounded by its places")]
    pub(crate) async fn run_or<T: Send + 'static>(
        &self,
        when_full: WhenFull,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, PoolFull> {
        #[cfg(test)]
        drop(self.pause.read().await);
        let Some(places) = &self.places else { return Ok(work()) };
        let place = match places.clone().try_acquire_owned() {
            Ok(place) => place,
            Err(_) => {
                let waiting = Waiting::enter(&self.waiting, &self.metrics);
                if waiting.before >= self.queue && when_full == WhenFull::Reject {
                    self.metrics.shed("pool");
                    return Err(PoolFull(waiting.before));
                }
                places.clone().acquire_owned().await.expect("the pool's semaphore is never closed")
            }
        };
        let task = tokio::task::spawn_blocking(move || {
            let done = work();
            drop(place);
            done
        });
        match task.await {
            Ok(done) => Ok(done),
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Err(_) => Err(PoolFull(0)),
        }
    }
}

struct Waiting<'a> {
    count: &'a AtomicUsize,
    metrics: &'a Metrics,
    before: usize,
}

impl<'a> Waiting<'a> {
    fn enter(count: &'a AtomicUsize, metrics: &'a Metrics) -> Self {
        metrics.pool_waiting.inc();
        Self { before: count.fetch_add(1, Ordering::Relaxed), count, metrics }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.count.fetch_sub(1, Ordering::Relaxed);
        self.metrics.pool_waiting.dec();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_full_queue_rejects_only_work_that_may_not_wait() {
        let pool = Pool::threads(0, 0, Metrics::default());
        assert_eq!(pool.run(|| 1).await, Err(PoolFull(0)));
        let release = async {
            pool.places.as_ref().unwrap().add_permits(1);
        };
        let (result, ()) = futures::future::join(pool.run_or(WhenFull::Wait, || 1), release).await;
        assert_eq!(result, Ok(1));
    }
}
