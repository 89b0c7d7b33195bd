//! The decoded and converted batches that all readers and queue groups of a node share.
//!
//! The least recently used batch is evicted when another needs its memory. Its *remainders*, the next records of each of its
//! readers, stay: with more tenants or readers than cached batches, each record would otherwise cost a whole batch.

use super::FetchedBatch;
use super::decoded::DecodedBatch;
use crate::memory::{ReadMemory, Reservation, Stage};
use flotilla_types::{ChunkId, Monotonic, Offset, ShardId, Term};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How long unused entries stay.
pub(super) const BATCH_TTL: Duration = Duration::from_secs(5);
const REMAINDER_TTL: Duration = Duration::from_secs(300);

/// The kind of an entry, and what it was derived from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Version {
    /// Committed records, in this term of the leader and with this last chunk and number of chunks.
    Decoded(Term, Option<(ChunkId, usize)>),
    /// The stored batch with this term, record count and checksum.
    Converted(Term, u32, u32),
}

pub(super) type Key = (ShardId, Version, Offset);

#[derive(Clone, Debug)]
pub(super) enum Value {
    Decoded(Arc<DecodedBatch>),
    Converted(Arc<[FetchedBatch]>, Arc<Reservation>),
}

impl Value {
    fn memory(&self) -> &Reservation {
        match self {
            Self::Decoded(batch) => &batch.memory,
            Self::Converted(_, memory) => memory,
        }
    }
}

/// Held while a value is built. Concurrent readers receive the value through it, even if it is evicted at once.
pub(super) type Build = tokio::sync::Mutex<Option<Value>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Class {
    Large,
    Batch,
    Remainder,
}

#[derive(Debug)]
struct Entry {
    value: Value,
    rank: (Class, u64),
    used: Monotonic,
}

#[derive(Debug)]
pub(super) struct Cache {
    memory: ReadMemory,
    /// The decoded entries of a version do not overlap.
    entries: BTreeMap<Key, Entry>,
    by_use: BTreeMap<(Class, u64), Key>,
    uses: u64,
    remainder_bytes: usize,
    builds: BTreeMap<Key, Weak<Build>>,
}

impl Cache {
    pub fn new(memory: ReadMemory) -> Self {
        let (entries, by_use, builds) = Default::default();
        Self { memory, entries, by_use, uses: 0, remainder_bytes: 0, builds }
    }

    /// The whole batch that starts at the key's offset.
    pub fn get(&mut self, key: Key, now: Monotonic) -> Option<Value> {
        let entry = self.entries.get_mut(&key)?;
        self.by_use.remove(&entry.rank);
        self.uses += 1;
        (entry.rank.1, entry.used) = (self.uses, now);
        self.by_use.insert(entry.rank, key);
        Some(entry.value.clone())
    }

    /// The batch or remainder that spans the key's offset.
    pub fn find(&mut self, key @ (shard, version, offset): Key, now: Monotonic) -> Option<Arc<DecodedBatch>> {
        let (&found, entry) = self.entries.range((shard, version, Offset(0))..=key).next_back()?;
        let Value::Decoded(batch) = &entry.value else { return None };
        let batch = (offset < batch.end).then(|| Arc::clone(batch))?;
        self.get(found, now).map(|_| batch)
    }

    pub fn build(&mut self, key: Key) -> Arc<Build> {
        self.builds.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let build = Arc::default();
            self.builds.insert(key, Arc::downgrade(&build));
            build
        })
    }

    pub fn insert(&mut self, key @ (shard, version, _): Key, value: &Value, now: Monotonic) {
        while let Value::Decoded(batch) = value
            && let Some((&within, _)) = self.entries.range(key..(shard, version, batch.end)).next()
            && let Some(Value::Decoded(replaced)) = self.remove(within)
        {
            batch.inherit_positions(&replaced);
        }
        self.builds.remove(&key);
        let class = if value.memory().is_large() { Class::Large } else { Class::Batch };
        self.add(key, value.clone(), class, now);
        value.memory().wake_waiter();
    }

    /// Evicts one entry in favor of a buffer of this size. Returns false if there is none.
    pub fn evict_for(&mut self, bytes: usize) -> bool {
        let oldest = if self.memory.is_large(bytes) {
            self.oldest(Class::Large)
        } else {
            self.oldest(Class::Batch).or_else(|| self.oldest(Class::Remainder))
        };
        oldest.map(|key| self.evict(key)).is_some()
    }

    /// Evicts up to `limit` unused entries. Returns whether there may be more.
    pub fn expire(&mut self, now: Monotonic, mut limit: usize) -> bool {
        for (class, ttl) in
            [(Class::Large, BATCH_TTL), (Class::Batch, BATCH_TTL), (Class::Remainder, REMAINDER_TTL)]
        {
            while let Some(key) =
                self.oldest(class).filter(|key| limit > 0 && now.since(self.entries[key].used) >= ttl)
            {
                self.evict(key);
                limit -= 1;
            }
        }
        self.builds.retain(|_, build| build.strong_count() > 0);
        limit == 0
    }

    fn oldest(&self, class: Class) -> Option<Key> {
        self.by_use.range((class, 0)..(class, u64::MAX)).next().map(|(_, key)| *key)
    }

    fn evict(&mut self, key @ (shard, version, _): Key) {
        let Entry { rank: (class, _), used, .. } = self.entries[&key];
        let Some(Value::Decoded(batch)) = self.remove(key).filter(|_| class != Class::Remainder) else {
            return;
        };
        for remainder in batch.remainders(&self.memory) {
            let key = (shard, version, remainder.base_offset);
            self.add(key, Value::Decoded(Arc::new(remainder)), Class::Remainder, used);
        }
        while self.remainder_bytes > self.memory.capacity(Stage::Decoded) / 4 * 3
            && let Some(oldest) = self.oldest(Class::Remainder)
        {
            self.remove(oldest);
        }
    }

    fn add(&mut self, key: Key, value: Value, class: Class, used: Monotonic) {
        self.remove(key);
        if class == Class::Remainder {
            self.remainder_bytes += value.memory().bytes();
        }
        self.uses += 1;
        self.by_use.insert((class, self.uses), key);
        self.entries.insert(key, Entry { value, rank: (class, self.uses), used });
    }

    fn remove(&mut self, key: Key) -> Option<Value> {
        let Entry { value, rank, .. } = self.entries.remove(&key)?;
        self.by_use.remove(&rank);
        if rank.0 == Class::Remainder {
            self.remainder_bytes -= value.memory().bytes();
        }
        Some(value)
    }
}
