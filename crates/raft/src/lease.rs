//! The read lease: proof that no other leader exists, without a round trip for each read.
//!
//! A follower that accepts an append request neither votes nor campaigns for at least `election_min_ms`. So once a
//! majority has accepted requests sent at time T or later, no other leader is elected before T plus that timeout.
//! The [support](crate::liveness::support) of the follower's node extends that time without further requests.
//!
//! The leader tracks acknowledgements itself. openraft credits one response to every queued request that ends at the
//! same entry, so a delayed response can count for a request that was sent much later.

use crate::error::ProposeError;
use crate::liveness::support::Standing;
use crate::shard::Shard;
use crate::status::Fault;
use crate::types::LogId;
use flotilla_types::{Monotonic, Mutant, NodeId, ReplicaId, planted};
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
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

/// Counts operations in progress.
#[derive(Debug, Default)]
pub(crate) struct InProgress(AtomicUsize);

pub(crate) struct Entered<'a>(&'a InProgress);

impl InProgress {
    pub fn enter(&self) -> Entered<'_> {
        self.0.fetch_add(1, Ordering::AcqRel);
        Entered(self)
    }

    pub fn any(&self) -> bool {
        self.0.load(Ordering::Acquire) > 0
    }
}

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::AcqRel);
    }
}

/// The responses of a leader's followers.
#[derive(Debug, Default)]
pub(crate) struct Acknowledgements {
    state: Mutex<State>,
    changed: Notify,
    /// Renewals of openraft's lease for writes. The support of a follower can replace its heartbeat.
    pub renewals: InProgress,
    /// Operations whose heartbeats must reach the followers.
    pub round_trips: InProgress,
    pub readers: crate::readers::Readers,
    pub required: crate::space::RequiredFollowers,
}

#[derive(Debug, Default)]
struct State {
    followers: BTreeMap<ReplicaId, Follower>,
    /// By node: requests with a lower number support no lease.
    withdrawals: BTreeMap<NodeId, u64>,
    /// The last term in which a leadership transfer was started.
    revoked_term: Option<u64>,
}

#[derive(Debug, Default)]
struct Follower {
    /// The newest request that it has accepted.
    accepted: Option<RequestStamp>,
    /// The number of the newest request that has ended in any way.
    responded: u64,
    commit: Option<LogId>,
}

impl Acknowledgements {
    /// `commit` is the last entry that the follower now knows to be committed.
    pub fn record(&self, peer: ReplicaId, request: RequestStamp, commit: Option<LogId>) {
        self.update(peer, |follower| {
            follower.accepted = follower.accepted.max(Some(request));
            follower.responded = follower.responded.max(request.number);
            follower.commit = commit;
        });
    }

    pub fn record_failure(&self, peer: ReplicaId, request: RequestStamp) {
        self.update(peer, |follower| follower.responded = follower.responded.max(request.number));
    }

    pub fn record_commit(&self, peer: ReplicaId, entry: LogId) {
        self.update(peer, |follower| follower.commit = Some(entry));
    }

    fn update(&self, peer: ReplicaId, change: impl FnOnce(&mut Follower)) {
        change(self.state.lock().followers.entry(peer).or_default());
        self.changed.notify_waiters();
    }

    pub fn lacks_commit(&self, peer: ReplicaId, entry: LogId) -> bool {
        self.state.lock().followers.get(&peer).is_none_or(|follower| follower.commit < Some(entry))
    }

    pub fn withdraw(&self, node: NodeId, number: u64) {
        let mut state = self.state.lock();
        let latest = state.withdrawals.entry(node).or_default();
        *latest = number.max(*latest);
    }

    fn newest(&self, peer: ReplicaId, term: u64) -> Option<RequestStamp> {
        self.state.lock().followers.get(&peer)?.accepted.filter(|request| request.term == term)
    }

