//! The leader's side of reads from followers: selects a replica for a reader, and renews that replica's lease.
//!
//! A reader is redirected only to a follower that has accepted a [lease](super::leases), so the two cannot
//! keep sending it to each other. Requests are sent only for partitions that have such readers.

use super::leases::{GrantReads, Granted, LEASE_TIME};
use crate::core::Core;
use crate::core::followers::LAG_MAX;
use crate::core::gather::PARTITIONS_PER_REQUEST;
use flotilla_types::{LogIndex, Monotonic, NodeId, ShardId, Term};
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);
/// New partitions of the same reader are offered in one request.
const LINGER: Duration = Duration::from_millis(2);
/// The first fetch waits this long for the follower's response. After that the leader serves it.
const FIRST_WAIT: Duration = Duration::from_millis(250);
/// A lease that was declined, or got no response, is offered again after this time.
const DECLINED_BACKOFF: Duration = Duration::from_secs(5);
/// An offer without readers is removed after this time.
const UNUSED_MAX: Duration = Duration::from_secs(30);

/// The offers by follower. Each follower with an entry has a task, which removes it with its last offer.
pub(super) struct ReadOffers {
    core: Arc<Core>,
    followers: Mutex<BTreeMap<NodeId, Follower>>,
    responded: Notify,
}

#[derive(Debug, Default)]
struct Follower {
    offers: BTreeMap<ShardId, Offer>,
    added: Arc<Notify>,
}

#[derive(Clone, Copy, Debug)]
struct Offer {
    term: Term,
    state: State,
    used: Monotonic,
}

/// Each state has the time at which it ends.
#[derive(Clone, Copy, Debug)]
enum State {
    New(Monotonic),
    Accepted(Monotonic),
    Declined(Monotonic),
}

type Grant = (ShardId, Term, LogIndex);

impl ReadOffers {
    pub fn new(core: Arc<Core>) -> Arc<Self> {
        Arc::new(Self { core, followers: Mutex::default(), responded: Notify::new() })
    }

    /// The first of the `followers` that accepts readers of a shard that this node leads in `term`.
    #[crate::boxed]
    pub async fn select_replica(
        self: &Arc<Self>,
        shard: ShardId,
        term: Term,
        followers: Vec<NodeId>,
    ) -> Option<NodeId> {
        let deadline = self.core.clock.monotonic().plus(FIRST_WAIT);
        for node in followers {
            loop {
                let (responded, now) = (self.responded.notified(), self.core.clock.monotonic());
                match self.offer_reads(node, shard, term, now) {
                    State::Accepted(until) if now < until => return Some(node),
                    State::New(until) if now < until.min(deadline) => {
                        tokio::time::timeout(until.min(deadline).since(now), responded).await.ok();
                    }
                    _ => break,
                }
            }
        }
        None
    }

    fn offer_reads(self: &Arc<Self>, node: NodeId, shard: ShardId, term: Term, now: Monotonic) -> State {
        let mut followers = self.followers.lock();
        let follower = followers.entry(node).or_insert_with(|| {
            let follower = Follower::default();
            self.core.background.spawn(Arc::clone(self).run(node, Arc::clone(&follower.added)));
            follower
        });
        if let Some(offer) = follower.offers.get_mut(&shard).filter(|offer| offer.term >= term) {
            offer.used = now;
            return offer.state;
        }
        let state = State::New(now.plus(FIRST_WAIT));
        follower.offers.insert(shard, Offer { term, state, used: now });
        follower.added.notify_one();
        state
    }

    async fn run(self: Arc<Self>, node: NodeId, added: Arc<Notify>) {
        let mut renewed = self.core.clock.monotonic();
        loop {
            let left = RENEWAL_INTERVAL.saturating_sub(self.core.clock.monotonic().since(renewed));
            let is_renewal = left.is_zero() || tokio::time::timeout(left, added.notified()).await.is_err();
            if is_renewal {
                renewed = self.core.clock.monotonic();
            } else {
                tokio::time::sleep(LINGER).await;
            }
            let Some(due) = self.due(node, is_renewal, self.core.clock.monotonic()) else { return };
            let mut grants = Vec::with_capacity(due.len());
            for (shard, term) in due {
                grants.extend(self.prepare_grant(node, shard, term));
                tokio::task::consume_budget().await;
            }
            let mut requests = Vec::new();
            for chunk in grants.chunks(PARTITIONS_PER_REQUEST) {
                requests.push(self.grant_reads(node, chunk));
            }
            join_all(requests).await;
        }
    }

    /// Removes the offer if this node no longer leads in `term`, or the follower is no longer a voter.
    fn prepare_grant(&self, node: NodeId, id: ShardId, term: Term) -> Option<Grant> {
        let grant = self.core.shard(id).and_then(|shard| {
            let is_current = {
                let leadership = shard.watch_leadership();
                let now = leadership.borrow();
                now.can_serve() && now.term == term && now.voters.contains(&node)
            };
            let applied = shard.progress().applied.filter(|_| is_current)?;
            shard.expedite_commits(node, LEASE_TIME);
            Some((id, term, applied.index))
        });
        if grant.is_none() {
            self.remove(node, id, term);
        }
        grant
    }

    async fn grant_reads(&self, node: NodeId, grants: &[Grant]) {
        let (sent, request) = (self.core.clock.monotonic(), GrantReads { shards: grants.to_vec() });
        let response = self.core.peers.exchange(node, &request, 2 * LAG_MAX, LAG_MAX).await;
        let response = response.unwrap_or_else(|_| Granted {
            declined: grants.iter().map(|(shard, ..)| *shard).collect(),
            unused: Vec::new(),
        });
        self.record(node, grants, response, sent);
    }

    /// The offers to send. Returns `None`, and removes the follower, if it has none left.
    fn due(&self, node: NodeId, is_renewal: bool, now: Monotonic) -> Option<Vec<(ShardId, Term)>> {
        let mut followers = self.followers.lock();
        let offers = &mut followers.get_mut(&node)?.offers;
        offers.retain(|_, offer| now.since(offer.used) < UNUSED_MAX);
        if offers.is_empty() {
            followers.remove(&node);
            return None;
        }
        let due = offers.iter().filter(|(_, offer)| match offer.state {
            State::New(_) => true,
            State::Accepted(_) => is_renewal,
            State::Declined(until) => is_renewal && now >= until,
        });
        Some(due.map(|(shard, offer)| (*shard, offer.term)).collect())
    }

    fn remove(&self, node: NodeId, shard: ShardId, term: Term) {
        if let Some(follower) = self.followers.lock().get_mut(&node)
            && follower.offers.get(&shard).is_some_and(|offer| offer.term == term)
        {
            follower.offers.remove(&shard);
        }
    }

    /// The follower's lease starts after `sent`, so it does not end before the offer.
    fn record(&self, node: NodeId, grants: &[Grant], response: Granted, sent: Monotonic) {
        let [declined, unused] = [response.declined, response.unused].map(BTreeSet::from_iter);
        let mut followers = self.followers.lock();
        let Some(Follower { offers, .. }) = followers.get_mut(&node) else { return };
        for (shard, term, _) in grants {
            let Some(offer) = offers.get_mut(shard).filter(|offer| offer.term == *term) else { continue };
            if declined.contains(shard) {
                offer.state = State::Declined(sent.plus(DECLINED_BACKOFF));
                continue;
            }
            offer.state = State::Accepted(sent.plus(LEASE_TIME));
            if !unused.contains(shard) {
                offer.used = offer.used.max(sent);
            }
        }
        self.responded.notify_waiters();
    }
}
