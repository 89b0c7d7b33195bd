//! One queue group in a partition that this node leads: it owns the group's [`State`], and proposes its settlements.

pub(super) mod counters;
pub(super) mod outbox;
pub(super) mod watch;

pub(crate) use super::state::read_queue;

use super::log::LogReader;
use super::state::budget::Budget;
use super::state::results::SharedResults;
use super::state::{Replica, State};
use super::table::Table;
use super::types::error::Error;
use super::types::request::ReleaseUnsent;
use crate::core::Core;
use crate::forward::RequestError;
use bytes::Bytes;
use counters::{GroupCounters, OUTCOMES, canary_labels};
use flotilla_machine::queue::{Command, Outcome, Refusal, Settled, Settlement};
use flotilla_machine::{Command as Entry, Outcome as Applied};
use flotilla_raft::{Proposal, ProposeError, Shard};
use flotilla_types::error::Describe;
use flotilla_types::trace::Span;
use flotilla_types::{Clock, Offset, PartitionId, TimestampMs, TopicId, TopicName};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The result of each settlement in a proposal, or the error of the whole proposal.
type ProposalResult = Result<Vec<Result<Settled, Refusal>>, Error>;

/// The parts of the node that a [`QueuePartition`] uses.
pub(super) struct Environment {
    pub core: Arc<Core>,
    pub clock: Arc<dyn Clock>,
    pub log: Arc<LogReader>,
    pub counters: GroupCounters,
    /// The requests that the maintenance task has yet to send.
    pub unsent: Arc<Mutex<Vec<ReleaseUnsent>>>,
}

impl std::fmt::Debug for Environment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Environment").finish_non_exhaustive()
    }
}

/// Identifies a partition by its topic and number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TopicPartition {
    pub topic: TopicName,
    pub topic_id: TopicId,
    pub partition: PartitionId,
}

#[derive(Debug)]
pub(crate) struct QueuePartition {
    replica: Arc<Replica>,
    pub(super) place: TopicPartition,
    pub(super) env: Environment,
    state: Mutex<State>,
    /// Held across the reads and commits of a delivery, so that no record has two delivery ids, and of a step of the backlog.
    pub(super) delivery_lock: tokio::sync::Mutex<()>,
    /// The waiting workers of each side form a line at this fair lock.
    lines: [Arc<tokio::sync::Mutex<()>>; 2],
    /// Set while the state is locked, so that no proposal follows.
    is_over: AtomicBool,
}

impl Deref for QueuePartition {
    type Target = Replica;

    fn deref(&self) -> &Replica {
        &self.replica
    }
}

impl QueuePartition {
    /// Takes over from the partition's current state. The caller must have ended the group's previous instance.
    pub(super) fn new(
        replica: Replica,
        place: TopicPartition,
        env: Environment,
        (budget, results): (&Arc<Budget>, SharedResults),
    ) -> Result<Arc<Self>, Error> {
        let (replica, config) = (Arc::new(replica), &env.core.config);
        let (skew, grace) = (config.max_clock_skew, config.queues.reconnect_grace);
        let state = State::new(
            Arc::clone(&replica),
            budget.join(&config.queues),
            Arc::clone(&env.core.random),
            results,
        )?;
        let (delivery_lock, lines, is_over) = Default::default();
        let queue = Self { replica, place, env, state: Mutex::new(state), delivery_lock, lines, is_over };
        queue.lock().inherit_leases(skew, grace)?;
        queue.env.core.adopt_level(&queue.shard);
        Ok(Arc::new(queue))
    }