    /// The newest accepted request, if it can support a lease. `standing` must be read first, because a withdrawal takes
    /// effect before the promise that it limits.
    pub fn current(&self, peer: ReplicaId, term: u64, standing: Standing) -> Option<RequestStamp> {
        let withdrawal = self.state.lock().withdrawals.get(&peer.node).copied().unwrap_or_default();
        self.newest(peer, term).filter(|request| request.number > withdrawal.max(standing.since))
    }

    /// Waits until a request to each of `peers` has ended that was sent after `number` was drawn.
    pub async fn responses_after(&self, peers: &[ReplicaId], number: u64) {
        loop {
            let changed = self.changed.notified();
            if peers.iter().all(|peer| {
                self.state.lock().followers.get(peer).is_some_and(|follower| follower.responded > number)
            }) {
                return;
            }
            changed.await;
        }
    }

    /// Ends the lease for the rest of `term`. During a leadership transfer, followers vote regardless of leases.
    pub fn revoke_lease(&self, term: u64) {
        let mut state = self.state.lock();
        state.revoked_term = state.revoked_term.max(Some(term));
    }

    pub fn is_revoked(&self, term: u64) -> bool {
        self.state.lock().revoked_term == Some(term)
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
        let now = self.links.now();
        let supports = |replica: ReplicaId| {
            let standing = self.links.support.standing(replica.node, now);
            let request = self.acknowledgements.current(replica, term, standing);
            request.is_some_and(|request| {
                standing.has_promised || now.since(request.sent_at) < self.links.config.read_lease()
            })
        };
        can_serve
            && self.refusal().is_none()
            && !self.acknowledgements.is_revoked(term)
            && self.remains_voter()
            && self.is_majority(supports)
            && self.leads_in(term)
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
            let is_newer = |replica| {
                self.acknowledgements.newest(replica, term).is_some_and(|request| request.number > number)
            };
            if self.is_majority(is_newer) && self.leads_in(term) {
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
        let is_isolated =
            leads && (!self.is_majority(|replica| self.is_in_contact(replica)) || self.has_missed_handover());
        if self.isolated.swap(is_isolated, Ordering::AcqRel) != is_isolated {
            tracing::debug!(shard = %self.id(), is_isolated, "the leader's contact with a majority changed");
            self.replica.changed.notify_one();
        }
        is_isolated
    }

    /// Whether this node's disk has stalled, and the shard was not handed over. openraft cannot start a transfer while it
    /// waits for the disk, so the followers must elect a leader.
    fn has_missed_handover(&self) -> bool {
        let links = &self.links;
        let detector = links.detector.lock();
        let is_overdue = detector.fault(links.node) == Some(Fault::DiskStalled)
            && detector.unchanged_for(links.node, links.now()) >= 2 * links.config.heartbeat();
        drop(detector);
        is_overdue
            && self.membership().voters.iter().any(|voter| links.detector.lock().is_better_off(voter.node))
    }

    fn is_in_contact(&self, replica: ReplicaId) -> bool {
        let (links, term) = (&self.links, self.leadership.borrow().term.0);
        if links.detector.lock().fault(replica.node) == Some(Fault::DataStalled) {
            return !self.has_better_voter();
        }
        let is_recent =
            |request: RequestStamp| links.now().since(request.sent_at) < links.config.election_max();
        links.is_trusted(replica.node) || self.acknowledgements.newest(replica, term).is_some_and(is_recent)
    }

    /// Whether another voter may have working links to a majority. If none has, they are all equally slow.
    fn has_better_voter(&self) -> bool {
        let voters: Vec<NodeId> = self.membership().voters.iter().map(|id| id.node).collect();
        let detector = self.links.detector.lock();
        voters.iter().filter(|voter| **voter != self.links.node).any(|voter| {
            let faults = detector.faults_seen_by(*voter);
            faults.is_none_or(|faults| {
                2 * voters.iter().filter(|node| !faults.contains_key(node)).count() > voters.len()
            })
        })
    }

    /// The stored vote changes before this node grants it. openraft's metrics change afterwards.
    fn leads_in(&self, term: u64) -> bool {
        self.leads()
            && self.vote().leader_id.term == term
            && self.log.vote().is_some_and(|vote| vote.leader_id.term == term)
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
