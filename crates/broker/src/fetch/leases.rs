//! The follower's side of reads from followers: a replica serves readers only while it has a lease from its leader.
//!
//! A follower's state is always a committed prefix, so the lease does not protect records. It limits how stale they can be:
//! a replica that lags, is cut off or is no longer a voter loses it. [`super::offers`] is the leader's side.

use super::Reader;
use crate::core::followers::LAG_MAX;
use crate::forward::{Wire, declare_request};
use flotilla_raft::Shard;
use flotilla_types::{LogIndex, Monotonic, ShardId, Term};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;

/// Covers the interval between two renewals, and their wait for a replica that lags.
pub(super) const LEASE_TIME: Duration = Duration::from_secs(3);
/// A replica that could not read its records declines leases for this long.
const FAILURE_BACKOFF: Duration = Duration::from_secs(10);

declare_request! {
    /// Grants or renews leases.
    struct GrantReads {
        /// Each shard with its leader's term and last applied entry.
        shards: Vec<(ShardId, Term, LogIndex)>,
    }
    wire: Wire::new("GrantReads", "ReadsGranted"),
    handle: |GrantReads { shards }, reader: &Reader| -> Granted { Ok(reader.accept_read_leases(shards).await) }
}

/// The shards that are not listed have their lease, and have had a reader since the previous request.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Granted {
    pub declined: Vec<ShardId>,
    pub unused: Vec<ShardId>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Lease {
    pub term: Term,
    pub expires: Monotonic,
    /// The leader's last applied entry, according to its latest request.
    pub leader_applied: LogIndex,
}

/// The leases of this node. Each request removes the expired entries.
#[derive(Debug, Default)]
pub(super) struct ReadLeases(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    held: BTreeMap<ShardId, Held>,
    /// The end of each replica's [`FAILURE_BACKOFF`].
    failed: BTreeMap<ShardId, Monotonic>,
}

#[derive(Debug)]
struct Held {
    /// Readers are notified only when it is dropped.
    lease: watch::Sender<Lease>,
    was_used: bool,
}

impl ReadLeases {
    /// The lease of a shard, which may have expired. The receiver is closed when the lease is revoked.
    pub fn acquire(&self, shard: ShardId) -> Option<watch::Receiver<Lease>> {
        let mut state = self.0.lock();
        let held = state.held.get_mut(&shard)?;
        held.was_used = true;
        Some(held.lease.subscribe())
    }

    /// Revokes the lease of a replica that could not read its records.
    pub fn report_failure(&self, shard: ShardId, now: Monotonic) {
        let mut state = self.0.lock();
        state.held.remove(&shard);
        state.failed.insert(shard, now.plus(FAILURE_BACKOFF));
    }

    fn remove_expired(&self, now: Monotonic) {
        let mut state = self.0.lock();
        state.held.retain(|_, held| now < held.lease.borrow().expires);
        state.failed.retain(|_, until| now < *until);
    }

    fn note_lag(&self, shard: ShardId, leader_applied: LogIndex) {
        if let Some(held) = self.0.lock().held.get(&shard) {
            held.update(|lease| lease.leader_applied = leader_applied);
        }
    }

    /// Stores or revokes a lease, and adds the result to the response.
    fn settle(&self, shard: ShardId, lease: Option<Lease>, response: &mut Granted) {
        let mut state = self.0.lock();
        let Some(lease) = lease.filter(|_| !state.failed.contains_key(&shard)) else {
            state.held.remove(&shard);
            response.declined.push(shard);
            return;
        };
        let new = || Held { lease: watch::Sender::new(lease), was_used: false };
        let held = state.held.entry(shard).or_insert_with(new);
        held.update(|current| *current = lease);
        if !std::mem::take(&mut held.was_used) && held.lease.receiver_count() == 0 {
            response.unused.push(shard);
        }
    }
}

impl Held {
    fn update(&self, change: impl FnOnce(&mut Lease)) {
        self.lease.send_if_modified(|lease| {
            change(lease);
            false
        });
    }
}

impl Reader {
    /// Accepts the leases of the replicas that reach their leader's position within [`LAG_MAX`].
    async fn accept_read_leases(&self, shards: Vec<(ShardId, Term, LogIndex)>) -> Granted {
        let received = self.clock.monotonic();
        self.read_leases.remove_expired(received);
        let (mut response, mut lagging) = (Granted::default(), Vec::new());
        for (id, term, leader_applied) in shards {
            let lease = Lease { term, expires: received.plus(LEASE_TIME), leader_applied };
            match self.shard(id) {
                Some(shard) if !shard.has_applied(leader_applied) => {
                    self.read_leases.note_lag(id, leader_applied);
                    lagging.push((shard, lease));
                }
                shard => {
                    let is_accepted = shard.is_some_and(|shard| self.can_follow(&shard, &lease));
                    self.read_leases.settle(id, is_accepted.then_some(lease), &mut response);
                }
            }
            tokio::task::consume_budget().await;
        }
        for (shard, lease) in lagging {
            let left = LAG_MAX.saturating_sub(self.clock.monotonic().since(received));
            if !left.is_zero() {
                tokio::time::timeout(left, shard.await_applied(lease.leader_applied)).await.ok();
            }
            let is_accepted = self.can_follow(&shard, &lease);
            self.read_leases.settle(shard.id(), is_accepted.then_some(lease), &mut response);
        }
        response
    }

    fn can_follow(&self, shard: &Shard, lease: &Lease) -> bool {
        let is_voter = {
            let leadership = shard.watch_leadership();
            let leadership = leadership.borrow();
            leadership.term == lease.term && leadership.voters.contains(&self.info.id)
        };
        is_voter
            && shard.has_applied(lease.leader_applied)
            && !shard.is_stopped()
            && !self.is_draining()
            && self.has_metadata_of(shard.id())
            && !self.suspects.lock().contains_key(&shard.id())
    }

    /// A node whose metadata is stale would reject the readers that the leader sends.
    fn has_metadata_of(&self, shard: ShardId) -> bool {
        shard < self.routes.load().next_shard
    }
}