    /// The state at the present time. The lock is not reentrant.
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        state.set_time(self.now(), self.env.clock.monotonic());
        state
    }

    /// Locks the state.
    pub(super) fn table(&self) -> MappedMutexGuard<'_, Table> {
        MutexGuard::map(self.state.lock(), |state| &mut state.table)
    }

    /// Whether a stream waits for this many records. A producer does not wait for the lock: a busy group has no such stream.
    pub(super) fn awaits(&self, records: usize) -> bool {
        self.state.try_lock().is_some_and(|state| state.awaits(records))
    }

    /// The cluster time.
    pub(super) fn now(&self) -> TimestampMs {
        self.env.clock.wall()
    }

    /// Adds the attributes that identify a record of this group to a span.
    pub(super) fn annotate(&self, span: Span, offset: Offset) -> Span {
        span.with("messaging.destination.name", self.place.topic.to_string())
            .with("messaging.destination.partition.id", self.place.partition.to_string())
            .with("messaging.consumer.group.name", self.group.to_string())
            .with("messaging.flotilla.offset", offset.get())
    }

    /// Whether this node is still the leader in the same term, and the group still exists.
    pub(super) fn is_current(&self) -> bool {
        let leadership = self.shard.leadership();
        let leads = leadership.is_leader && leadership.term == self.term;
        leads && !self.is_over() && self.read_state(|_| ()).is_ok()
    }

    /// Whether it is current and the leader is not isolated. An isolated leader keeps its workers' leases, in case the
    /// majority returns without an election.
    pub(super) fn can_serve(&self) -> bool {
        self.is_current() && !self.shard.watch_leadership().borrow().is_isolated
    }

    pub(super) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Acquire)
    }

    /// Waits for any delivery in progress, then stops all further deliveries and settlements.
    pub(super) async fn end(&self) {
        let _delivering = self.delivery_lock.lock().await;
        self.stop();
        self.lock().backlog.reset();
    }

    /// Like `end`, for a caller that holds the delivery lock.
    pub(super) fn stop(&self) {
        let _state = self.lock();
        self.is_over.store(true, Ordering::Release);
        self.notify_all();
    }

    /// Adds to the group's metric for one of [`OUTCOMES`].
    pub(super) fn count(&self, outcome: &str, jobs: u64) {
        if let Some(index) = OUTCOMES.iter().position(|known| *known == outcome) {
            self.env.counters[index].inc_by(jobs);
        }
    }

    /// Proposes settlements and applies their results to the table. Returns one result per settlement, in order. The
    /// log order is the order of the calls, regardless of when the returned futures are polled.
    pub(super) fn propose(&self, settlements: Vec<Settlement>) -> impl Future<Output = ProposalResult> {
        let proposal = self.submit(settlements.clone());
        async move {
            let outcome = match await_applied(proposal, self.env.core.config.forward_timeout).await? {
                Applied::Queue(outcome) => *outcome,
                _ => return Err(Error::unexpected("a settlement")),
            };
            match outcome {
                Outcome::Settled(settled) => {
                    self.apply_results(&settlements, &settled);
                    Ok(settled)
                }
                Outcome::Refused(refusal) => Err(refusal.into()),
                _ => Err(Error::unexpected("a settlement")),
            }
        }
    }

    /// Like `propose`, without a timeout or an effect on the table.
    pub(super) fn submit(&self, settlements: Vec<Settlement>) -> Proposal {
        let reach = Offset(settlements.iter().map(last_of).max().unwrap_or(0));
        let command = Command::Settle { group: self.group.clone(), settlements, reach, now: self.now() };
        self.shard.propose(Entry::Queue(command), Bytes::new())
    }

    pub(super) fn apply_results(&self, settlements: &[Settlement], settled: &[Result<Settled, Refusal>]) {
        if settlements.iter().all(|settlement| matches!(settlement, Settlement::Lease { .. })) {
            return;
        }
        let outcomes = self.lock().apply(self.place.partition, settlements, settled);
        for (side, outcome) in outcomes {
            let labels = canary_labels(&self.group, side, outcome);
            self.env.core.metrics.queue_canary_outcomes.get_or_create(&labels).inc();
        }
    }

    /// Rebuilds the table with the current replicated policy. Workers keep their leases.
    pub(super) async fn adopt(&self) -> Result<(), Error> {
        let _delivering = self.delivery_lock.lock().await;
        self.lock().rebuild()
    }

    /// Proves that no other leader has existed since this node took the queue over, so its memory is up to date.
    pub(super) async fn confirm_led(&self) -> Result<(), Error> {
        let confirmed = self.shard.confirm_leadership().await;
        self.check_led()?;
        confirmed.map_err(refused)
    }

    /// Fails if this node no longer leads the partition.
    pub(super) fn check_led(&self) -> Result<(), Error> {
        if self.can_serve() {
            return Ok(());
        }
        let routes = self.env.core.routes();
        let TopicPartition { topic, topic_id, partition } = &self.place;
        self.env.core.locate(&routes, topic, *partition, Some(*topic_id))?;
        // This node has been re-elected, or the group was deleted. A retry will be served.
        Err(Error::Moved)
    }

    /// The error for a queue that this node no longer serves. Waits briefly for a new leader, to include it as a hint.
    pub(super) async fn redirect_error(&self) -> Error {
        let routes = self.env.core.routes();
        let TopicPartition { topic, topic_id, partition } = &self.place;
        let located = self.env.core.locate_soon(&routes, topic, *partition, Some(*topic_id)).await;
        located.err().map_or(Error::Moved, Error::from)
    }

    pub(super) fn is_read_only(&self) -> bool {
        self.env.core.routes().topics.get(&self.place.topic).is_some_and(|route| route.is_read_only())
    }
}

/// The upper bound of delivered offsets that a settlement implies.
fn last_of(settlement: &Settlement) -> u64 {
    match settlement {
        Settlement::End { offset, .. } | Settlement::Reschedule { offset, .. } => {
            offset.get().saturating_add(1)
        }
        Settlement::Lease { records, .. } => {
            records.iter().map(|(offset, _)| offset.get().saturating_add(1)).max().unwrap_or(0)
        }
        Settlement::Finish { .. } | Settlement::Duplicates { .. } | Settlement::Reopen { .. } => 0,
    }
}

/// Waits for a proposal to be applied. After `timeout`, its outcome is unknown.
pub(super) async fn await_applied(
    proposal: impl Future<Output = Result<Applied, ProposeError>>,
    timeout: Duration,
) -> Result<Applied, Error> {
    match tokio::time::timeout(timeout, proposal).await {
        Ok(applied) => applied.map_err(refused),
        Err(_) => Err(Error::outcome_unknown("timed out waiting for the result")),
    }
}

/// Converts the error of a proposal that was rejected or has an unknown outcome.
pub(super) fn refused(error: ProposeError) -> Error {
    match error {
        ProposeError::NotLeader { .. } => Error::Moved,
        ProposeError::LevelTooLow(error) => Error::remote(error.describe()),
        ProposeError::Frozen => Error::remote(crate::routes::retired_failure()),
        error @ ProposeError::OutcomeUnknown { .. } => Error::outcome_unknown(error.to_string()),
        error => Error::Unavailable(error.to_string()),
    }
}

/// Proposes a command other than a settlement, and waits for its outcome.
pub(crate) async fn configure(core: &Core, shard: &Shard, command: Command) -> Result<Outcome, Error> {
    let proposal = core.propose_as("configure queue", shard, Entry::Queue(command));
    match await_applied(proposal, core.config.forward_timeout).await? {
        Applied::Queue(outcome) => match *outcome {
            Outcome::Refused(refusal) => Err(refusal.into()),
            outcome => Ok(outcome),
        },
        _ => Err(Error::unexpected("a queue group change")),
    }
}
