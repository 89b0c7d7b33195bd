//! A producer's memory for unacknowledged records. A throttled or unavailable topic must leave room for the others.

use std::sync::Arc;
use tokio::sync::{AcquireError, Semaphore};

/// One topic's access to the buffer.
#[derive(Debug)]
pub(crate) struct TopicBuffer {
    topic: Semaphore,
    total: Arc<Semaphore>,
}

impl TopicBuffer {
    /// `total` is shared by all topics, and has `total_bytes` permits.
    pub(super) fn new(total: Arc<Semaphore>, total_bytes: usize) -> Self {
        Self { topic: Semaphore::new(total_bytes - total_bytes / 8), total }
    }

    pub(super) fn try_reserve(&self, bytes: usize) -> bool {
        let Ok(topic) = self.topic.try_acquire_many(bytes as u32) else { return false };
        let Ok(total) = self.total.try_acquire_many(bytes as u32) else { return false };
        topic.forget();
        total.forget();
        true
    }

    pub(super) async fn reserve(&self, bytes: usize) -> Result<(), AcquireError> {
        let topic = self.topic.acquire_many(bytes as u32).await?;
        self.total.acquire_many(bytes as u32).await?.forget();
        topic.forget();
        Ok(())
    }

    pub(crate) fn release(&self, bytes: usize) {
        self.total.add_permits(bytes);
        self.topic.add_permits(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn a_topic_that_waits_leaves_room_for_another() {
        let total = Arc::new(Semaphore::new(800));
        let [slow, other] = [(); 2].map(|()| TopicBuffer::new(total.clone(), 800));
        assert!(slow.try_reserve(700));
        let mut waiting = Box::pin(slow.reserve(1));
        assert!((&mut waiting).now_or_never().is_none());
        assert!(other.try_reserve(100));
        assert!(!other.try_reserve(1));
        slow.release(1);
        assert!(waiting.now_or_never().is_some());
    }
}
