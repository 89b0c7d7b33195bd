//! Limits how fast replicas catch up, so that they leave disk and network to producers.
//!
//! - The limit is on how fast the lag shrinks. New entries come on top, so a replica catches up under any load.
//! - There is no limit while no records are written through this node.
//! - There is no limit for a shard whose commits wait: its majority may need the replica.

use crate::log_store::LogStore;
use crate::types::{LogId, Types};
use flotilla_types::{Clock, Monotonic};
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// The limit holds for so long after the last record was written.
const WRITES_LINGER: Duration = Duration::from_secs(1);
/// A shard whose last entry is not committed within this time may need the replica.
const COMMIT_WAIT: Duration = Duration::from_millis(50);

/// The rate that all shards of a node share.
#[derive(Debug)]
pub(crate) struct Throttle {
    /// 0 = no limit.
    bytes_per_second: u64,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    limited_until: Monotonic,
    /// When the bytes that were sent so far have had their time.
    free_at: Monotonic,
}

impl Throttle {
    pub fn new(bytes_per_second: u64, clock: Arc<dyn Clock>) -> Self {
        Self { bytes_per_second, clock, state: Mutex::default() }
    }

    /// Records are written here, by a leader or a follower.
    pub fn note_write(&self) {
        self.state.lock().limited_until = self.clock.monotonic().plus(WRITES_LINGER);
    }

    /// Counts bytes that were sent. Returns until when their sender pauses, if the limit holds.
    fn charge(&self, bytes: u64, now: Monotonic) -> Option<Monotonic> {
        let mut state = self.state.lock();
        if self.bytes_per_second == 0 || now >= state.limited_until {
            state.free_at = now;
            return None;
        }
        let time = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        state.free_at = state.free_at.max(now).plus(time);
        Some(state.free_at)
    }
}

/// The pauses of one stream of append requests.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    /// The fewest committed entries that were ever left to send.
    least_lag: Option<u64>,
    paused_until: Option<Monotonic>,
    /// An entry of the leader's log, and by when it should be committed.
    awaited: Option<(Option<LogId>, Monotonic)>,
}

impl Pace {
    /// Charges the part of a request by which the lag shrinks.
    pub fn sent(
        &mut self,
        throttle: &Throttle,
        log: &LogStore,
        request: &AppendEntriesRequest<Types>,
        bytes: usize,
    ) {
        let (Some(last), Some(committed)) = (request.entries.last(), request.leader_commit) else { return };
        let lag = committed.index.saturating_sub(last.log_id.index);
        // The first request is free: openraft probes with a stream of one.
        let before = self.least_lag.unwrap_or(lag);
        self.least_lag = Some(before.min(lag));
        if lag == 0 || lag >= before {
            return;
        }
        let (entries, now) = (request.entries.len() as u64, throttle.clock.monotonic());
        if !self.commits_wait(log, now) {
            self.paused_until = throttle.charge(bytes as u64 * (before - lag).min(entries) / entries, now);
        }
    }

    /// Returns when the next request may go. May be called again after it was dropped.
    pub async fn ready(&mut self, throttle: &Throttle, log: &LogStore) {
        while let Some(until) = self.paused_until {
            let now = throttle.clock.monotonic();
            let left = until.min(throttle.state.lock().limited_until).since(now);
            if left.is_zero() || self.commits_wait(log, now) {
                self.paused_until = None;
            } else {
                tokio::time::sleep(left.min(COMMIT_WAIT)).await;
            }
        }
    }

    fn commits_wait(&mut self, log: &LogStore, now: Monotonic) -> bool {
        match self.awaited {
            Some((entry, due)) if log.committed() < entry => now >= due,
            _ => {
                self.awaited = Some((log.last(), now.plus(COMMIT_WAIT)));
                false
            }
        }
    }
}
