//! Polls a future or a stream only after its own waker has been woken.
//!
//! A task polls everything that it waits for whenever any part is woken. That is expensive for a part that takes a lock or
//! passes through many layers to find that nothing has changed.

use futures::task::AtomicWaker;
use futures::{FutureExt, Stream, StreamExt};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

#[derive(Debug)]
pub(super) struct OnWake<T> {
    inner: T,
    signal: Arc<Signal>,
    /// Sets the signal.
    waker: Waker,
}

#[derive(Debug)]
struct Signal {
    needs_poll: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.needs_poll.store(true, Ordering::SeqCst);
        self.task.wake();
    }
}

impl<T> OnWake<T> {
    pub fn new(inner: T) -> Self {
        let signal = Arc::new(Signal { needs_poll: AtomicBool::new(true), task: AtomicWaker::new() });
        Self { inner, waker: Waker::from(Arc::clone(&signal)), signal }
    }

    /// The next poll reaches the value, because the caller may change what it waits for.
    pub fn inner_mut(&mut self) -> &mut T {
        self.signal.needs_poll.store(true, Ordering::SeqCst);
        &mut self.inner
    }

    fn poll_with<R>(
        &mut self,
        cx: &Context<'_>,
        poll: impl FnOnce(&mut T, &mut Context<'_>) -> Poll<R>,
    ) -> Poll<R> {
        self.signal.task.register(cx.waker());
        if !self.signal.needs_poll.swap(false, Ordering::SeqCst) {
            return Poll::Pending;
        }
        let result = poll(&mut self.inner, &mut Context::from_waker(&self.waker));
        if result.is_ready() {
            self.signal.needs_poll.store(true, Ordering::SeqCst);
        }
        result
    }
}

impl<T: Future + Unpin> Future for OnWake<T> {
    type Output = T::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T::Output> {
        self.get_mut().poll_with(cx, T::poll_unpin)
    }
}

impl<T: Stream + Unpin> Stream for OnWake<T> {
    type Item = T::Item;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<T::Item>> {
        self.get_mut().poll_with(cx, T::poll_next_unpin)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::channel::mpsc;
    use std::cell::Cell;
    use std::time::Duration;
    use tokio::time::{Instant, sleep};

    #[test]
    fn a_stream_is_polled_after_a_wakeup_or_an_item() {
        let (mut sender, mut receiver) = mpsc::channel(2);
        let polls = Cell::new(0);
        let mut stream = OnWake::new(futures::stream::poll_fn(|cx| {
            polls.set(polls.get() + 1);
            receiver.poll_next_unpin(cx)
        }));
        let mut poll = || (stream.next().now_or_never().flatten(), polls.get());
        assert_eq!([poll(), poll()], [(None, 1), (None, 1)]);
        sender.try_send('a').unwrap();
        sender.try_send('b').unwrap();
        assert_eq!([poll(), poll(), poll(), poll()], [(Some('a'), 2), (Some('b'), 3), (None, 4), (None, 4)]);
    }

    #[tokio::test(start_paused = true)]
    #[expect(clippy::disallowed_methods, reason = "the clock is paused")]
    async fn a_replaced_timer_wakes_the_task_that_polled_it_last() {
        let started = Instant::now();
        let mut timer = OnWake::new(Box::pin(sleep(Duration::from_secs(60))));
        assert_eq!((&mut timer).now_or_never(), None);
        timer.inner_mut().set(sleep(Duration::from_secs(1)));
        assert_eq!((&mut timer).now_or_never(), None);
        timer.await;
        assert_eq!(started.elapsed(), Duration::from_secs(1));
    }
}
