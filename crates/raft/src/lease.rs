//! The read lease: proof that no other leader exists, without a round trip for each read.
//!
//! A follower that accepts an append request neither votes nor campaigns for at least `election_min_ms`. So once a
//! majority has accepted requests sent at time T or later, no other leader is elected before T plus that timeout.
//!
//! The leader tracks acknowledgements itself. openraft credits one response to every queued request that ends at the
//! same entry, so a delayed response can count for a request that was sent much later.

use crate::error::ProposeError;
use crate::shard::Shard;
use flotilla_types::{Monotonic, Mutant, NodeId, ReplicaId, planted};
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::Notify;

/// Identifies an append request. Ordered by term, then by the order of sending.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RequestStamp {
    pub term: u64,
    /// From [`Links::number`](crate::links::Links::number). Orders requests even if the clock has not advanced.
    pub number: u64,
    /// Taken before the request was sent.
    pub sent_at: Monotonic,
}

/// The newest append request that each replica has accepted.
#[derive(Debug, Default)]
pub(crate) struct Acknowledgements {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    newest: BTreeMap<ReplicaId, RequestStamp>,
    /// The last term in which a leadership transfer was started.
    revoked_term: Option<u64>,
}

impl Acknowledgements {
    pub fn record(&self, peer: ReplicaId, request: RequestStamp) {
        let mut state = self.state.lock();
        let newest = state.newest.entry(peer).or_insert(request);
        *newest = request.max(*newest);
        drop(state);
        self.changed.notify_waiters();
    }

    /// Discards the acknowledgement of a disconnected peer, which may take this node for dead and vote at once.
    pub fn forget(&self, peer: NodeId) {
        self.state.lock().newest.retain(|replica, _| replica.node != peer);
    }

    /// Ends the lease for the rest of `term`. During a leadership transfer, followers vote regardless of leases.
    pub fn revoke_lease(&self, term: u64) {
        self.state.lock().revoked_term = Some(term);
    }
}

impl Shard {
    /// Proves that this node was the only leader at some instant during the call. Free while the lease is valid;
    /// otherwise takes a [read barrier](Shard::read_barrier), which renews the lease.
    #[crate::boxed]
    pub async fn confirm_leadership(&self) -> Result<(), ProposeError> {
        if self.has_lease() { Ok(()) } else { self.read_barrier().await.map(|_| ()) }
    }

    /// Whether this node can serve and no other leader can have been elected.
    pub fn has_lease(&self) -> bool {
        let (can_serve, term) = {
            let leadership = self.leadership.borrow();
            (leadership.can_serve(), leadership.term.0)
        };
        if planted(Mutant::StaleLeaderRead) {
            return can_serve;
        }
        can_serve
            && self.refusal().is_none()
            && self.acknowledgements.state.lock().revoked_term != Some(term)
            && self.remains_voter()
            && self.is_acknowledged_within(term, self.links.config.read_lease())
    }

    /// A leader that is leaving the voters has no lease: a sole remaining voter elects itself without waiting.
    fn remains_voter(&self) -> bool {
        let (own, metrics) = (crate::types::raft_id(self.replica_id()), self.raft.server_metrics());
        let metrics = metrics.borrow_watched();
        metrics.membership_config.membership().get_joint_config().iter().all(|voters| voters.contains(&own))
    }

    /// Waits until a majority has accepted requests of `term` that were sent after `number` was drawn.
    pub(crate) async fn acknowledged_after(&self, term: u64, number: u64) {
        loop {
            let changed = self.acknowledgements.changed.notified();
            if self.has_acknowledged(term, |request| request.number > number) {
                return;
            }
            changed.await;
        }
    }

    /// Whether the nodes of a majority of the voters are reachable from this node.
    pub fn reaches_majority(&self) -> bool {
        self.is_majority(|replica| self.links.is_reachable(replica.node))
    }

    /// Updates [`Leadership::is_isolated`](crate::Leadership::is_isolated) and returns it. A majority that is reachable
    /// but slow does not count: that is overload, and clients would find no other leader.
    pub(crate) fn update_isolation(&self, leads: bool) -> bool {
        let term = self.leadership.borrow().term.0;
        let is_isolated = leads
            && !self.is_acknowledged_within(term, self.links.config.election_max())
            && !self.reaches_majority();
        if self.isolated.swap(is_isolated, Ordering::AcqRel) != is_isolated {
            tracing::debug!(shard = %self.id(), is_isolated, "the leader's contact with a majority changed");
            self.replica.changed.notify_one();
        }
        is_isolated
    }

    fn is_acknowledged_within(&self, term: u64, age_max: Duration) -> bool {
        let now = self.replica.clock.monotonic();
        self.has_acknowledged(term, |request| now.since(request.sent_at) < age_max)
    }

    /// Whether this node leads in `term`, and a majority has accepted requests of that term that satisfy `counts`.
    fn has_acknowledged(&self, term: u64, counts: impl Fn(&RequestStamp) -> bool) -> bool {
        let leads = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            metrics.state == ServerState::Leader && metrics.vote.leader_id.term == term
        };
        leads
            && self.is_majority(|replica| {
                let state = self.acknowledgements.state.lock();
                state.newest.get(&replica).is_some_and(|request| request.term == term && counts(request))
            })
    }

    /// Whether this node and the peers that satisfy `counts` are a majority; during a membership change, of both the
    /// old and the new voters.
    pub(crate) fn is_majority(&self, counts: impl Fn(ReplicaId) -> bool) -> bool {
        let membership = self.raft.server_metrics().borrow_watched().membership_config.clone();
        membership.membership().get_joint_config().iter().all(|voters| {
            let replicas = voters.iter().copied().map(crate::types::replica_id);
            2 * replicas.filter(|id| *id == self.replica_id() || counts(*id)).count() > voters.len()
        })
    }
}
