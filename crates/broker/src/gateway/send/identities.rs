//! The producer IDs with which this node stores the records of its callers.
//!
//! A batch has its ID to itself within its partition, and starts a new epoch at sequence 0. The partition therefore
//! recognizes a retry, and rejects a delayed copy once the ID has been used again. The node keeps no sequences, and a
//! partition has at most [`IDS`] producers for each start of a node, which expire like any other.

use crate::core::Core;
use flotilla_types::{ProducerEpoch, ProducerId, ProducerStamp, Sequence, ShardId};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use tokio::sync::Semaphore;

/// The batches that a node has in flight to one partition. Further ones wait.
const IDS: u32 = u64::BITS;
/// Unused entries are removed when there are this many.
const ENTRIES_MAX: usize = 1024;

#[derive(Default)]
pub(in crate::gateway) struct Identities {
    /// Random, and far above the IDs that the controller allocates.
    first_id: OnceLock<u64>,
    next_epoch: AtomicU64,
    partitions: Mutex<HashMap<ShardId, Weak<Pool>>>,
}

struct Pool {
    available: Semaphore,
    /// One bit for each ID.
    in_use: Mutex<u64>,
}

/// An ID, which is returned when this is dropped.
pub(super) struct Identity<'a> {
    id: ProducerId,
    bit: u32,
    pool: Arc<Pool>,
    next_epoch: &'a AtomicU64,
}

impl Identities {
    pub(super) async fn acquire(&self, core: &Core, shard: ShardId) -> Identity<'_> {
        let pool = self.pool(shard);
        pool.available.acquire().await.expect("the semaphore is never closed").forget();
        let bit = {
            let mut in_use = pool.in_use.lock();
            let bit = in_use.trailing_ones();
            *in_use |= 1 << bit;
            bit
        };
        let first = self
            .first_id
            .get_or_init(|| (1 << 62) | ((core.random.bits() ^ core.clock.wall() as u64) << 8 >> 2));
        Identity { id: ProducerId(first + u64::from(bit)), bit, pool, next_epoch: &self.next_epoch }
    }

    fn pool(&self, shard: ShardId) -> Arc<Pool> {
        let mut partitions = self.partitions.lock();
        if let Some(pool) = partitions.get(&shard).and_then(Weak::upgrade) {
            return pool;
        }
        if partitions.len() >= ENTRIES_MAX {
            partitions.retain(|_, pool| pool.strong_count() > 0);
        }
        let pool = Arc::new(Pool { available: Semaphore::new(IDS as usize), in_use: Mutex::new(0) });
        partitions.insert(shard, Arc::downgrade(&pool));
        pool
    }
}

impl Identity<'_> {
    pub fn next_stamp(&self) -> ProducerStamp {
        let epoch = ProducerEpoch(self.next_epoch.fetch_add(1, Ordering::Relaxed));
        ProducerStamp { id: self.id, epoch, base_sequence: Sequence(0) }
    }
}

impl Drop for Identity<'_> {
    fn drop(&mut self) {
        *self.pool.in_use.lock() &= !(1 << self.bit);
        self.pool.available.add_permits(1);
    }
}
