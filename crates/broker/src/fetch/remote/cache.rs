//! The downloaded ranges of remote chunks. Downloads in flight count too, so the cache bounds the memory of all remote reads.
//!
//! A range that its reader has passed is evicted first. One that a reader still needs is protected for a while, because many
//! readers would otherwise evict each other's ranges and download them again.

use crate::core::objects::RANGE_BYTES;
use bytes::Bytes;
use flotilla_store::BucketError;
use flotilla_types::{ChunkId, Monotonic, ShardId};
use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::time::Duration;

/// How long a failure is returned before the range is requested again.
const FAILURE_TTL: Duration = Duration::from_secs(1);
/// How long an unread range is protected from a range that is needed now.
const PROTECTED_FOR: Duration = Duration::from_secs(2);
/// A reader counts as active for this long, during which read-ahead does not evict its ranges.
const ACTIVE_FOR: Duration = Duration::from_secs(15);
/// The least that an entry counts, which limits their number.
const ENTRY_MIN_BYTES: u64 = 64 << 10;
/// A reader's share of the cache fits this many ranges: the current one, those ahead of it, and a reserve.
const RANGES_PER_READER: u64 = 5;

pub(super) type Object = (ShardId, ChunkId);
/// A chunk, and the start and the end of the bytes.
pub(super) type Key = (Object, u64, u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    Now,
    Ahead,
}

#[derive(Debug)]
pub(super) struct Cache {
    limit: u64,
    entries: BTreeMap<Key, Entry>,
    /// When each chunk with a sequential reader was last read.
    readers: BTreeMap<Object, Monotonic>,
}

#[derive(Debug)]
struct Entry {
    /// `None` while it is in flight.
    result: Option<Result<Bytes, BucketError>>,
    used: Monotonic,
    /// Whether a reader has passed its end, or has received its failure.
    is_read: bool,
}

fn weight((_, start, end): &Key) -> u64 {
    (end - start).max(ENTRY_MIN_BYTES)
}

fn keys_of(object: Object) -> RangeInclusive<Key> {
    (object, 0, 0)..=(object, u64::MAX, u64::MAX)
}

impl Cache {
    pub fn new(limit: u64) -> Self {
        Self { limit, entries: BTreeMap::new(), readers: BTreeMap::new() }
    }

    /// Registers a sequential reader, and returns the size of its ranges.
    pub fn add_reader(&mut self, object: Object, now: Monotonic) -> u64 {
        self.readers.insert(object, now);
        (self.limit / RANGES_PER_READER / self.readers.len() as u64).clamp(ENTRY_MIN_BYTES, RANGE_BYTES)
    }

    /// An entry that has or will have all of `bytes`.
    pub fn find(&mut self, object: Object, bytes: &Range<u64>, now: Monotonic) -> Option<Key> {
        let mut candidates = self.entries.range_mut((object, 0, 0)..=(object, bytes.start, u64::MAX));
        let (&key, entry) = candidates.rfind(|((_, _, end), _)| *end >= bytes.end)?;
        if !matches!(entry.result, Some(Err(_))) {
            entry.used = now;
        } else if now.since(entry.used) >= if entry.is_read { FAILURE_TTL } else { PROTECTED_FOR } {
            self.entries.remove(&key);
            return None;
        }
        Some(key)
    }

    /// `None` while the download is in flight.
    pub fn content(&mut self, key: Key) -> Option<Result<Bytes, BucketError>> {
        let entry = self.entries.get_mut(&key)?;
        entry.is_read = entry.result.as_ref()?.is_err();
        entry.result.clone()
    }

    /// Adds an entry in flight, if enough can be evicted. Read-ahead leaves a quarter of the cache to other reads. A range
    /// above the limit fits into an empty cache.
    pub fn reserve(&mut self, key: Key, need: Need, now: Monotonic) -> bool {
        let (protection, available) = match need {
            Need::Now => (PROTECTED_FOR, self.limit.max(weight(&key))),
            Need::Ahead => (ACTIVE_FOR, self.limit / 4 * 3),
        };
        let is_evictable =
            |entry: &Entry| entry.result.is_some() && (entry.is_read || now.since(entry.used) >= protection);
        let (mut total, mut protected) = (weight(&key), weight(&key));
        for (other, entry) in &self.entries {
            total += weight(other);
            protected += if is_evictable(entry) { 0 } else { weight(other) };
        }
        if protected > available {
            return false;
        }
        while total > self.limit {
            let evictable = self.entries.iter().filter(|(_, entry)| is_evictable(entry));
            let Some((&evicted, _)) = evictable.min_by_key(|(_, entry)| (!entry.is_read, entry.used)) else {
                break;
            };
            self.entries.remove(&evicted);
            total -= weight(&evicted);
        }
        self.entries.insert(key, Entry { result: None, used: now, is_read: false });
        true
    }

    pub fn complete(&mut self, key: Key, result: Result<Bytes, BucketError>, now: Monotonic) {
        self.entries.insert(key, Entry { result: Some(result), used: now, is_read: false });
    }

    pub fn mark_read(&mut self, key: Key) {
        self.entries.entry(key).and_modify(|entry| entry.is_read = true);
    }

    /// The reader has reached the end of the chunk.
    pub fn remove_reader(&mut self, object: Object) {
        self.readers.remove(&object);
    }

    /// Drops the ranges of a corrupt chunk.
    pub fn discard(&mut self, object: Object) {
        self.entries.extract_if(keys_of(object), |_, entry| entry.result.is_some()).for_each(drop);
    }

    pub fn evict_idle(&mut self, idle: Duration, now: Monotonic) {
        self.entries.retain(|_, entry| entry.result.is_none() || now.since(entry.used) < idle);
        self.readers.retain(|_, used| now.since(*used) < ACTIVE_FOR);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::Term;

    #[test]
    fn downloads_in_flight_count_toward_the_limit_and_read_ranges_are_evicted_first() {
        let (mut cache, start) = (Cache::new(4 * ENTRY_MIN_BYTES), Monotonic(Duration::ZERO));
        let later = start.plus(PROTECTED_FOR);
        let key = |number| ((ShardId(1), ChunkId { term: Term(1), number }), 0, 10);
        assert_eq!((0..1000).filter(|number| cache.reserve(key(*number), Need::Now, later)).count(), 4);
        for number in [1, 2] {
            cache.complete(key(number), Ok(Bytes::new()), start);
        }
        assert!(!cache.reserve(key(4), Need::Now, start), "their readers have had no time");
        assert!(!cache.reserve(key(4), Need::Ahead, later), "read-ahead keeps a range in use");
        cache.mark_read(key(2));
        for (added, expected) in [(4, [0, 1, 3, 4]), (5, [0, 3, 4, 5])] {
            assert!(cache.reserve(key(added), Need::Now, later));
            assert_eq!(cache.entries.keys().map(|key| key.0.1.number).collect::<Vec<_>>(), expected);
        }
    }
}
