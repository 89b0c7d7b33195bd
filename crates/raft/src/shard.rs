//! The handle of one shard on this node: proposals, read barriers, status, leadership.

use crate::barrier::Barrier;
use crate::campaign::Campaign;
use crate::commit_wait::CommitWait;
use crate::config::CALL_TIMEOUT;
use crate::election::Election;
use crate::error::{Error, ProposeError};
use crate::lease::Acknowledgements;
use crate::links::Links;
use crate::log_store::LogStore;
use crate::metrics::Cause;
use crate::network::{Matched, PeersWithoutShard};
use crate::proposal::{Gate, Known, Released, ReplySender, Waiting, WriteResult, write_result};
use crate::replica::Replica;
use crate::status::{Leadership, Progress, ReplicaStatus};
use crate::types::{Data, Raft, Reply, Types, from_raft, node, raft_id};
use bytes::Bytes;
use flotilla_machine::Command;
use flotilla_types::trace::{Journey, Stage};
use flotilla_types::{LogIndex, Monotonic, NodeId, Offset, ReplicaId, ShardId, Term};
use futures::FutureExt;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::ForwardToLeader;
use openraft::raft::ClientWriteResult;
use openraft::raft::linearizable_read::LinearizerOption;
use openraft::{ReadPolicy, ServerState};
use parking_lot::Mutex;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::watch;

pub use crate::proposal::Proposal;

/// Attempts to reach a majority before the waiting commands are refused.
const REGAIN_ROUNDS: u32 = 3;
/// Pause between these attempts.
const REGAIN_PAUSE: Duration = Duration::from_millis(20);

const NO_MAJORITY: ProposeError = ProposeError::Unavailable { why: "the leader cannot reach a majority" };

/// A command on its way to consensus. Resolves to true if consensus accepted it.
type Sent = Pin<Box<dyn Future<Output = bool> + Send>>;

pub struct Shard {
    pub(crate) replica: Arc<Replica>,
    pub(crate) raft: Raft,
    pub(crate) log: LogStore,
    pub(crate) links: Arc<Links>,
    pub(crate) leadership: watch::Sender<Leadership>,
    pub(crate) gate: Mutex<Gate>,
    pub(crate) barrier: Barrier,
    pub(crate) acknowledgements: Arc<Acknowledgements>,
    /// See [`Leadership::is_isolated`]. Written by the ticker.
    pub(crate) isolated: AtomicBool,
    pub(crate) election: Election,
    pub(crate) commit_wait: CommitWait,
    /// A task waits for its turn to contact the followers.
    pub(crate) is_contact_queued: AtomicBool,
    pub(crate) started_at: Monotonic,
    pub(crate) matched: Arc<Matched>,
    pub(crate) peers_without_shard: Arc<PeersWithoutShard>,
    pub(crate) campaign: Arc<Campaign>,
    /// Shared by membership changes in flight. Held exclusively while a leadership transfer starts.
    pub(crate) membership_lock: Arc<tokio::sync::RwLock<()>>,
    /// Why this node campaigned last, if not because of a silent leader. Reset once there is a leader.
    pub(crate) cause: Mutex<Cause>,
    /// See [`crate::quiesce`]. Changes only under the gate's lock.
    pub(crate) quiesced: AtomicBool,
    pub(crate) stopped: AtomicBool,
    pub(crate) runtime: Handle,
    pub(crate) me: Weak<Shard>,
}

impl std::fmt::Debug for Shard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shard")
            .field("id", &self.id())
            .field("quiesced", &self.is_quiesced())
            .finish_non_exhaustive()
    }
}

impl Shard {
    pub fn id(&self) -> ShardId {
        self.replica.shard
    }

    /// This node's replica.
    pub fn replica_id(&self) -> ReplicaId {
        self.log.replica_id()
    }

    /// Queues a command. Commands of one shard are applied in the order of these calls. A command that cannot
    /// keep its place, because the leader lost and regained its majority, is refused.
    pub fn propose(&self, command: Command, payload: Bytes) -> Proposal {
        self.offer(Data::new(command.encode(), payload), command.changes_application_data())
    }

    /// As [`Shard::propose`]. Also notes in `journey` when the command passes each stage on this node.
    pub fn propose_on(&self, journey: Arc<Journey>, command: Command, payload: Bytes) -> Proposal {
        journey.pass(Stage::Proposed, self.replica.clock.monotonic());
        let data = Data { journey: Some(journey), ..Data::new(command.encode(), payload) };
        self.offer(data, command.changes_application_data())
    }

    /// Whether a proposal has no outcome yet.
    pub fn has_proposals(&self) -> bool {
        !self.gate.lock().is_empty()
    }

