//! Notices a leader whose writes wait without a commit.
//!
//! Its node may work while the shard does not: openraft's core stops when it waits for a hung disk. The leader then drops its
//! claim, so that the followers elect another.

use crate::shard::Shard;
use flotilla_types::{LogId, Monotonic};
use std::time::Duration;

#[derive(Debug, Default)]
pub(crate) struct Watchdog {
    /// The last applied entry, and since when writes have waited behind it.
    waiting: Option<(Option<LogId>, Monotonic)>,
    /// For how long the core has not responded to a probe. Counted in visits, which a busy runtime delays as well.
    probe_age: Option<Duration>,
    pub is_hung: bool,
}

impl Shard {
    /// Leader only: for how long writes have waited without any commit.
    pub fn commit_wait(&self) -> Option<Duration> {
        let (applied, since) = self.watchdog.lock().waiting?;
        (applied == self.progress().applied).then(|| self.links.now().since(since))
    }

    /// Called once per heartbeat interval.
    pub(crate) fn check_commits(&self, leads: bool) {
        let (config, applied) = (&self.links.config, self.progress().applied);
        let has_writes = leads && (self.last_if_applied().is_none() || !self.gate.lock().is_empty());
        let mut watchdog = self.watchdog.lock();
        let unchanged = watchdog.waiting.filter(|(before, _)| has_writes && *before == applied);
        watchdog.waiting = unchanged.or_else(|| has_writes.then(|| (applied, self.links.now())));
        if let Some(age) = &mut watchdog.probe_age {
            *age += config.heartbeat();
        } else if unchanged.is_some()
            && let Some(shard) = self.me.upgrade()
        {
            watchdog.probe_age = Some(Duration::ZERO);
            self.runtime.spawn(async move {
                let _ = shard.raft.with_raft_state(|_| ()).await;
                shard.watchdog.lock().probe_age = None;
            });
        }
        let is_hung = watchdog.probe_age >= Some(config.liveness_timeout()) && !self.is_majority(|_| false);
        if std::mem::replace(&mut watchdog.is_hung, is_hung) != is_hung {
            drop(watchdog);
            self.announce();
        }
    }
}
