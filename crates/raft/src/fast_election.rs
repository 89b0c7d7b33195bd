//! Replaces a leader that is gone or silent, without waiting for random election timers.
//!
//! When a leader's process is known to be gone, its lease need not expire:
//!
//! 1. The transport reports [`PeerState::Refused`](crate::PeerState::Refused): the peer's connections are
//!    closed, and its address refuses new ones.
//! 2. For each shard that the peer led, every other voter drops the lease it had granted, and one of them
//!    campaigns at once, another for each shard. It requests votes as in a leadership transfer, so that
//!    voters without the news grant them too.
//! 3. A voter with a longer log refuses, and campaigns itself in the next term.
//! 4. A voter that sees no leader after its turn campaigns as well. After that, the ordinary election timers
//!    take over.
//!
//! A peer that is only silent (paused, cut off) keeps its lease. Once that has expired, its shards elect in
//! the same order, but with ordinary votes, and only after a majority has granted a pre-vote. With hundreds
//! of shards, candidates with random timers would often split the votes, and each time wait again.
//!
//! The safety of writes does not depend on it: terms, logs and votes decide as ever. A live leader that is taken for
//! gone is deposed by its successor's higher term. It drops its read lease when it sees its connections close.

use crate::host::Host;
use crate::metrics::Cause;
use crate::shard::Shard;
use crate::transport::PeerState;
use crate::types::{Vote, node, raft_id};
use flotilla_types::NodeId;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;

/// How long a candidate has before the next one in turn campaigns. An election takes a tenth of it, even with
/// hundreds of shards.
const TURN: Duration = Duration::from_millis(150);
/// Campaigns of one node for one shard before the ordinary election timers take over.
const CAMPAIGNS_MAX: u32 = 4;
/// Concurrent campaigns of one node: their votes share a few syncs, and the network is not flooded.
pub(crate) const CAMPAIGNS_AT_ONCE: usize = 64;
/// Longest wait for this node's log to be synced before it campaigns.
const FLUSH_WAIT: Duration = Duration::from_millis(50);

/// The latest term in which this replica refused a candidate because its own log is longer.
#[derive(Debug, Default)]
pub(crate) struct LongerLog(watch::Sender<u64>);

impl LongerLog {
    /// A candidate of `term` was refused.
    pub fn note(&self, term: u64) {
        self.0.send_modify(|latest| *latest = term.max(*latest));
    }

    fn term(&self) -> u64 {
        *self.0.borrow()
    }

    /// Waits for a refusal in a later term than `term`, and returns its term. Refusals of earlier elections
    /// must not count: the replica would campaign out of turn and split the votes.
    async fn after(&self, term: u64) -> u64 {
        self.0.subscribe().wait_for(|latest| *latest > term).await.map_or(term, |latest| *latest)
    }
}

/// Why a leader is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LeaderLoss {
    /// The leader's process is gone, and its lease with it.
    Gone,
    /// The leader was silent until its lease had expired.
    Silent,
}

impl Host {
    /// A peer's process is gone: replaces it as a leader.
    pub(crate) fn peer_gone(self: &Arc<Self>, peer: NodeId) {
        let host = self.clone();
        self.runtime.spawn(async move { host.elect_successors(peer, LeaderLoss::Gone).await });
    }

    /// A peer has been silent for `silence`: replaces it as a leader once its leases have expired, unless it
    /// is heard from again or known to be gone before.
    pub(crate) fn peer_silent(self: &Arc<Self>, peer: NodeId, silence: Duration) {
        let config = &self.links.config;
        // The last heartbeats may have come a little later than the last liveness frame.
        let lease = config.election_max() + config.heartbeat();
        let host = self.clone();
        self.runtime.spawn(async move {
            tokio::time::sleep(lease.saturating_sub(silence)).await;
            if !host.is_alive(peer) && !host.stopping.load(Ordering::Acquire) {
                host.elect_successors(peer, LeaderLoss::Silent).await;
            }
        });
    }

    /// Takes part in the elections of all shards that `leader` led.
    async fn elect_successors(&self, leader: NodeId, ending: LeaderLoss) {
        let mut led: Vec<Arc<Shard>> =
            self.shards().into_iter().filter(|shard| shard.vote_for(leader).is_some()).collect();
        if led.is_empty() {
            return;
        }
        // Active shards first: clients wait for them.
        led.sort_by_key(|shard| (shard.is_quiesced(), shard.id()));
        let (begun, count) = (self.clock.monotonic(), led.len());
        let elections = led.into_iter().map(|shard| self.replace_leader(shard, leader, ending));
        let elected = futures::future::join_all(elections).await.into_iter().filter(|led| *led).count();
        let took_ms = self.clock.monotonic().since(begun).as_millis() as u64;
        tracing::info!(%leader, ?ending, shards = count, elected, took_ms, "held elections for the shards of a lost leader");
    }