    pub(crate) fn offer(&self, data: Data, changes_application_data: bool) -> Proposal {
        let (caller, proposal) = ReplySender::new();
        if let Some(refusal) = self.refusal() {
            caller.answer(Err(refusal));
            return proposal;
        }
        // The entries of an isolated leader could renew its lease at the followers that should replace it.
        if self.isolated.load(Ordering::Acquire) && self.leads() {
            caller.answer(Err(NO_MAJORITY));
            return proposal;
        }
        let required = flotilla_machine::level::of_command(&data.header);
        if let Err(error) = self.links.require_level(required) {
            caller.answer(Err(ProposeError::LevelTooLow(error)));
            return proposal;
        }
        if !data.payload.is_empty() {
            self.links.throttle.note_write();
        }
        let waiting = Waiting { data, caller, waited: false };
        // openraft would reject the command, because nothing has renewed its lease.
        let was_idle = self.replica.touch() >= self.links.config.election_max();
        let mut gate = self.gate.lock();
        // Under the lock, so that `has_proposals` sees every such command that precedes the freeze.
        if changes_application_data && self.links.is_frozen.load(Ordering::Acquire) {
            waiting.caller.answer(Err(ProposeError::Frozen));
        } else if gate.is_open() && !gate.is_blocked() && !((was_idle || self.is_quiesced()) && self.leads())
        {
            self.submit_in_round(gate, waiting);
        } else if gate.waiting() < self.links.config.proposals_max {
            let is_blocked = gate.is_blocked();
            gate.queue(waiting);
            if !is_blocked && gate.close() {
                drop(gate);
                self.regain_majority();
            }
        } else {
            waiting
                .caller
                .answer(Err(ProposeError::Unavailable { why: "too many commands are waiting for Raft" }));
        }
        proposal
    }

    /// Waits until this node, as the leader, has applied everything that was committed on any node before the
    /// call. Takes one round trip to a majority, which concurrent readers share.
    #[crate::boxed]
    pub async fn read_barrier(&self) -> Result<LogIndex, ProposeError> {
        if let Some(refusal) = self.refusal() {
            return Err(refusal);
        }
        if self.leadership.borrow().is_isolated {
            return Err(NO_MAJORITY);
        }
        match self.me.upgrade() {
            Some(me) => self.barrier.wait(me).await,
            None => Err(ProposeError::Stopped),
        }
    }

    pub fn leadership(&self) -> Leadership {
        self.leadership.borrow().clone()
    }

    /// The same as [`Leadership::known`], without copying the membership.
    pub fn known_leader(&self) -> Option<(NodeId, Term)> {
        self.leadership.borrow().known()
    }

    pub fn watch_leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    pub fn progress(&self) -> Progress {
        *self.replica.progress.borrow()
    }

    pub fn watch_progress(&self) -> watch::Receiver<Progress> {
        self.replica.progress.subscribe()
    }

    /// Index rows below this offset are written and can be read from the store.
    pub fn stored_to(&self) -> Offset {
        self.replica.stored_to()
    }

    /// Reads the applied state under a short lock. `look` must not call anything else of this shard.
    pub fn read<T>(&self, look: impl FnOnce(&flotilla_machine::Shard) -> T) -> T {
        look(&self.replica.machine.lock())
    }

    /// Leader only (empty elsewhere): the replicas as the leader sees them, itself included.
    pub fn replicas(&self) -> Vec<ReplicaStatus> {
        let membership = self.membership();
        if !self.leads() {
            return Vec::new();
        }
        let last = self.log.last().map_or(0, |id| id.index);
        let metrics = self.raft.data_metrics();
        let replication = metrics.borrow_watched().replication.clone().unwrap_or_default();
        let status = |id: ReplicaId, voter| {
            let matched = if id == self.replica_id() {
                Some(last)
            } else {
                replication.get(&raft_id(id)).and_then(|id| id.map(|id| id.index))
            };
            let lag = matched.map_or(last + 1, |matched| last.saturating_sub(matched));
            ReplicaStatus { node: id.node, matched: matched.map(LogIndex), lag, voter }
        };
        let voters = membership.voters.iter().map(|id| status(*id, true));
        voters.chain(membership.learners.iter().map(|id| status(*id, false))).collect()
    }

    /// Why the shard stopped on this node, if it is broken.
    pub fn broken(&self) -> Option<String> {
        self.replica.health.broken().map(str::to_owned)
    }

    /// Whether the shard is idle, and has no timed work.
    pub fn is_quiesced(&self) -> bool {
        self.quiesced.load(Ordering::Acquire)
    }

