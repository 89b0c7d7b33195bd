//! Followers that serve readers. They receive the commit index without [pacing](crate::network), because their readers wait
//! for it.

use crate::shard::Shard;
use flotilla_types::{LogIndex, Monotonic, NodeId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;

/// A leader's state. It has at most one entry per node.
#[derive(Debug, Default)]
pub(crate) struct Readers(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    until: BTreeMap<NodeId, Monotonic>,
    /// The highest commit index that was sent without pacing.
    sent: Option<LogIndex>,
}

impl Readers {
    /// Whether `commit` must be sent to the node at once.
    pub fn expedites(&self, node: NodeId, commit: Option<LogIndex>, now: Monotonic) -> bool {
        let mut state = self.0.lock();
        let has_readers = state.until.get(&node).is_some_and(|until| now < *until);
        if has_readers {
            state.sent = state.sent.max(commit);
        }
        has_readers
    }
}

impl Shard {
    /// Leader only: for this time, sends each new commit index to the follower at once.
    pub fn expedite_commits(&self, follower: NodeId, time: Duration) {
        self.acknowledgements.readers.0.lock().until.insert(follower, self.links.now().plus(time));
    }

    /// Leader only: the last entry that a reader may have seen on a follower. The leader may apply it later than that.
    pub fn exposed_index(&self) -> Option<LogIndex> {
        let committed = self.log.committed().map(|id| LogIndex(id.index));
        let state = self.acknowledgements.readers.0.lock();
        if state.until.is_empty() { None } else { state.sent.max(committed) }
    }

    /// Whether this replica has applied the entry.
    pub fn has_applied(&self, index: LogIndex) -> bool {
        self.progress().applied.is_some_and(|applied| applied.index >= index)
    }

    /// Waits until this replica has applied the entry. Never returns if the replica stops before that.
    #[crate::boxed]
    pub async fn await_applied(&self, index: LogIndex) {
        let mut progress = self.watch_progress();
        progress.wait_for(|now| now.applied.is_some_and(|applied| applied.index >= index)).await.ok();
    }
}
