//! Support: one promise per pair of nodes renews the [read leases](crate::lease) of all their shards.
//!
//! **Invariant:** a replica stores a vote for another candidate only after its leader can no longer count it for a lease.
//!
//! 1. A node returns the time of a peer's liveness frame as a promise. The peer measures its duration from that time.
//! 2. A replica that is about to vote first queues a withdrawal, which accompanies every later promise until it is confirmed.
//! 3. It then waits for that confirmation, or until the earlier promises have expired.
//!
//! A restart loses promises and withdrawals. The node therefore assumes that it has just promised, and its peers ignore what
//! its replicas acknowledged before.

use crate::types::{Vote, node};
use crate::wire::liveness::{Echo, Notice, Promise};
use flotilla_types::{Clock, Monotonic, Mutant, NodeId, ShardId, planted};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

const FRAME_MAX_NOTICES: usize = 4096;

#[derive(Debug)]
pub(crate) struct Support {
    node: NodeId,
    pub incarnation: u64,
    /// Notified when a peer should get a frame before the next interval.
    pub news: Notify,
    clock: Arc<dyn Clock>,
    duration: Duration,
    /// When the promises of this node's previous run have expired.
    inherited_until: Monotonic,
    pairs: Mutex<BTreeMap<NodeId, Pair>>,
    released: Notify,
}

#[derive(Debug, Default)]
struct Pair {
    /// The peer's incarnation; 0 before its first frame.
    incarnation: u64,
    is_due: bool,
    /// The time in the peer's last frame, and when that arrived.
    heard: Option<(Monotonic, Monotonic)>,
    promised_until: Option<Monotonic>,
    /// The notices after the first `confirmed`. While the peer is unreachable, only one is added for each shard that it led.
    unconfirmed: VecDeque<(ShardId, Notice)>,
    confirmed: u64,
    /// The number of the peer's notices that have taken effect here.
    received: u64,
    lease_until: Option<Monotonic>,
    since: u64,
}

/// What the leaders on this node may assume about a peer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Standing {
    /// Only acknowledgements of requests with a higher number count.
    pub since: u64,
    pub has_promised: bool,
}

impl Support {
    pub fn new((node, incarnation): (NodeId, u64), clock: Arc<dyn Clock>, duration: Duration) -> Self {
        Self {
            node,
            incarnation,
            news: Notify::new(),
            inherited_until: clock.monotonic().plus(duration),
            clock,
            duration,
            pairs: Mutex::default(),
            released: Notify::new(),
        }
    }

