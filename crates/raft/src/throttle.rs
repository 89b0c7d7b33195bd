//! Limits how fast replicas catch up, so that they leave disk and network to producers.
//!
//! - The limit is on how fast the lag shrinks. New entries come on top, so a replica catches up under any load.
//! - A peer that receives new replicas has its own budget, which the broker sets. All other peers share the node's budget,
//!   which has no limit while no records are written through this node.
//! - There is no limit for a shard whose commits wait: its majority may need the replica.

use crate::host::Host;
use crate::log_store::LogStore;
use crate::types::{LogId, Types};
use flotilla_types::{Clock, Monotonic, NodeId};
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The limit holds for so long after the last record was written.
const WRITES_LINGER: Duration = Duration::from_secs(1);
/// A shard whose last entry is not committed within this time may need the replica.
const COMMIT_WAIT: Duration = Duration::from_millis(50);
/// No further copy starts while a peer's budget is spent for longer than this.
const START_BACKLOG_MAX: Duration = Duration::from_millis(250);

/// The rates that all shards of a node share.
#[derive(Debug)]
pub(crate) struct Throttle {
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    node: Budget,
    /// The node's budget applies until then.
    limited_until: Monotonic,
    peers: BTreeMap<NodeId, Budget>,
}

#[derive(Debug, Default)]
struct Budget {
    /// 0 = no limit.
    bytes_per_second: u64,
    /// When the bytes that were sent so far have had their time.
    free_at: Monotonic,
}

impl Budget {
    /// Counts bytes that were sent. Returns until when their sender pauses, if there is a limit.
    fn charge(&mut self, bytes: u64, now: Monotonic) -> Option<Monotonic> {
        if self.bytes_per_second == 0 {
            return None;
        }
        let time = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        self.free_at = self.free_at.max(now).plus(time);
        Some(self.free_at)
    }

    /// The new rate also applies to the bytes that have not had their time yet.
    fn set_rate(&mut self, bytes_per_second: u64, now: Monotonic) {
        if bytes_per_second != self.bytes_per_second {
            let backlog = self.free_at.since(now).as_secs_f64() * self.bytes_per_second as f64;
            *self = Self { bytes_per_second, free_at: now };
            self.charge(backlog as u64, now);
        }
    }
}

impl Throttle {
    pub fn new(bytes_per_second: u64, clock: Arc<dyn Clock>) -> Self {
        let node = Budget { bytes_per_second, ..Budget::default() };
        Self { clock, state: Mutex::new(State { node, ..State::default() }) }
    }

    /// Records are written here, by a leader or a follower.
    pub fn note_write(&self) {
        self.state.lock().limited_until = self.clock.monotonic().plus(WRITES_LINGER);
    }

    /// Counts bytes that were sent to `peer`. Returns until when their sender pauses, if a limit holds.
    fn charge(&self, peer: NodeId, bytes: u64, now: Monotonic) -> Option<Monotonic> {
        let mut state = self.state.lock();
        if let Some(budget) = state.peers.get_mut(&peer) {
            return budget.charge(bytes, now);
        }
        if now >= state.limited_until {
            state.node.free_at = now;
            return None;
        }
        state.node.charge(bytes, now)
    }

    /// The latest end of a pause for `peer`. It becomes earlier when a limit is raised or ends.
    fn free_at(&self, peer: NodeId) -> Monotonic {
        let state = self.state.lock();
        state.peers.get(&peer).map_or(state.node.free_at.min(state.limited_until), |budget| budget.free_at)
    }
}

impl Host {
    /// [`Config::catch_up_bytes_per_second`](crate::Config::catch_up_bytes_per_second).
    pub fn catch_up_limit(&self) -> u64 {
        self.links.config.catch_up_bytes_per_second
    }

    /// Gives each of these peers its own catch-up limit in bytes per second, which also holds while no records are
    /// written. 0 means no limit. All other peers share the node's limit.
    pub fn limit_copies(&self, rates: &BTreeMap<NodeId, u64>) {
        let now = self.clock.monotonic();
        let mut state = self.links.throttle.state.lock();
        state.peers.retain(|peer, _| rates.contains_key(peer));
        for (peer, rate) in rates {
            state.peers.entry(*peer).or_default().set_rate(*rate, now);
        }
    }

    /// Counts bytes of a chunk that are sent to `peer` against its catch-up limit. Returns the delay before the next ones.
    pub fn charge_copy(&self, peer: NodeId, bytes: u64) -> Duration {
        let now = self.clock.monotonic();
        self.links.throttle.charge(peer, bytes, now).map_or(Duration::ZERO, |until| until.since(now))
    }

    /// Whether the peer's limit allows a further replica of this size now. If so, this charges the first and the last
    /// message of the copy, which replication does not charge, and which are all that a small replica has.
    pub fn try_start_copy(&self, peer: NodeId, bytes: u64) -> bool {
        let now = self.clock.monotonic();
        let mut state = self.links.throttle.state.lock();
        let Some(budget) = state.peers.get_mut(&peer) else { return false };
        let has_budget = budget.free_at.since(now) <= START_BACKLOG_MAX;
        if has_budget {
            budget.charge(bytes.min(2 * self.links.config.message_max_bytes as u64), now);
        }
        has_budget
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
        peer: NodeId,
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
            self.paused_until =
                throttle.charge(peer, bytes as u64 * (before - lag).min(entries) / entries, now);
        }
    }

    /// Returns when the next request may go. May be called again after it was dropped.
    pub async fn ready(&mut self, throttle: &Throttle, peer: NodeId, log: &LogStore) {
        while let Some(until) = self.paused_until {
            let now = throttle.clock.monotonic();
            let left = until.min(throttle.free_at(peer)).since(now);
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
