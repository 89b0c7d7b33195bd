//! Decides when a replica campaigns. openraft's timers are off, because thousands of them would fire at once.
//!
//! A replica trusts its leader while that node works and claims the shard. Otherwise, a task campaigns until there is such a leader:
//!
//! 1. When a node is lost, the voters of each of its shards campaign in turn, in an order that differs from shard to shard.
//! 2. If the process is known to be gone, they do not wait for its leases, and request votes as in a leadership transfer.
//!    Every other campaign starts with a pre-vote.
//! 3. A voter that rejects a candidate with a shorter log campaigns at once.
//! 4. In other cases, and after a few attempts, a replica waits for a random election timeout.
//! 5. All timeouts [grow](crate::campaign::patience) while terms pass without a leader, because a vote waits for a disk.
//!
//! All campaigns are [paced](crate::pacer). The safety of writes does not depend on this module.

use crate::campaign;
use crate::config::CALL_TIMEOUT;
use crate::host::Host;
use crate::metrics::Cause;
use crate::shard::Shard;
use crate::ticker::SHARDS_PER_YIELD;
use crate::types::{Vote, node, raft_id};
use flotilla_types::{Monotonic, NodeId, Term};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use openraft::{Instant as _, ServerState};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// How long a candidate has before the next one in turn campaigns.
const TURN: Duration = Duration::from_millis(150);
/// The attempts after the loss of a leader that do not wait for an election timeout.
const QUICK_ATTEMPTS: u32 = 4;
/// Longest wait for this node's log to be synced before it campaigns.
const FLUSH_WAIT: Duration = Duration::from_millis(50);
/// The election of a partition with a record of at most this age does not wait for those of the others. Quiescence would
/// not tell them apart: a partition with a slow producer quiesces, and any change of leader resumes an unused one.
const IN_USE: Duration = Duration::from_mins(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaderLoss {
    /// The leader's process is gone, and its lease with it.
    Gone,
    /// The leader's node has restarted, or has not worked for the duration of a lease.
    Faulty,
}

/// The input of a replica's election task.
#[derive(Debug, Default)]
pub(crate) struct Election {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Clone, Copy, Debug, Default)]
struct State {
    is_running: bool,
    /// The vote of a leader that was just lost.
    lost: Option<(Vote, LeaderLoss)>,
    /// A candidate with a shorter log was just rejected.
    has_longer_log: bool,
    /// The last term in which such a candidate has voted for itself without a pre-vote.
    contested_term: u64,
}

/// The state of that task.
struct Schedule {
    vote: Vote,
    due: Monotonic,
    quick_attempts: u32,
    /// The vote of a leader whose process is gone.
    gone: Option<Vote>,
}

impl Host {
    /// After `delay`, starts the elections of the shards that no longer trust their leader on `peer`.
    pub(crate) fn replace_leaders(self: &Arc<Self>, peer: NodeId, loss: LeaderLoss, delay: Duration) {
        let host = Arc::downgrade(self);
        self.runtime.spawn(async move {
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            let shards = host.upgrade().map(|host| host.shards()).unwrap_or_default();
            let mut count = 0;
            for chunk in shards.chunks(SHARDS_PER_YIELD) {
                for shard in chunk {
                    let vote = shard.vote();
                    if vote.committed && node(vote.leader_id.voted_for) == peer {
                        count += usize::from(shard.update_election(|state| state.lost = Some((vote, loss))));
                    }
                }
                tokio::task::yield_now().await;
            }
            if count > 0 {
                tracing::info!(leader = %peer, ?loss, shards = count, "electing new leaders for the shards of a lost node");
            }
        });
    }
}

impl Shard {
    pub(crate) fn vote(&self) -> Vote {
        self.raft.server_metrics().borrow_watched().vote
    }

