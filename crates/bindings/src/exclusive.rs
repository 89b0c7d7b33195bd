//! Lets any thread use a consumer at any time, even a signal handler that has interrupted its poll.

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Waker;
use tokio::sync::OwnedMutexGuard;

/// A value that one cancel-safe future at a time can borrow. Another use cancels that future, which then starts again.
pub(crate) struct Exclusive<T, R> {
    value: Arc<tokio::sync::Mutex<T>>,
    borrower: Mutex<Option<(BoxFuture<'static, R>, Waker)>>,
}

impl<T, R> Exclusive<T, R> {
    pub(crate) fn new(value: T) -> Self {
        Self { value: Arc::new(value.into()), borrower: Mutex::new(None) }
    }

    pub(crate) fn with<U>(&self, work: impl FnOnce(&mut T) -> U) -> U {
        let mut borrower = self.borrower.lock();
        if let Some((future, waker)) = borrower.take() {
            drop(future);
            waker.wake();
        }
        work(&mut self.value.try_lock().expect("only the borrower holds the lock"))
    }

    /// The caller must not run two of these at once.
    pub(crate) async fn lend(&self, start: impl Fn(OwnedMutexGuard<T>) -> BoxFuture<'static, R>) -> R {
        let _loan = Loan(self);
        let poll = poll_fn(|context| {
            let mut borrower = self.borrower.lock();
            let borrow = || start(Arc::clone(&self.value).try_lock_owned().expect("there is no borrower"));
            let mut future = borrower.take().map_or_else(borrow, |(future, _)| future);
            let polled = future.poll_unpin(context);
            *borrower = polled.is_pending().then(|| (future, context.waker().clone()));
            polled
        });
        poll.await
    }
}

struct Loan<'a, T, R>(&'a Exclusive<T, R>);

impl<T, R> Drop for Loan<'_, T, R> {
    fn drop(&mut self) {
        self.0.borrower.lock().take();
    }
}
