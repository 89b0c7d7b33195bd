//! What a reader of old records will ask for next, read from disk while its last answer is on the way.

use super::source::Stored;
use crate::memory::{ReadMemory, Reservation, Stage};
use flotilla_types::{Offset, ShardId};
use parking_lot::Mutex;
use std::time::Duration;
use tokio::sync::oneshot;

/// Reads that wait for their readers at once.
const READS_MAX: usize = 16;
/// How long one waits. A reader that comes later pays for a read of its own.
pub(super) const WAIT_MAX: Duration = Duration::from_millis(500);
/// The number of consecutive reads after which a thread returns to the pool.
const CHAIN_MAX: usize = 8;
/// The memory of one read. A larger batch is not read ahead.
pub(super) const RESERVED_BYTES: usize = 5 << 18;

/// Reads that were begun before anybody asked.
#[derive(Debug)]
pub(crate) struct Ahead(Mutex<Vec<Begun>>, ReadMemory);

#[derive(Debug)]
struct Begun {
    shard: ShardId,
    from: Offset,
    batches: oneshot::Receiver<Stored>,
    _memory: Reservation,
}

impl Ahead {
    pub fn new(memory: ReadMemory) -> Self {
        Self(Mutex::default(), memory)
    }

    /// Where to send the batches from `from` on. `None`: they are being read, or enough others are.
    pub fn begin(&self, shard: ShardId, from: Offset) -> Option<oneshot::Sender<Stored>> {
        let mut reads = self.0.lock();
        if reads.len() >= READS_MAX || reads.iter().any(|read| read.is(shard, from)) {
            return None;
        }
        let (tell, batches) = oneshot::channel();
        reads.push(Begun {
            shard,
            from,
            batches,
            _memory: self.1.try_reserve(Stage::Ahead, RESERVED_BYTES)?,
        });
        Some(tell)
    }

    /// Performs a read that [`Self::begin`] has registered. A reader that is already waiting for the result is faster than
    /// the disk, so the next read follows at once, without two thread switches. Returns the start of the last read.
    pub fn run(
        &self,
        shard: ShardId,
        mut from: Offset,
        mut sender: oneshot::Sender<Stored>,
        mut read: impl FnMut(Offset) -> Option<Stored>,
    ) -> Offset {
        for count in 1..=CHAIN_MAX {
            let Some(stored) = read(from) else { break };
            let is_awaited = !self.0.lock().iter().any(|read| read.is(shard, from)) && !sender.is_closed();
            let continues = is_awaited && stored.next_weight > 0 && count < CHAIN_MAX;
            let next = stored.batches.last().filter(|_| continues).and_then(|last| {
                let end = last.end_offset().max(stored.sparse_end);
                Some((end, self.begin(shard, end)?))
            });
            drop(sender.send(stored));
            let Some(next) = next else { break };
            (from, sender) = next;
        }
        from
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
    use crate::fetch::tail::tests::batch;

    const SHARD: ShardId = ShardId(1024);

    fn new_ahead() -> Ahead {
        Ahead::new(ReadMemory::new(1 << 30, crate::Metrics::default()))
    }

    #[tokio::test]
    async fn a_read_is_taken_once_and_one_that_failed_is_none() {
        let ahead = new_ahead();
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
    fn reads_continue_only_while_a_reader_waits() {
        // Pages that the reader waits for, pages in the log, and pages read.
        for (awaited, stored, expected) in [(0, 99, 1), (3, 99, 4), (99, 2, 2), (99, 99, CHAIN_MAX as u64)] {
            let (ahead, mut taken) = (new_ahead(), Vec::new());
            let last = ahead.run(SHARD, Offset(0), ahead.begin(SHARD, Offset(0)).unwrap(), |from| {
                if from.get() < awaited {
                    taken.extend(ahead.remove(SHARD, from));
                }
                let next_weight = usize::from(from.get() + 1 < stored);
                Some(Stored { batches: vec![batch(from.get(), 1, 0)], next_weight, ..Stored::default() })
            });
            taken.extend(ahead.remove(SHARD, last));
            let pages =
                taken.iter_mut().map(|read| read.batches.try_recv().unwrap().batches[0].base_offset.get());
            assert_eq!(pages.collect::<Vec<_>>(), (0..expected).collect::<Vec<_>>());
            assert!(ahead.0.lock().is_empty());
        }
    }

    #[test]
    fn no_more_reads_are_begun_than_may_wait() {
        let ahead = new_ahead();
        let begun = (0..100).filter_map(|from| ahead.begin(SHARD, Offset(from)));
        assert_eq!(begun.count(), READS_MAX);
        ahead.forget(SHARD, Offset(0));
        assert!(ahead.begin(SHARD, Offset(100)).is_some());
    }
}
