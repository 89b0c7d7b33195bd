//! Quiesced shards: idle shards stop their timers, and the liveness exchange replaces their heartbeats.
//!
//! 1. When a shard was idle for a while and all its running replicas have applied the leader's last entry, the leader
//!    asks them to quiesce ([`FrameKind::Quiesce`](crate::wire::FrameKind::Quiesce)).
//! 2. A follower that sees the same leader, term and last entry agrees, and is quiesced at once.
//! 3. When all have agreed and still nothing was written, the leader is quiesced too, and reports that in its
//!    liveness frames.
//!
//! A quiesced replica does not campaign. It resumes when the exchange with its leader fails (at the leader:
//! with any replica), when that node has restarted or returned, when entries or a new leader arrive, or when the leader
//! reports that it has resumed. Safety does not depend on it: a shard that resumes too early or too late
//! behaves like one whose timers were late.

use crate::shard::Shard;
use crate::types::{node, raft_id};
use crate::wire::QuiesceOffer;
use flotilla_types::{Monotonic, NodeId, ReplicaId};
use openraft::async_runtime::watch::WatchReceiver;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

impl Shard {
    /// The offer to quiesce and the nodes that must agree, if this node leads, the running replicas have caught up and
    /// nothing happened for `idle`.
    pub(crate) fn quiesce_offer(
        &self,
        now: Monotonic,
        idle: Duration,
    ) -> Option<(QuiesceOffer, BTreeSet<NodeId>)> {
        if self.is_quiesced() || self.refusal().is_some() || !self.is_idle(now, idle) {
            return None;
        }
        // An idle shard may be unable to quiesce, and must not keep the memory of busy ones.
        self.log.evict();
        let leadership = self.leadership.borrow().clone();
        if !leadership.can_serve() || !self.leads() {
            return None;
        }
        let last = self.last_if_applied()?;
        let followers = self.quiescing_followers()?;
        let metrics = self.raft.data_metrics();
        let metrics = metrics.borrow_watched();
        let replication = metrics.replication.as_ref()?;
        let all_level = followers.iter().all(|id| replication.get(&raft_id(*id)) == Some(&Some(last)));
        let offer = QuiesceOffer { shard: self.id(), last, term: leadership.term };
        all_level.then(|| (offer, followers.iter().map(|id| id.node).collect()))
    }

    /// The other running replicas, if the shard can quiesce without the rest. Otherwise, one failed node would keep all of
    /// its idle shards active, which costs more than their traffic.
    ///
    /// A node that returns resumes the shard, and so does a voter that starts and campaigns. A learner that starts on a
    /// connected node would do neither.
    fn quiescing_followers(&self) -> Option<BTreeSet<ReplicaId>> {
        let membership = self.membership();
        let running: BTreeSet<ReplicaId> =
            membership.replicas().filter(|id| *id != self.replica_id() && self.is_running(*id)).collect();
        let is_starting = |id: &ReplicaId| !running.contains(id) && self.links.is_reachable(id.node);
        (self.is_majority(|id| running.contains(&id)) && !membership.learners.iter().any(is_starting))
            .then_some(running)
    }

    pub(crate) fn is_idle(&self, now: Monotonic, idle: Duration) -> bool {
        let active_at = Duration::from_millis(self.replica.active_at_ms.load(Ordering::Relaxed));
        now.since(Monotonic(active_at)) >= idle
    }

    /// Follower only: quiesces if this replica sees what its leader sees.
    pub(crate) fn agree_to_quiesce(&self, leader: NodeId, offer: &QuiesceOffer) -> bool {
        self.is_with(leader, offer.term) && self.last_if_applied() == Some(offer.last) && self.quiesce()
    }

    /// Whether consensus here follows `leader` in `term`.
    pub(crate) fn is_with(&self, leader: NodeId, term: flotilla_types::Term) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.current_leader.map(node) == Some(leader)
            && metrics.vote.leader_id.term == term.0
            && metrics.vote.committed
            && self.refusal().is_none()
    }

    /// Leader only: quiesces after the nodes in `agreed` have agreed, if nothing happened since the offer.
    pub(crate) fn quiesce_as_leader(
        &self,
        offer: &QuiesceOffer,
        agreed: &BTreeSet<NodeId>,
        now: Monotonic,
        idle: Duration,
    ) -> bool {
        self.is_idle(now, idle)
            && self
                .quiescing_followers()
                .is_some_and(|ids| ids.iter().map(|id| id.node).collect::<BTreeSet<_>>() == *agreed)
            && self.is_with(self.links.node, offer.term)
            && self.last_if_applied() == Some(offer.last)
            && self.quiesce()
    }

    fn quiesce(&self) -> bool {
        let gate = self.gate.lock();
        if !gate.is_open() || gate.waiting() > 0 {
            return false;
        }
        if !self.quiesced.swap(true, Ordering::AcqRel) {
            self.raft.runtime_config().elect(false);
            self.log.shrink();
            self.links.metrics.shards_resting.inc();
        }
        true
    }

    /// Restarts the timers. Returns true if the shard was quiesced.
    pub(crate) fn resume(&self, why: &'static str) -> bool {
        let was_quiesced = self.end_quiescence(why);
        if was_quiesced {
            self.enable_elections();
        }
        was_quiesced
    }

    /// Resumes, but does not campaign before `grace` has passed. The leader's lease expired while the replica was
    /// quiesced, so it would otherwise campaign at once.
    pub(crate) fn resume_as_follower(self: &Arc<Self>, why: &'static str, grace: Duration) -> bool {
        let was_quiesced = self.end_quiescence(why);
        if was_quiesced {
            let shard = self.clone();
            self.runtime.spawn(async move {
                tokio::time::sleep(grace).await;
                shard.enable_elections();
            });
        }
        was_quiesced
    }

    fn end_quiescence(&self, why: &'static str) -> bool {
        let was_quiesced = {
            let _gate = self.gate.lock();
            self.quiesced.swap(false, Ordering::AcqRel)
        };
        if was_quiesced {
            tracing::debug!(shard = %self.id(), why, "resumes");
            self.replica.touch();
            self.links.metrics.shards_resting.dec();
            self.links.metrics.wakes.inc();
            // The task that watches the shard notifies the peers, if this node leads.
            self.replica.changed.notify_one();
        }
        was_quiesced
    }

    /// Starts the election timer, unless the shard has been quiesced again or its leader stretches its heartbeats.
    pub(crate) fn enable_elections(&self) {
        let _gate = self.gate.lock();
        if !self.is_quiesced() && !self.stretched.load(Ordering::Acquire) {
            self.raft.runtime_config().elect(true);
        }
    }
}
