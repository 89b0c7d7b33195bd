//! What a reader of old records will ask for next, read from disk while its last answer is on the way.

use super::source::Stored;
use flotilla_types::{Offset, ShardId};
use parking_lot::Mutex;
use std::time::Duration;
use tokio::sync::oneshot;

/// Reads that wait for their readers at once.
const READS_MAX: usize = 16;
/// How long one waits. A reader that comes later pays for a read of its own.
pub(super) const WAIT_MAX: Duration = Duration::from_millis(500);

/// Reads that were begun before anybody asked.
#[derive(Debug, Default)]
pub(crate) struct Ahead(Mutex<Vec<Begun>>);

#[derive(Debug)]
struct Begun {
    shard: ShardId,
    from: Offset,
    batches: oneshot::Receiver<Stored>,
}

impl Ahead {
    /// Where to send the batches from `from` on. `None`: they are being read, or enough others are.
    pub fn begin(&self, shard: ShardId, from: Offset) -> Option<oneshot::Sender<Stored>> {
        let mut reads = self.0.lock();
        if reads.len() >= READS_MAX || reads.iter().any(|read| read.is(shard, from)) {
            return None;
        }
        let (tell, batches) = oneshot::channel();
        reads.push(Begun { shard, from, batches });
        Some(tell)
    }

    /// The batches from `from` on, once they are read; `None` if they are not, or the read failed.
    pub async fn take(&self, shard: ShardId, from: Offset) -> Option<Stored> {
        let read = self.remove(shard, from)?;
        read.batches.await.ok()
    }

    /// Nobody came for a read. Goes by its place, so it may hit one that was begun there since: its reader reads again.
    pub fn forget(&self, shard: ShardId, from: Offset) {
        drop(self.remove(shard, from));
    }

    fn remove(&self, shard: ShardId, from: Offset) -> Option<Begun> {
        let mut reads = self.0.lock();
        let place = reads.iter().position(|read| read.is(shard, from))?;
        Some(reads.swap_remove(place))
    }
}

impl Begun {
    fn is(&self, shard: ShardId, from: Offset) -> bool {
        (self.shard, self.from) == (shard, from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHARD: ShardId = ShardId(1024);

    #[tokio::test]
    async fn a_read_is_taken_once_and_one_that_failed_is_none() {
        let ahead = Ahead::default();
        assert_eq!(ahead.take(SHARD, Offset(5)).await, None);
        let tell = ahead.begin(SHARD, Offset(5)).unwrap();
        assert!(ahead.begin(SHARD, Offset(5)).is_none(), "it is being read");
        let (taken, told) =
            tokio::join!(ahead.take(SHARD, Offset(5)), async { tell.send(Stored::default()) });
        assert_eq!((taken, told), (Some(Stored::default()), Ok(())));
        assert_eq!(ahead.take(SHARD, Offset(5)).await, None);

        drop(ahead.begin(SHARD, Offset(5)).unwrap());
        assert_eq!(ahead.take(SHARD, Offset(5)).await, None);
    }

    #[test]
    fn no_more_reads_are_begun_than_may_wait() {
        let ahead = Ahead::default();
        let begun = (0..100).filter_map(|from| ahead.begin(SHARD, Offset(from)));
        assert_eq!(begun.count(), READS_MAX);
        ahead.forget(SHARD, Offset(0));
        assert!(ahead.begin(SHARD, Offset(100)).is_some());
    }
}
