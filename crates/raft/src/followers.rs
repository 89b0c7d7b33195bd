//! What a leader sends besides entries.
//!
//! There are no periodic heartbeats. A follower needs one only if it has accepted no request since it started, reconnected or
//! withdrew its support. The commit index of the last entries travels in the liveness frames.

use crate::shard::Shard;
use crate::types::{LogId, raft_id, replica_id};
use crate::wire::liveness::Notice;
use flotilla_types::{NodeId, ReplicaId, Term};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::AppendEntriesRequest;
use std::sync::atomic::Ordering;

/// What the reachable followers lack.
#[derive(Debug, Default)]
struct Needs {
    heartbeat: Vec<ReplicaId>,
    commit: Vec<(ReplicaId, LogId)>,
    entries: bool,
}

impl Needs {
    fn is_empty(&self) -> bool {
        self.heartbeat.is_empty() && self.commit.is_empty() && !self.entries
    }
}

impl Shard {
    fn needs(&self, term: u64) -> Needs {
        let (last, committed, now) = (self.log.last(), self.log.committed(), self.links.now());
        let replication = self.raft.data_metrics().borrow_watched().replication.clone().unwrap_or_default();
        let mut needs = Needs::default();
        for (id, matched) in replication.into_iter().map(|(id, matched)| (replica_id(id), matched)) {
            if id == self.replica_id()
                || !self.links.is_reachable(id.node)
                || self.matched.is_reverted(id, term)
            {
                continue;
            }
            if self.peers_without_shard.has(id) {
                // A voter that starts reports itself or campaigns. A new learner may do neither.
                if self.membership().learners.contains(&id) || !self.has_running_majority() {
                    needs.heartbeat.push(id);
                }
                continue;
            }
            needs.entries |= matched != last;
            let commit =
                matched.min(committed).filter(|entry| self.acknowledgements.lacks_commit(id, *entry));
            let is_current =
                self.acknowledgements.current(id, term, self.links.support.standing(id.node, now));
            match commit {
                _ if is_current.is_none() => needs.heartbeat.push(id),
                // The next entries of a busy shard carry the commit index.
                Some(_) if !self.is_idle(now, self.links.config.heartbeat() / 2) => needs.entries = true,
                Some(entry) => needs.commit.push((id, entry)),
                None => {}
            }
        }
        needs
    }

    /// Leader only. Returns true if a majority runs, and no reachable follower lacks anything.
    pub(crate) fn serve_followers(&self) -> bool {
        self.update_required_followers();
        let term = self.vote().leader_id.term;
        let needs = self.needs(term);
        for (id, entry) in needs.commit.iter().copied() {
            self.links.support.notify(id.node, self.id(), Notice::Commit { term: Term(term), entry });
            self.acknowledgements.record_commit(id, entry);
        }
        if !needs.heartbeat.is_empty() {
            self.contact_followers();
        }
        needs.is_empty() && self.has_running_majority()
    }

    /// Called when the state of a peer has changed. A shard that keeps its majority and has nothing to send is not disturbed.
    pub(crate) fn review_followers(&self) {
        if !self.leads() {
            return;
        }
        if !self.reaches_majority() {
            self.resume("the majority is unreachable");
        }
        if !self.update_isolation(true) && !self.needs(self.vote().leader_id.term).is_empty() {
            self.resume("a peer has returned");
            self.contact_followers();
        }
    }

    /// The replica on `node` has started, stopped or campaigned, or is about to vote. It supports no lease until it accepts
    /// another request.
    pub(crate) fn recheck_follower(&self, node: NodeId) {
        self.acknowledgements.withdraw(node, self.links.number());
        self.peers_without_shard.forget(node);
        if self.leads() {
            self.resume("a follower has changed");
            self.contact_followers();
        }
    }

    /// Ends the backoff of the running followers, and sends heartbeats if one of them needs it.
    fn contact_followers(&self) {
        let Some(shard) = self.me.upgrade() else { return };
        if self.is_contact_queued.swap(true, Ordering::AcqRel) {
            return;
        }
        self.runtime.spawn(async move {
            let is_needed =
                || shard.leads() && !shard.is_stopped() && !shard.isolated.load(Ordering::Acquire);
            let pacers = &shard.links.pacers;
            let pacer = if shard.id().is_partition() { &pacers.heartbeats } else { &pacers.system };
            let permit = pacer.admit(&*shard.replica.clock, is_needed).await;
            shard.is_contact_queued.store(false, Ordering::Release);
            if permit.is_some() {
                let _ = tokio::time::timeout(shard.links.config.heartbeat(), Box::pin(shard.contact())).await;
            }
        });
    }

    async fn contact(&self) {
        let (needs, trigger) = (self.needs(self.vote().leader_id.term), self.raft.trigger());
        let running: Vec<u64> =
            self.membership().replicas().filter(|id| self.is_running(*id)).map(raft_id).collect();
        let _ = trigger.reset_backoff(running).await;
        if !needs.heartbeat.is_empty() {
            let (_round_trip, number) = (self.acknowledgements.round_trips.enter(), self.links.number());
            let _ = trigger.heartbeat().await;
            self.acknowledgements.responses_after(&needs.heartbeat, number).await;
        }
    }

    /// Follower only: passes the leader's commit index to openraft, as the heartbeat that it replaces.
    pub(crate) fn learn_commit(&self, leader: NodeId, term: Term, entry: LogId) {
        let (vote, raft, entry) = (self.vote(), self.raft.clone(), Some(entry));
        if vote.leader_id.term == term.0 && self.is_with(leader, term) && self.log.committed() < entry {
            let request =
                AppendEntriesRequest { vote, prev_log_id: entry, leader_commit: entry, entries: Vec::new() };
            self.runtime.spawn(async move { raft.append_entries(request).await });
        }
    }
}