    /// Takes part in the election of `leader`'s successor. Returns true if there is a new leader.
    async fn replace_leader(&self, shard: Arc<Shard>, leader: NodeId, ending: LeaderLoss) -> bool {
        let Some(vote) = shard.vote_for(leader) else { return true };
        let Some(rank) = self.rank(&shard, leader) else { return false };
        if shard.is_quiesced() {
            shard.resume_as_follower("its leader is gone", self.links.config.election_max());
        }
        if ending == LeaderLoss::Gone {
            // A transfer to another node than this one: it only ends the lease.
            let end_lease = TransferLeaderRequest::new(vote, vote.leader_id.voted_for, None);
            if shard.raft.handle_transfer_leader(end_lease).await.is_err() {
                return false;
            }
        }
        let mut turn = TURN * rank;
        let mut refused_in = vote.leader_id.term;
        for _ in 0..CAMPAIGNS_MAX {
            tokio::select! {
                biased;
                () = shard.has_leader_after(&vote) => return true,
                term = shard.longer_log.after(refused_in) => refused_in = term,
                () = tokio::time::sleep(turn) => {}
            }
            // The old leader has been heard from again, so it is alive: stop campaigning.
            if shard.is_stopped() || self.is_alive(leader) {
                return false;
            }
            let Ok(_at_once) = self.campaigns.acquire().await else { return false };
            let campaign = match ending {
                LeaderLoss::Gone => shard.campaign(&vote).await,
                // Other voters may still hear the leader, so a pre-vote comes first: it leaves the term of a
                // live leader alone.
                LeaderLoss::Silent => shard.raft.trigger().elect(true).await.map_err(|_| Stopped),
            };
            if campaign.is_err() {
                return false;
            }
            turn = TURN + Duration::from_micros(self.random.below(TURN.as_micros() as u64));
            if tokio::time::timeout(TURN / 3, shard.has_leader_after(&vote)).await.is_ok() {
                return true;
            }
        }
        false
    }

    /// This node's turn among the remaining voters. The order differs from shard to shard, and is the same on
    /// all nodes.
    fn rank(&self, shard: &Shard, gone: NodeId) -> Option<u32> {
        let mut left = shard.membership().voters;
        left.retain(|id| {
            let is_up = id.node == self.links.node || self.links.transport.state(id.node) == PeerState::Up;
            id.node != gone && is_up
        });
        let place = left.iter().position(|id| *id == shard.replica_id())?;
        Some((place as u32 + shard.id().0) % left.len() as u32)
    }
}

impl Shard {
    /// The vote by which `leader` leads, as far as this replica knows.
    fn vote_for(&self, leader: NodeId) -> Option<Vote> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        (metrics.current_leader.map(node) == Some(leader) && metrics.vote.committed).then_some(metrics.vote)
    }

    /// Returns once a leader of a later term is known.
    async fn has_leader_after(&self, vote: &Vote) {
        let mut server = self.raft.server_metrics();
        loop {
            let now = server.borrow_watched().vote;
            if now.committed && now.leader_id.term > vote.leader_id.term {
                return;
            }
            if server.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Campaigns to replace the leader of `vote`.
    async fn campaign(&self, vote: &Vote) -> Result<(), Stopped> {
        self.note_cause(Cause::Gone);
        let trigger = self.raft.trigger();
        if self.raft.server_metrics().borrow_watched().vote != *vote {
            // Another candidate has campaigned since, probably in vain: a pre-vote comes first.
            return trigger.elect(true).await.map_err(|_| Stopped);
        }
        // Votes requested in the name of the lost leader are granted in spite of leases. Does nothing if this
        // replica has granted another vote in the meantime.
        let transfer = TransferLeaderRequest::new(*vote, raft_id(self.replica_id()), None);
        let campaign =
            self.run_to_end(move |raft| async move { raft.handle_transfer_leader(transfer).await });
        match tokio::time::timeout(FLUSH_WAIT, campaign).await {
            Ok(Some(Ok(Ok(())))) => {}
            Ok(None | Some(Err(_))) => return Err(Stopped),
            // Nothing was written since this replica started, so the library does not know how much of its
            // log is synced.
            Ok(Some(Ok(Err(_)))) | Err(_) => return trigger.elect(true).await.map_err(|_| Stopped),
        }
        // The candidate with the shorter log has voted for itself in that term.
        if self.longer_log.term() > vote.leader_id.term {
            trigger.elect(false).await.map_err(|_| Stopped)?;
        }
        Ok(())
    }
}

/// Consensus of the shard has ended here.
struct Stopped;

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn a_refusal_starts_a_campaign_only_in_its_own_election() {
        let refused = LongerLog::default();
        refused.note(5);
        assert_eq!(refused.after(5).now_or_never(), None, "the leader of term 5 was elected since");
        assert_eq!(refused.after(4).now_or_never(), Some(5), "the refusal may come before the wait");
    }
}
