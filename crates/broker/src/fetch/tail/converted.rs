//! A cache of batches that were converted for readers of the other API. It serves several readers of one batch, and one
//! reader that needs several responses for a large batch.

use super::FetchedBatch;
use flotilla_types::{Offset, ShardId, Term};
use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

/// The approximate memory of an entry, apart from its batches' weight.
const ENTRY_OVERHEAD: usize = 256;

/// Identifies a stored batch. The term distinguishes offsets that are reused after a forced recovery, and the
/// record count the versions that compaction leaves of a batch.
type Key = (ShardId, Offset, Term, u32, u32);

/// Evicts in insertion order. The newest entry is kept even if it exceeds the limit.
#[derive(Debug)]
pub(crate) struct Converted {
    entries: Mutex<Entries>,
    max_bytes: usize,
}

#[derive(Debug, Default)]
struct Entries {
    batches: HashMap<Key, Arc<[FetchedBatch]>>,
    /// Each key with the size of its entry.
    order: VecDeque<(Key, usize)>,
    bytes: usize,
}

impl Converted {
    pub fn new(max_bytes: usize) -> Self {
        Self { entries: Mutex::default(), max_bytes }
    }

    pub fn get(&self, shard: ShardId, stored: &FetchedBatch) -> Option<Arc<[FetchedBatch]>> {
        self.entries.lock().batches.get(&key(shard, stored)).cloned()
    }

    pub fn insert(&self, shard: ShardId, stored: &FetchedBatch, pieces: Arc<[FetchedBatch]>) {
        let key = key(shard, stored);
        let bytes = ENTRY_OVERHEAD + pieces.iter().map(FetchedBatch::weight).sum::<usize>();
        let mut entries = self.entries.lock();
        if entries.batches.insert(key, pieces).is_some() {
            return;
        }
        entries.bytes += bytes;
        while entries.bytes > self.max_bytes
            && let Some((oldest, size)) = entries.order.pop_front()
        {
            entries.batches.remove(&oldest);
            entries.bytes -= size;
        }
        entries.order.push_back((key, bytes));
    }
}

fn key(shard: ShardId, stored: &FetchedBatch) -> Key {
    (shard, stored.base_offset, stored.term, stored.header.record_count, stored.header.crc32c)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fetch::tail::tests::batch;

    #[test]
    fn the_oldest_entries_are_evicted_and_the_newest_is_kept() {
        let (cache, shard) = (Converted::new(3000), ShardId(1024));
        for (offset, bytes, expected) in [
            (0, 1000, vec![0]),
            (0, 1000, vec![0]),
            (1, 1000, vec![0, 1]),
            (2, 1000, vec![1, 2]),
            (3, 9000, vec![3]),
        ] {
            cache.insert(shard, &batch(offset, 1, 0), Arc::from([batch(offset, 1, bytes)]));
            let cached: Vec<u64> =
                (0..4).filter(|at| cache.get(shard, &batch(*at, 1, 0)).is_some()).collect();
            assert_eq!(cached, expected);
        }
    }
}
