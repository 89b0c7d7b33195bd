//! Answers that are awaited together and come out in send order per key.

use flotilla_types::TopicName;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, Stream, StreamExt};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// Whose answers keep their order: one producer's in one partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) partition: i32,
    pub(super) producer: Option<i64>,
    /// `None` if the name is invalid.
    pub(super) topic: Option<TopicName>,
}

/// Futures of which, for each key, only the oldest is awaited: a later one is not known before it.
pub(super) struct Answers<F> {
    /// With one that never ends: `FuturesUnordered` wakes its own task when it has polled all that it has. An answer that
    /// is awaited alone would cost a second look, and the scheduler wakes another thread for that.
    heads: FuturesUnordered<Head<F>>,
    /// Behind the head of each key that has one; present, maybe empty, while the head is awaited.
    behind: BTreeMap<Key, VecDeque<F>>,
    len: usize,
}

/// The oldest answer of a key. An empty one is never ready.
struct Head<F>(Option<(Key, F)>);

impl<F: Future + Unpin> Future for Head<F> {
    type Output = (Key, F::Output);

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Some((key, answer)) = &mut self.0 else { return Poll::Pending };
        answer.poll_unpin(cx).map(|known| (key.clone(), known))
    }
}

impl<F> Answers<F> {
    pub(super) fn new() -> Self {
        Self { heads: FuturesUnordered::from_iter([Head(None)]), behind: BTreeMap::new(), len: 0 }
    }

    /// One more, after all others of its key. The caller bounds how many there are.
    pub(super) fn push(&mut self, key: Key, answer: F) {
        self.len += 1;
        match self.behind.entry(key) {
            Entry::Occupied(behind) => behind.into_mut().push_back(answer),
            Entry::Vacant(behind) => {
                self.heads.push(Head(Some((behind.key().clone(), answer))));
                behind.insert(VecDeque::new());
            }
        }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }
}

impl<F: Future + Unpin> Stream for Answers<F> {
    type Item = F::Output;

    /// The next answer that is known. `None` if there are none at all.
    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<F::Output>> {
        if self.is_empty() {
            return Poll::Ready(None);
        }
        let (key, known) = ready!(self.heads.poll_next_unpin(cx)).expect("one head never ends");
        self.len -= 1;
        match self.behind.get_mut(&key).and_then(VecDeque::pop_front) {
            Some(answer) => self.heads.push(Head(Some((key, answer)))),
            None => _ = self.behind.remove(&key),
        }
        Poll::Ready(Some(known))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::BoxFuture;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::task::{Wake, Waker};
    use tokio::sync::oneshot;

    fn key(partition: i32) -> Key {
        Key { partition, producer: Some(1), topic: TopicName::new("t").ok() }
    }

    fn answer(number: u32) -> (oneshot::Sender<()>, BoxFuture<'static, u32>) {
        let (tell, told) = oneshot::channel();
        let future = async move {
            told.await.ok();
            number
        };
        (tell, future.boxed())
    }

    /// Counts how often a task is woken.
    #[derive(Default)]
    struct Wakes(AtomicU32);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn an_answer_wakes_the_task_that_awaits_it_once() {
        let wakes = Arc::new(Wakes::default());
        let waker = Waker::from(Arc::clone(&wakes));
        let mut context = Context::from_waker(&waker);
        let mut answers = Answers::new();
        for number in 0..10 {
            let (tell, future) = answer(number);
            answers.push(key(0), future);
            assert!(std::pin::pin!(answers.next()).poll(&mut context).is_pending());
            tell.send(()).unwrap();
            assert_eq!(std::pin::pin!(answers.next()).poll(&mut context), Poll::Ready(Some(number)));
        }
        // The very first look at all there is costs another one.
        assert_eq!(wakes.0.load(Ordering::Relaxed), 10 + 1);
    }

    #[tokio::test]
    async fn send_order_per_key_and_completion_order_across() {
        let mut answers = Answers::new();
        let mut tell = Vec::new();
        for (number, partition) in [(0, 0), (1, 0), (2, 1), (3, 1)] {
            let (sender, future) = answer(number);
            tell.push(Some(sender));
            answers.push(key(partition), future);
        }
        let mut know = |number: usize| tell[number].take().unwrap().send(()).unwrap();
        know(1);
        know(3);
        assert!(answers.next().now_or_never().is_none(), "their predecessors are unknown");
        know(2);
        assert_eq!(answers.next().await, Some(2));
        assert_eq!(answers.next().await, Some(3));
        assert!(answers.next().now_or_never().is_none());
        know(0);
        assert_eq!(answers.next().await, Some(0));
        assert_eq!(answers.len(), 1);
        assert_eq!(answers.next().await, Some(1));
        assert_eq!(answers.next().await, None);
        assert!(answers.is_empty() && answers.behind.is_empty(), "nothing is left behind");
    }
}
