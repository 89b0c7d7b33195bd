//! A cache of the recent batches of each partition, for consumers near the end of the log.
//!
//! The applier adds a batch before the high watermark advances, so a reader finds every visible batch here or in the store.
//! The oldest batch of the node is evicted first, but never before the store can read it. Bodies are shared, not copied.
//! Locks are held briefly, and never across an `await`.

pub use flotilla_types::StoredBatch as FetchedBatch;

use crate::telemetry::metrics::Metrics;
use flotilla_types::{Offset, ShardId, TimestampMs};
use parking_lot::{Mutex, RwLock};
use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};

/// Recent batches of all partitions of a node.
#[derive(Debug)]
pub struct Tail {
    shards: RwLock<HashMap<ShardId, Arc<Mutex<Recent>>>>,
    /// Adds to `order` without a lock, because the appliers of all shards do so.
    arrivals: mpsc::Sender<(ShardId, usize)>,
    order: Mutex<Order>,
    bytes: AtomicUsize,
    limit: usize,
    metrics: Metrics,
}

/// The eviction order: one entry per batch, oldest first.
#[derive(Debug)]
struct Order {
    shards: VecDeque<ShardId>,
    /// Shards and their numbers of new batches, which follow those in `shards`.
    arrivals: mpsc::Receiver<(ShardId, usize)>,
}

impl Order {
    fn current(&mut self) -> &mut VecDeque<ShardId> {
        self.shards
            .extend(self.arrivals.try_iter().flat_map(|(shard, count)| std::iter::repeat_n(shard, count)));
        &mut self.shards
    }
}

/// One partition's batches in offset order. They come from log entries, so they have no gaps.
#[derive(Debug, Default)]
struct Recent {
    batches: VecDeque<FetchedBatch>,
}

/// The batches that a read found in the cache.
#[derive(Debug)]
pub struct Hit {
    /// In offset order, without gaps.
    pub batches: Vec<FetchedBatch>,
    /// Their size in a response.
    pub bytes: usize,
}

impl Tail {
    /// An empty cache that evicts batches above `limit` bytes.
    pub fn new(limit: usize, metrics: Metrics) -> Self {
        #[expect(clippy::disallowed_methods, reason = "bounded by the number of cached batches")]
        let (arrivals, receiver) = mpsc::channel();
        Self {
            shards: RwLock::default(),
            arrivals,
            order: Mutex::new(Order { shards: VecDeque::new(), arrivals: receiver }),
            bytes: AtomicUsize::new(0),
            limit,
            metrics,
        }
    }

    /// Adds batches that were just applied, in offset order. A gap or an overlap means that the shard's state was replaced,
    /// so its earlier batches are removed.
    pub fn push(&self, shard: ShardId, batches: impl IntoIterator<Item = FetchedBatch>) {
        let recent = self.recent_or_new(shard);
        let (mut added, mut gone, mut count) = (0, 0, 0);
        {
            let mut recent = recent.lock();
            for batch in batches {
                if recent.batches.back().is_some_and(|last| last.end_offset() != batch.base_offset) {
                    gone += recent.weight();
                    recent.batches.clear();
                }
                added += batch.weight();
                count += 1;
                recent.batches.push_back(batch);
            }
            // Under the shard's lock, so that an eviction cannot subtract these bytes first.
            self.bytes.fetch_add(added, Ordering::Relaxed);
            self.bytes.fetch_sub(gone, Ordering::Relaxed);
        }
        if count > 0 {
            let _ = self.arrivals.send((shard, count));
        }
        self.metrics.tail_bytes.set(self.bytes() as i64);
    }

    /// Evicts batches, unless another thread is doing so. `stored_to` returns the offset below which the store can read a shard.
    pub fn evict(&self, stored_to: impl Fn(ShardId) -> Offset) {
        if self.bytes() <= self.limit {
            return;
        }
        let Some(mut order) = self.order.try_lock() else { return };
        while self.bytes() > self.limit {
            let Some(shard) = order.current().pop_front() else { break };
            let Some(recent) = self.recent(shard) else { continue };
            let stored_to = stored_to(shard);
            let mut recent = recent.lock();
            match recent.batches.front() {
                // It was removed when its shard's state was replaced.
                None => {}
                Some(oldest) if oldest.end_offset() <= stored_to => {
                    self.bytes.fetch_sub(oldest.weight(), Ordering::Relaxed);
                    recent.batches.pop_front();
                    self.metrics.tail_evicted.inc();
                }
                Some(_) => {
                    order.shards.push_front(shard);
                    break;
                }
            }
        }
        self.metrics.tail_bytes.set(self.bytes() as i64);
    }

    /// Batches from the one that holds `from` on, all below `bound`, up to `max_bytes`; with `one_fits`, the
    /// first even if it is larger. `None` = `from` is not in memory.
    pub fn read(
        &self,
        shard: ShardId,
        from: Offset,
        bound: Offset,
        max_bytes: usize,
        one_fits: bool,
    ) -> Option<Hit> {
        let recent = self.recent(shard)?;
        let recent = recent.lock();
        if recent.batches.front()?.base_offset > from {
            return None;
        }
        let first = recent.batches.partition_point(|batch| batch.end_offset() <= from);
        let mut hit = Hit { batches: Vec::new(), bytes: 0 };
        for batch in recent.batches.range(first..) {
            let weight = batch.weight();
            if batch.end_offset() > bound
                || (hit.bytes + weight > max_bytes && !(one_fits && hit.batches.is_empty()))
            {
                break;
            }
            hit.bytes += weight;
            hit.batches.push(batch.clone());
        }
        (first < recent.batches.len()).then_some(hit)
    }

    /// The first batch in memory that was appended at `time` or later: offset and time.
    pub(crate) fn at_time(&self, shard: ShardId, time: TimestampMs) -> Option<(Offset, TimestampMs)> {
        let recent = self.recent(shard)?;
        let recent = recent.lock();
        let first = recent.batches.partition_point(|batch| batch.append_time < time);
        recent.batches.get(first).map(|batch| (batch.base_offset, batch.append_time))
    }

    /// First offset that is in memory.
    #[cfg(test)]
    pub(crate) fn start(&self, shard: ShardId) -> Option<Offset> {
        let recent = self.recent(shard)?;
        let recent = recent.lock();
        recent.batches.front().map(|batch| batch.base_offset)
    }

    /// Forgets a shard that left this node.
    pub(crate) fn forget(&self, shard: ShardId) {
        let gone = self.shards.write().remove(&shard);
        let weight = gone.map_or(0, |recent| recent.lock().weight());
        self.bytes.fetch_sub(weight, Ordering::Relaxed);
        self.order.lock().current().retain(|other| *other != shard);
        self.metrics.tail_bytes.set(self.bytes() as i64);
    }

    /// The cached bytes.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    fn recent(&self, shard: ShardId) -> Option<Arc<Mutex<Recent>>> {
        self.shards.read().get(&shard).cloned()
    }

    fn recent_or_new(&self, shard: ShardId) -> Arc<Mutex<Recent>> {
        if let Some(recent) = self.recent(shard) {
            return recent;
        }
        self.shards.write().entry(shard).or_default().clone()
    }
}

impl Recent {
    fn weight(&self) -> usize {
        self.batches.iter().map(FetchedBatch::weight).sum()
    }
}

#[cfg(test)]
pub(crate) mod tests;
