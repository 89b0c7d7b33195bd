//! Limits the entries from each peer that wait for the disk.
//!
//! Each shard bounds its own, but a node may be behind in hundreds of shards. Its votes and the entries of its own leaders
//! wait behind all of them, so the limit follows the disk's bandwidth.

use flotilla_store::DiskLoad;
use flotilla_types::NodeId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::Notify;

/// Enough to keep a fast disk busy.
const BYTES_MAX: usize = 64 << 20;
/// On a slower disk: the commit that is being written, and the next one.
const COMMITS: usize = 2;

#[derive(Debug)]
pub(crate) struct Backlogs {
    limit: Arc<AtomicUsize>,
    peers: Mutex<BTreeMap<NodeId, Arc<Backlog>>>,
}

/// The append requests from one peer whose entries are not synced.
#[derive(Debug)]
struct Backlog {
    bytes: AtomicUsize,
    limit: Arc<AtomicUsize>,
    released: Notify,
}

/// One request's part of a backlog, until it is dropped.
#[derive(Debug)]
pub(super) struct Unsynced {
    backlog: Arc<Backlog>,
    bytes: usize,
}

impl Drop for Unsynced {
    fn drop(&mut self) {
        let Backlog { bytes, limit, released } = &*self.backlog;
        if bytes.fetch_sub(self.bytes, Ordering::SeqCst) >= limit.load(Ordering::SeqCst) {
            released.notify_waiters();
        }
    }
}

impl Backlog {
    fn is_full(&self) -> bool {
        self.bytes.load(Ordering::SeqCst) >= self.limit.load(Ordering::SeqCst)
    }
}

impl Default for Backlogs {
    fn default() -> Self {
        Self { limit: Arc::new(AtomicUsize::new(BYTES_MAX)), peers: Mutex::default() }
    }
}

impl Backlogs {
    pub fn adapt(&self, load: DiskLoad) {
        let limit = load.commit_bytes.map_or(BYTES_MAX, |bytes| (COMMITS * bytes).min(BYTES_MAX));
        if self.limit.swap(limit, Ordering::SeqCst) < limit {
            self.peers.lock().values().for_each(|backlog| backlog.released.notify_waiters());
        }
    }

    fn of(&self, peer: NodeId) -> Arc<Backlog> {
        let new =
            || Backlog { bytes: AtomicUsize::new(0), limit: self.limit.clone(), released: Notify::new() };
        self.peers.lock().entry(peer).or_insert_with(|| Arc::new(new())).clone()
    }

    pub(super) fn add(&self, peer: NodeId, bytes: usize) -> Unsynced {
        let backlog = self.of(peer);
        backlog.bytes.fetch_add(bytes, Ordering::SeqCst);
        Unsynced { backlog, bytes }
    }

    pub fn is_full(&self, peer: NodeId) -> bool {
        self.of(peer).is_full()
    }

    /// Waits until the peer's backlog is below the limit.
    pub async fn room(&self, peer: NodeId) {
        let backlog = self.of(peer);
        loop {
            let released = backlog.released.notified();
            if !backlog.is_full() {
                return;
            }
            released.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn a_slow_disk_accepts_two_commits_from_each_peer() {
        let (backlogs, peer) = (Backlogs::default(), NodeId(2));
        let slow = DiskLoad { commit_bytes: Some(1 << 20), ..DiskLoad::default() };
        let (first, _second) = (backlogs.add(peer, 1 << 20), backlogs.add(peer, 1 << 20));
        let wait = || {
            backlogs.adapt(slow);
            assert!(backlogs.is_full(peer) && !backlogs.is_full(NodeId(3)));
            let mut room = Box::pin(backlogs.room(peer));
            assert!((&mut room).now_or_never().is_none());
            room
        };
        let room = wait();
        backlogs.adapt(DiskLoad::default());
        assert!(room.now_or_never().is_some(), "the disk is fast again");
        let room = wait();
        drop(first);
        assert!(room.now_or_never().is_some(), "a commit has completed");
    }
}
