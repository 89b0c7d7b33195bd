//! Limits the memory of the entries from each peer that wait for the disk.
//!
//! At the limit, the peer's data connections are not read, which delays all their shards. The limit therefore does not
//! follow a slow disk. The senders' [budgets](crate::network::budget) do, and stay below it.

use flotilla_types::NodeId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::Notify;

/// Enough to keep a fast disk busy.
const BYTES_MAX: usize = 64 << 20;

#[derive(Debug, Default)]
pub(crate) struct Backlogs(Mutex<BTreeMap<NodeId, Arc<Backlog>>>);

/// The append requests from one peer whose entries are not synced.
#[derive(Debug, Default)]
struct Backlog {
    bytes: AtomicUsize,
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
        let Backlog { bytes, released } = &*self.backlog;
        if bytes.fetch_sub(self.bytes, Ordering::SeqCst) >= BYTES_MAX {
            released.notify_waiters();
        }
    }
}

impl Backlog {
    fn is_full(&self) -> bool {
        self.bytes.load(Ordering::SeqCst) >= BYTES_MAX
    }
}

impl Backlogs {
    fn of(&self, peer: NodeId) -> Arc<Backlog> {
        self.0.lock().entry(peer).or_default().clone()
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
    fn each_peer_has_its_own_limit() {
        let (backlogs, peer) = (Backlogs::default(), NodeId(2));
        let (first, _second) = (backlogs.add(peer, BYTES_MAX / 2), backlogs.add(peer, BYTES_MAX / 2));
        assert!(backlogs.is_full(peer) && !backlogs.is_full(NodeId(3)));
        let mut room = Box::pin(backlogs.room(peer));
        assert!((&mut room).now_or_never().is_none());
        drop(first);
        assert!(room.now_or_never().is_some(), "a commit has completed");
    }
}
