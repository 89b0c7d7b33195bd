//! A producer's memory for unacknowledged records. A throttled or unavailable topic must leave room for the others.

use std::sync::Arc;
use tokio::sync::{AcquireError, Semaphore};

/// One topic's access to the buffer. A batch that exceeds the topic's share reserves the whole share.
#[derive(Debug)]
pub(crate) struct TopicBuffer {
    topic: Semaphore,
    total: Arc<Semaphore>,
    share_bytes: usize,
}

impl TopicBuffer {
    /// `total` is shared by all topics, and has `total_bytes` permits.
    pub(super) fn new(total: Arc<Semaphore>, total_bytes: usize) -> Self {
        let share_bytes = total_bytes - total_bytes / 8;
        Self { topic: Semaphore::new(share_bytes), total, share_bytes }
    }

    pub(super) fn try_reserve(&self, bytes: usize) -> bool {
        let bytes = bytes.min(self.share_bytes);
        let Ok(topic) = self.topic.try_acquire_many(bytes as u32) else { return false };
        let Ok(total) = self.total.try_acquire_many(bytes as u32) else { return false };
        topic.forget();
        total.forget();
        true
    }

    pub(super) async fn reserve(&self, bytes: usize) -> Result<(), AcquireError> {
        let bytes = bytes.min(self.share_bytes);
        let topic = self.topic.acquire_many(bytes as u32).await?;
        self.total.acquire_many(bytes as u32).await?.forget();
        topic.forget();
        Ok(())
    }

    pub(crate) fn release(&self, bytes: usize) {
        let bytes = bytes.min(self.share_bytes);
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

    #[test]
    fn a_record_above_the_buffer_size_waits_for_the_whole_share() {
        let total = Arc::new(Semaphore::new(800));
        let buffer = TopicBuffer::new(total.clone(), 800);
        assert!(buffer.try_reserve(1));
        let mut large = Box::pin(buffer.reserve(5_000));
        assert!((&mut large).now_or_never().is_none());
        buffer.release(1);
        assert!(large.now_or_never().is_some());
        assert_eq!(total.available_permits(), 100);
        buffer.release(5_000);
        assert_eq!(total.available_permits(), 800);
    }
}
