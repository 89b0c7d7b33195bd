//! Measures for how long a leader's writes have waited without a commit.

use crate::shard::Shard;
use flotilla_types::{LogId, Monotonic};
use parking_lot::Mutex;
use std::time::Duration;

/// The last applied entry, and since when writes have waited behind it.
#[derive(Debug, Default)]
pub(crate) struct CommitWait(Mutex<Option<(Option<LogId>, Monotonic)>>);

impl Shard {
    /// Leader only: for how long writes have waited without any commit.
    pub fn commit_wait(&self) -> Option<Duration> {
        let (applied, since) = (*self.commit_wait.0.lock())?;
        (applied == self.progress().applied).then(|| self.links.now().since(since))
    }

    /// Called once per heartbeat interval.
    pub(crate) fn check_commits(&self, leads: bool) {
        let applied = self.progress().applied;
        let has_writes = leads && (self.last_if_applied().is_none() || !self.gate.lock().is_empty());
        let mut waiting = self.commit_wait.0.lock();
        let unchanged = waiting.filter(|(before, _)| has_writes && *before == applied);
        *waiting = unchanged.or_else(|| has_writes.then(|| (applied, self.links.now())));
    }
}
