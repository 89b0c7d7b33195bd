//! The missing and damaged chunks of this node. Readers report them, and `chunks` verifies and replaces the files.

use flotilla_types::{ChunkId, Monotonic, ShardId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tokio::sync::Notify;

#[derive(Debug, Default)]
pub(crate) struct ChunkNotices {
    /// Chunks that do not count as stored, with the time of their next verification.
    suspects: Mutex<BTreeMap<ShardId, BTreeMap<ChunkId, Monotonic>>>,
    /// Replicas that have long been unable to copy a missing chunk, with the reason.
    unrepaired: Mutex<BTreeMap<ShardId, String>>,
    changes: Mutex<BTreeMap<ShardId, Change>>,
    changed: Notify,
}

/// Why a replica's files must be compared with its list again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Change {
    /// Ignored for a partition that has never had chunks.
    State,
    Files,
}

impl ChunkNotices {
    /// Requests the verification and repair of a chunk that cannot be read. Idempotent.
    pub fn report(&self, shard: ShardId, chunk: ChunkId) {
        if !self.is_suspect(shard, chunk) {
            self.suspect(shard, chunk, Monotonic::default());
            self.notify(shard, Change::Files);
        }
    }

    pub fn suspect(&self, shard: ShardId, chunk: ChunkId, verify_at: Monotonic) {
        self.suspects.lock().entry(shard).or_default().insert(chunk, verify_at);
    }

    /// The chunk is intact, or no longer listed.
    pub fn resolve(&self, shard: ShardId, chunk: ChunkId) {
        if let Some(chunks) = self.suspects.lock().get_mut(&shard) {
            chunks.remove(&chunk);
        }
    }

    /// The replica was deleted.
    pub fn forget(&self, shard: ShardId) {
        self.suspects.lock().remove(&shard);
        self.unrepaired.lock().remove(&shard);
    }

    pub fn suspects(&self, shard: ShardId) -> BTreeMap<ChunkId, Monotonic> {
        self.suspects.lock().get(&shard).cloned().unwrap_or_default()
    }

    pub fn is_suspect(&self, shard: ShardId, chunk: ChunkId) -> bool {
        self.suspects.lock().get(&shard).is_some_and(|chunks| chunks.contains_key(&chunk))
    }

    /// Whether a chunk of the replica is known to be missing, or may be damaged.
    pub fn is_incomplete(&self, shard: ShardId) -> bool {
        self.suspects.lock().get(&shard).is_some_and(|chunks| !chunks.is_empty())
    }

    /// Returns whether the replica was not reported as unrepaired before.
    pub fn set_unrepaired(&self, shard: ShardId, why: String) -> bool {
        self.unrepaired.lock().insert(shard, why).is_none()
    }

    pub fn clear_unrepaired(&self, shard: ShardId) {
        self.unrepaired.lock().remove(&shard);
    }

    pub fn unrepaired(&self) -> BTreeMap<ShardId, String> {
        self.unrepaired.lock().clone()
    }

    pub fn notify(&self, shard: ShardId, change: Change) {
        self.changes.lock().entry(shard).and_modify(|known| *known = change.max(*known)).or_insert(change);
        self.changed.notify_one();
    }

    /// Waits for a notification, and takes all that are queued.
    pub async fn take_changes(&self) -> BTreeMap<ShardId, Change> {
        self.changed.notified().await;
        std::mem::take(&mut *self.changes.lock())
    }
}