    /// Whether the shard was stopped here. It stays stopped; the host starts a new one.
    pub fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Acquire)
    }

    /// Whether consensus takes this node for the leader, ready to serve or not.
    pub(crate) fn leads(&self) -> bool {
        self.raft.server_metrics().borrow_watched().state == ServerState::Leader
    }

    /// Notes why this node campaigns.
    pub(crate) fn note_cause(&self, cause: Cause) {
        *self.cause.lock() = cause;
    }

    pub(crate) fn take_cause(&self) -> Cause {
        std::mem::take(&mut *self.cause.lock())
    }

    pub(crate) fn refusal(&self) -> Option<ProposeError> {
        if let Some(why) = self.broken() {
            Some(ProposeError::Broken { why })
        } else {
            self.is_stopped().then_some(ProposeError::Stopped)
        }
    }

    /// The leadership that consensus reports now.
    pub(crate) fn observe(&self) -> Leadership {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched().clone();
        let term = metrics.vote.leader_id.term;
        let leads = metrics.state == ServerState::Leader;
        let has_begun = self.replica.has_begun(term);
        let membership = metrics.membership_config.membership();
        Leadership {
            // A leader that has removed itself and then restarts keeps its committed vote, so openraft still names it.
            leader: metrics.current_leader.map(node).filter(|leader| leads || *leader != self.links.node),
            term: Term(term),
            is_leader: leads && has_begun && !self.is_stopped() && self.broken().is_none(),
            is_isolated: leads && self.isolated.load(Ordering::Acquire),
            voters: Arc::new(membership.voter_ids().map(node).collect()),
            learners: Arc::new(membership.non_write_voter_ids().map(node).collect()),
        }
    }

    fn known(&self, to: &ForwardToLeader<Types>) -> Known {
        let known = self.leadership.borrow().known();
        match to.leader_id {
            Some(leader) if known.is_none_or(|(id, _)| id != node(leader)) => {
                Some((node(leader), self.observe().term))
            }
            Some(_) => known,
            None => known.filter(|(id, _)| *id != self.links.node),
        }
    }

    /// Gives a command to consensus, in the order of calls, or queues it at the gate.
    fn submit(&self, gate: &mut Gate, waiting: Waiting) {
        if gate.is_blocked() {
            gate.queue(waiting);
            return;
        }
        let Waiting { data, caller, waited } = waiting;
        let number = gate.give();
        let proposals = caller.proposals();
        self.links.metrics.proposals.inc_by(proposals as u64);
        self.links.metrics.proposed_entries.inc();
        let (me, retry, reply_to) = (self.me.clone(), data.clone(), caller.clone());
        let in_flight = self.links.gathering.track(proposals);
        let reply = Reply::new(move |result: ClientWriteResult<Types>| {
            drop(in_flight);
            let Some(shard) = me.upgrade() else { return };
            match write_result(result, |to| shard.known(to)) {
                WriteResult::Answered(answer) => reply_to.answer(answer),
                WriteResult::LeaseExpired if waited => {
                    shard.gate.lock().refuse(number, None);
                    reply_to.answer(Err(shard.why_no_majority()));
                }
                WriteResult::LeaseExpired => {
                    shard.wait_for_lease(number, Waiting { data: retry, caller: reply_to, waited: true });
                }
            }
            shard.gate.lock().complete(number);
        });
        let raft = self.raft.clone();
        let mut sent: Sent = Box::pin(async move { raft.client_write_ff(data, Some(reply)).await.is_ok() });
        // Polled once, because consensus usually accepts a command at once. Tokio's cooperative budget must
        // not interfere.
        match tokio::task::unconstrained(sent.as_mut()).now_or_never() {
            Some(true) => {}
            Some(false) => caller.answer(Err(self.refusal().unwrap_or(ProposeError::Stopped))),
            None => self.finish_sending(gate, sent, caller),
        }
    }

    /// Completes a call in a separate task because openraft's queue is full or it is stopping. Later commands wait at
    /// the gate.
    fn finish_sending(&self, gate: &mut Gate, sent: Sent, caller: Arc<ReplySender>) {
        gate.block();
        let me = self.me.clone();
        self.tasks().spawn(async move {
            let taken = sent.await;
            let Some(shard) = me.upgrade() else { return };
            if !taken {
                caller.answer(Err(shard.refusal().unwrap_or(ProposeError::Stopped)));
            }
            let mut gate = shard.gate.lock();
            gate.unblock();
            shard.submit_waiting(&mut gate);
        });
    }

    /// Submits the commands that wait at the gate, unless it is closed or blocked.
    pub(crate) fn submit_waiting(&self, gate: &mut Gate) {
        while let Some(waiting) = gate.next() {
            self.submit(gate, waiting);
        }
    }

    /// Runs a call to openraft to completion, even if its caller is dropped. `None` if the process is exiting.
    pub(crate) async fn run_to_end<C>(&self, call: impl FnOnce(Raft) -> C) -> Option<C::Output>
    where
        C: Future<Output: Send> + Send + 'static,
    {
        self.tasks().spawn(call(self.raft.clone())).await.ok()
    }

    /// The runtime for such calls: the caller's, because the shard's may have ended with consensus.
    pub(crate) fn tasks(&self) -> Handle {
        Handle::try_current().unwrap_or_else(|_| self.runtime.clone())
    }

    fn wait_for_lease(&self, number: u64, waiting: Waiting) {
        let mut gate = self.gate.lock();
        gate.refuse(number, Some(waiting));
        if gate.close() {
            drop(gate);
            self.regain_majority();
        }
    }

    /// Resumes the shard if it is quiesced, contacts a majority, and releases the commands that wait at the
    /// gate.
    fn regain_majority(&self) {
        let Some(me) = self.me.upgrade() else { return };
        self.runtime.spawn(async move {
            me.resume("a write");
            let _renewal = me.acknowledgements.renewals.enter();
            let mut heard = me.reach_majority().await;
            for _ in 1..REGAIN_ROUNDS {
                if !matches!(heard, Err(ProposeError::Unavailable { .. } | ProposeError::Overloaded)) {
                    break;
                }
                tokio::time::sleep(REGAIN_PAUSE).await;
                heard = me.reach_majority().await;
            }
            let mut gate = me.gate.lock();
            // The request to the majority went through consensus behind every command given before, and none
            // was given since: a command that was not refused by now is written, or may be.
            let Released { ready, overtaken } = gate.open();
            for waiting in overtaken {
                waiting.caller.answer(Err(ProposeError::Unavailable {
                    why: "a later command was written while the leader could not reach a majority",
                }));
            }
            for waiting in ready {
                match &heard {
                    Ok(_) => me.submit(&mut gate, waiting),
                    Err(error) => waiting.caller.answer(Err(error.clone())),
                }
            }
        });
    }

    /// Renews openraft's lease for writes with a round trip to a majority. Everything up to the returned index is
    /// applied here. Not sufficient for reads: see [`Shard::read_barrier`].
    pub(crate) async fn reach_majority(&self) -> Result<LogIndex, ProposeError> {
        let read = self.raft.ensure_linearizable(LinearizerOption::from(ReadPolicy::ReadIndex));
        match tokio::time::timeout(CALL_TIMEOUT, read).await {
            Ok(Ok(read)) => Ok(LogIndex(read.log_id().index)),
            Ok(Err(error)) => Err(match error.forward_to_leader() {
                Some(to) if to.leader_id != Some(raft_id(self.replica_id())) => {
                    ProposeError::NotLeader { leader: self.known(to) }
                }
                _ => self.refusal().unwrap_or_else(|| self.why_no_majority()),
            }),
            Err(_) => Err(self.why_no_majority()),
        }
    }

    /// Why no majority answered the leader in time: replicas are unreachable, or they are reachable and their
    /// disks are behind.
    pub(crate) fn why_no_majority(&self) -> ProposeError {
        if self.has_running_majority() { ProposeError::Overloaded } else { NO_MAJORITY }
    }

    pub(crate) fn has_running_majority(&self) -> bool {
        self.is_majority(|replica| self.is_running(replica))
    }

    /// Leader only: whether the replica's node is reachable and accepts its requests.
    pub(crate) fn is_running(&self, replica: ReplicaId) -> bool {
        self.links.is_reachable(replica.node) && !self.peers_without_shard.has(replica)
    }

    pub(crate) fn error(&self, error: ProposeError) -> Error {
        let shard = self.id();
        match error {
            ProposeError::NotLeader { leader } | ProposeError::OutcomeUnknown { leader } => {
                Error::NotLeader { shard, leader }
            }
            ProposeError::Stopped => Error::Stopped { shard },
            ProposeError::Broken { why } => Error::Broken { shard, why },
            ProposeError::Unavailable { why } => Error::Refused { shard, why: why.into() },
            error @ (ProposeError::Overloaded | ProposeError::Frozen | ProposeError::LevelTooLow(_)) => {
                Error::Refused { shard, why: error.to_string() }
            }
        }
    }

    /// The last entry of the log, if it is applied.
    pub(crate) fn last_if_applied(&self) -> Option<crate::types::LogId> {
        let last = self.log.last()?;
        (self.progress().applied == Some(from_raft(&last))).then_some(last)
    }

    /// Ends consensus of this shard on this node. Commands that consensus has get an unknown outcome; waiting
    /// commands are refused.
    pub(crate) async fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
        self.review_leader();
        let Released { ready, overtaken } = self.gate.lock().open();
        if self.quiesced.swap(false, Ordering::AcqRel) {
            self.links.metrics.shards_resting.dec();
        }
        for waiting in overtaken.into_iter().chain(ready) {
            waiting.caller.answer(Err(self.refusal().unwrap_or(ProposeError::Stopped)));
        }
        self.replica.health.set_running(false);
        let _ = self.raft.shutdown().await;
        let _ = self.replica.applier_gone.subscribe().wait_for(|gone| *gone).await;
        self.replica.changed.notify_one();
    }
}