    fn pair(&self, peer: NodeId) -> MappedMutexGuard<'_, Pair> {
        let new = || Pair { promised_until: Some(self.inherited_until), ..Pair::default() };
        MutexGuard::map(self.pairs.lock(), |pairs| pairs.entry(peer).or_insert_with(new))
    }

    pub fn send_soon(&self, peer: NodeId) {
        self.pair(peer).is_due = true;
        self.news.notify_one();
    }

    pub fn take_due(&self, peer: NodeId) -> bool {
        std::mem::take(&mut self.pair(peer).is_due)
    }

    pub fn standing(&self, peer: NodeId, now: Monotonic) -> Standing {
        let pair = self.pair(peer);
        Standing { since: pair.since, has_promised: Some(now) < pair.lease_until }
    }

    /// Discards the peer's acknowledgements of the requests before `number`.
    pub fn end_leases(&self, peer: NodeId, number: u64) {
        let mut pair = self.pair(peer);
        pair.lease_until = None;
        if !planted(Mutant::SupportOutlivesRestart) {
            pair.since = pair.since.max(number);
        }
    }

    /// Returns true if the peer has restarted. It has no record of earlier withdrawals then.
    pub fn identify(&self, peer: NodeId, incarnation: u64, number: u64) -> bool {
        if self.pair(peer).incarnation == incarnation {
            return false;
        }
        self.end_leases(peer, number);
        let mut pair = self.pair(peer);
        (pair.incarnation, pair.heard, pair.received, pair.lease_until) = (incarnation, None, 0, None);
        drop(pair);
        self.send_soon(peer);
        true
    }

    /// Queues a notice for the next frame.
    pub fn notify(&self, peer: NodeId, shard: ShardId, notice: Notice) {
        self.pair(peer).unconfirmed.push_back((shard, notice));
    }

    /// This node's part of the next frame for `peer`.
    pub fn promise(&self, peer: NodeId) -> Promise {
        let (pair, now) = (self.pair(peer), self.clock.monotonic());
        let omits_withdrawal = pair.unconfirmed.iter().skip(FRAME_MAX_NOTICES).any(is_withdrawal);
        let heard = pair.heard.filter(|_| !omits_withdrawal);
        Promise {
            sent_at: now,
            addressee: pair.incarnation,
            echo: heard.map(|(sent_at, at)| Echo { sent_at, held: now.since(at), duration: self.duration }),
            received: pair.received,
            confirmed: pair.confirmed,
            notices: pair.unconfirmed.iter().take(FRAME_MAX_NOTICES).copied().collect(),
        }
    }

    /// The notices that must take effect before [`Support::accept`].
    pub fn unseen<'a>(&self, peer: NodeId, promise: &'a Promise) -> &'a [(ShardId, Notice)] {
        let seen = self.pair(peer).received.saturating_sub(promise.confirmed);
        promise.notices.get(seen as usize..).unwrap_or_default()
    }

    /// Accepts the peer's promise, and with `renews` gives one in return. Returns the round trip of the frames.
    pub fn accept(
        &self,
        peer: NodeId,
        incarnation: u64,
        promise: &Promise,
        renews: bool,
    ) -> Option<Duration> {
        let is_awaited = self.unseen(peer, promise).iter().any(is_withdrawal);
        let (mut pair, now) = (self.pair(peer), self.clock.monotonic());
        if pair.incarnation != incarnation {
            return None;
        }
        pair.received = pair.received.max(promise.confirmed.saturating_add(promise.notices.len() as u64));
        if is_awaited || promise.notices.len() == FRAME_MAX_NOTICES {
            pair.is_due = true;
            self.news.notify_one();
        }
        if renews {
            (pair.heard, pair.promised_until) = (Some((promise.sent_at, now)), Some(now.plus(self.duration)));
        }
        if promise.addressee != self.incarnation {
            return None;
        }
        let count = (promise.received.saturating_sub(pair.confirmed) as usize).min(pair.unconfirmed.len());
        if count > 0 {
            pair.unconfirmed.drain(..count);
            pair.confirmed += count as u64;
            self.released.notify_waiters();
        }
        let echo = promise.echo.filter(|echo| echo.sent_at <= now)?;
        // The margin covers clocks that run at different rates.
        pair.lease_until = pair.lease_until.max(Some(echo.sent_at.plus(echo.duration * 9 / 10)));
        Some(now.since(echo.sent_at).saturating_sub(echo.held))
    }

    /// The peer's process is gone, and its leases with it.
    pub fn cancel_promises(&self, peer: NodeId) {
        let mut pair = self.pair(peer);
        (pair.heard, pair.promised_until) = (None, None);
        self.released.notify_waiters();
    }

    /// Returns when a replica may replace its stored vote `old` with `new`.
    pub async fn before_vote(&self, shard: ShardId, old: Vote, new: Vote) {
        let leader = node(old.leader_id.voted_for);
        let leaves_leader = old.committed && leader != self.node && leader != node(new.leader_id.voted_for);
        if !leaves_leader || planted(Mutant::VoteDuringSupport) {
            return;
        }
        let (position, promised_until) = {
            let mut pair = self.pair(leader);
            pair.unconfirmed.push_back((shard, Notice::Withdrawal));
            (pair.confirmed + pair.unconfirmed.len() as u64, pair.promised_until)
        };
        self.send_soon(leader);
        // A committed vote elects no leader: a majority has withdrawn already.
        if new.committed {
            return;
        }
        loop {
            let (released, now) = (self.released.notified(), self.clock.monotonic());
            let until = {
                let pair = self.pair(leader);
                promised_until
                    .min(pair.promised_until)
                    .filter(|until| pair.confirmed < position && now < *until)
            };
            let Some(until) = until else { return };
            let _ = tokio::time::timeout(until.since(now), released).await;
        }
    }
}

fn is_withdrawal((_, notice): &(ShardId, Notice)) -> bool {
    *notice == Notice::Withdrawal
}