    /// Follower only: the leader, if it has contacted this replica, claims the shard, and its node works or has just failed.
    pub(crate) fn trusted_leader(&self) -> Option<NodeId> {
        let (leader, term) = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            metrics.last_leader_contact?;
            (node(metrics.current_leader?), Term(metrics.vote.leader_id.term))
        };
        let is_claimed = self.links.claims.lock().is_claimed(leader, self.id(), term);
        (is_claimed && self.links.is_trusted(leader) && !self.log.is_transferred(term.0)).then_some(leader)
    }

    /// openraft's own timer remains for a sole voter, and for a leader whose transfer fails.
    fn has_own_timer(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.state == ServerState::Leader
            || metrics.membership_config.membership().voter_ids().eq([raft_id(self.replica_id())])
    }

    pub(crate) fn update_own_timer(&self) {
        let (config, is_wanted) = (self.raft.runtime_config(), self.has_own_timer());
        if config.is_elect_enabled() != is_wanted {
            config.elect(is_wanted);
        }
    }

    fn needs_leader(&self) -> bool {
        let is_voter = || {
            let (own, metrics) = (raft_id(self.replica_id()), self.raft.server_metrics());
            let metrics = metrics.borrow_watched();
            let memberships = [&metrics.membership_config, &metrics.committed_membership_config];
            memberships.iter().any(|stored| stored.membership().voter_ids().any(|id| id == own))
        };
        self.trusted_leader().is_none() && !self.has_own_timer() && self.refusal().is_none() && is_voter()
    }

    /// Starts or ends the election task. Must be called whenever the trust in the leader may have ended.
    pub(crate) fn review_leader(&self) {
        self.update_election(|_| {});
    }

    /// A candidate was rejected for its shorter log. `contested_term` is its term, if it has skipped the pre-vote.
    pub(crate) fn note_longer_log(&self, contested_term: Option<u64>) {
        if let Some(term) = contested_term {
            let mut state = self.election.state.lock();
            state.contested_term = state.contested_term.max(term);
        }
        self.update_election(|state| state.has_longer_log = true);
    }

    /// Applies `change` and returns true if the shard needs a leader.
    fn update_election(&self, change: impl FnOnce(&mut State)) -> bool {
        let mut state = self.election.state.lock();
        let needs_leader = self.needs_leader();
        if needs_leader {
            change(&mut state);
        }
        if state.is_running {
            self.election.changed.notify_one();
        } else if needs_leader && let Some(shard) = self.me.upgrade() {
            state.is_running = true;
            self.runtime.spawn(async move { shard.run_election().await });
        }
        needs_leader
    }

    /// Takes the task's new input. `None` ends the task.
    fn election_input(&self) -> Option<State> {
        let mut state = self.election.state.lock();
        let next = State { is_running: self.needs_leader(), lost: None, has_longer_log: false, ..*state };
        Some(std::mem::replace(&mut *state, next)).filter(|_| next.is_running)
    }

    async fn run_election(&self) {
        let due = self.links.now().plus(self.lease_left() + self.election_timeout());
        let mut schedule = Schedule { vote: self.vote(), due, quick_attempts: 0, gone: None };
        while let Some(input) = self.election_input() {
            self.reschedule(&mut schedule, input).await;
            let now = self.links.now();
            if now < schedule.due {
                let _ = tokio::time::timeout(schedule.due.since(now), self.election.changed.notified()).await;
                continue;
            }
            let delay = Box::pin(self.attempt(&mut schedule)).await;
            schedule.due = self.links.now().plus(delay);
        }
    }

    async fn reschedule(&self, schedule: &mut Schedule, input: State) {
        let (vote, now) = (self.vote(), self.links.now());
        if std::mem::replace(&mut schedule.vote, vote) != vote {
            schedule.due = now.plus(self.lease_left() + self.election_timeout());
        }
        // A candidate that has this replica's vote may be about to win.
        if input.has_longer_log && (vote.committed || node(vote.leader_id.voted_for) == self.links.node) {
            schedule.due = now;
        }
        let Some((_, loss)) = input.lost.filter(|(lost, _)| *lost == vote) else { return };
        let is_first = input.has_longer_log || input.contested_term > vote.leader_id.term;
        schedule.due = if is_first { now } else { now.plus(self.turn()) };
        schedule.quick_attempts = QUICK_ATTEMPTS;
        if loss == LeaderLoss::Gone {
            schedule.gone = Some(vote);
            if !self.lease_left().is_zero() {
                // A transfer to another node than this one only ends the lease.
                let end_lease = TransferLeaderRequest::new(vote, vote.leader_id.voted_for, None);
                let _ = self.raft.handle_transfer_leader(end_lease).await;
            }
        }
    }

    /// Campaigns if that can succeed. Returns the time until the next attempt.
    async fn attempt(&self, schedule: &mut Schedule) -> Duration {
        let (links, vote, is_quick) = (&self.links, schedule.vote, schedule.quick_attempts > 0);
        schedule.gone.take_if(|gone| vote.committed && *gone != vote);
        let lease = if schedule.gone.is_some() { Duration::ZERO } else { self.lease_left() };
        if !lease.is_zero() {
            return lease + if is_quick { TURN / 10 + self.turn() } else { self.election_timeout() };
        }
        if !self.reaches_majority() {
            (schedule.quick_attempts, schedule.gone) = (0, None);
            return self.election_timeout();
        }
        // When links return, the leader needs a moment to claim the shard again.
        let settling = 2 * links.config.heartbeat();
        let is_settled = |node| links.detector.lock().unchanged_for(node, links.now()) >= settling;
        if !is_quick
            && vote.committed
            && !self.is_majority(|id| links.is_reachable(id.node) && is_settled(id.node))
        {
            return self.jittered(settling / 2, settling);
        }
        let pacer = match self.since_last_record() {
            _ if !self.id().is_partition() => &links.pacers.system,
            Some(age) if age < IN_USE => &links.pacers.active_elections,
            _ => &links.pacers.idle_elections,
        };
        let is_needed = || self.vote() == vote && self.needs_leader();
        let Some(_permit) = pacer.admit(&*self.replica.clock, is_needed).await else {
            return self.election_timeout();
        };
        let gone = schedule.gone.filter(|gone| !links.is_reachable(node(gone.leader_id.voted_for)));
        let campaign = async {
            self.start_campaign(gone).await;
            self.campaign_ended(vote).await;
        };
        let _ = tokio::time::timeout(2 * self.patience() * CALL_TIMEOUT, campaign).await;
        // A vote for another candidate is left to `reschedule`, which gives that candidate time.
        if let Some(own) = Some(self.vote()).filter(|vote| node(vote.leader_id.voted_for) == links.node) {
            schedule.vote = own;
        }
        schedule.quick_attempts = schedule.quick_attempts.saturating_sub(1);
        if schedule.quick_attempts > 0 {
            return self.jittered(TURN, 2 * TURN);
        }
        schedule.gone = None;
        self.election_timeout()
    }

    async fn start_campaign(&self, gone: Option<Vote>) {
        self.campaign.rejections.send_modify(std::collections::BTreeSet::clear);
        if gone.is_some() {
            self.note_cause(Cause::Gone);
        }
        let mut needs_pre_vote = true;
        if let Some(vote) = gone.filter(|vote| *vote == self.vote()) {
            // Votes that are requested in the name of the lost leader are granted in spite of its lease.
            let transfer = TransferLeaderRequest::new(vote, raft_id(self.replica_id()), None);
            let campaign =
                self.run_to_end(move |raft| async move { raft.handle_transfer_leader(transfer).await });
            // This fails if nothing was written since the start: openraft does not know how much of the log is synced.
            needs_pre_vote =
                !matches!(tokio::time::timeout(FLUSH_WAIT, campaign).await, Ok(Some(Ok(Ok(())))));
            let is_contested = self.election.state.lock().contested_term > vote.leader_id.term;
            if (needs_pre_vote && self.vote() != vote) || (!needs_pre_vote && !is_contested) {
                return;
            }
        }
        let _ = self.raft.trigger().elect(needs_pre_vote).await;
    }

    /// Waits until the campaign is lost, or has a winner. This node's work ends only when it can serve.
    async fn campaign_ended(&self, before: Vote) {
        let mut rejections = self.campaign.rejections.subscribe();
        loop {
            let (rejected, vote) = (rejections.borrow_and_update().clone(), self.vote());
            let has_ended = if self.leads() {
                self.leadership.borrow().is_leader
            } else {
                (vote != before && node(vote.leader_id.voted_for) != self.links.node)
                    || !self.needs_leader()
                    || !self
                        .is_majority(|id| self.links.is_reachable(id.node) && !rejected.contains(&id.node))
            };
            if has_ended || self.is_stopped() {
                return;
            }
            tokio::select! {
                biased;
                () = self.election.changed.notified() => {}
                _ = rejections.changed() => {}
            }
        }
    }

    /// How much longer openraft honors the leader's last request. After a start, it assumes that there has just been one.
    fn lease_left(&self) -> Duration {
        let (vote, contact) = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            (metrics.vote, metrics.last_leader_contact)
        };
        if !vote.committed || self.log.is_transferred(vote.leader_id.term) {
            return Duration::ZERO;
        }
        let age = contact.map_or_else(|| self.links.now().since(self.started_at), |at| at.elapsed());
        // The lease includes its last instant.
        (self.links.config.election_max() + Duration::from_millis(1)).saturating_sub(age)
    }

    fn election_timeout(&self) -> Duration {
        self.patience() * self.jittered(self.links.config.election_min(), self.links.config.election_max())
    }

    fn patience(&self) -> u32 {
        campaign::patience(&self.vote(), self.log.last())
    }

    fn jittered(&self, min: Duration, max: Duration) -> Duration {
        min + Duration::from_micros(self.links.random.below(max.saturating_sub(min).as_micros() as u64))
    }

    /// The delay of this node among the working voters. All nodes compute the same order.
    fn turn(&self) -> Duration {
        let (mut voters, leader) = (self.membership().voters, node(self.vote().leader_id.voted_for));
        voters.retain(|id| id.node != leader && self.links.is_working(id.node));
        let place = voters.iter().position(|id| *id == self.replica_id());
        TURN * place.map_or(voters.len(), |place| (place + self.id().0 as usize) % voters.len()) as u32
    }
}
