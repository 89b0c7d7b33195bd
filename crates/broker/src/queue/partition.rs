//! One queue group in a partition that this node leads: it owns the group's [`State`], and proposes its settlements.

pub(super) mod counters;
pub(super) mod outbox;
pub(super) mod watch;

pub(crate) use super::state::read_queue;

use super::log::LogReader;
use super::state::budget::Budget;
use super::state::results::SharedResults;
use super::state::{Replica, State};
use super::table::{Breakers, Table};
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
use flotilla_types::trace::{Span, SpanKind, TraceContext};
use flotilla_types::{Monotonic, Offset, PartitionId, TimestampMs, TopicId, TopicName};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The result of each settlement in a proposal, or the error of the whole proposal.
type ProposalResult = Result<Vec<Result<Settled, Refusal>>, Error>;

/// Identifies a partition by its topic and number.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicPartition {
    pub topic: TopicName,
    pub topic_id: TopicId,
    pub partition: PartitionId,
}

pub(crate) struct QueuePartition {
    replica: Arc<Replica>,
    pub(super) place: TopicPartition,
    pub(super) core: Arc<Core>,
    pub(super) log: Arc<LogReader>,
    counters: GroupCounters,
    /// The requests that the maintenance task has yet to send.
    unsent: Arc<Mutex<Vec<ReleaseUnsent>>>,
    state: Mutex<State>,
    /// Held across the reads and commits of a delivery, so that no record has two delivery ids, and of a step of the backlog.
    pub(super) delivery_lock: tokio::sync::Mutex<()>,
    /// The waiting workers of each side form a line at this fair lock.
    lines: [Arc<tokio::sync::Mutex<()>>; 2],
    /// Set while the state is locked, so that no proposal follows.
    is_over: AtomicBool,
}

impl std::fmt::Debug for QueuePartition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("QueuePartition").field("state", &self.state).finish_non_exhaustive()
    }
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
        log: Arc<LogReader>,
        (counters, unsent): (GroupCounters, Arc<Mutex<Vec<ReleaseUnsent>>>),
        (budget, results, breakers): (&Arc<Budget>, SharedResults, Arc<Breakers>),
    ) -> Result<Arc<Self>, Error> {
        let (replica, core) = (Arc::new(replica), Arc::clone(&log.core));
        let (share, random) = (budget.join(&core.config.queues), Arc::clone(&core.random));
        let state = Mutex::new(State::new(Arc::clone(&replica), share, random, (results, breakers))?);
        let (delivery_lock, lines, is_over) = Default::default();
        let queue =
            Self { replica, place, core, log, counters, unsent, state, delivery_lock, lines, is_over };
        let config = &queue.core.config;
        queue.lock().inherit_leases(config.max_clock_skew, config.queues.reconnect_grace)?;
        queue.core.adopt_level(&queue.shard);
        Ok(Arc::new(queue))
    }

    /// The state at the present time. The lock is not reentrant.
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        state.set_time(self.now(), self.core.clock.monotonic());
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
        self.core.clock.wall()
    }

    /// The span of an operation on a record of this group, if its trace is sampled.
    pub(super) fn span(
        &self,
        operation: &'static str,
        (parent, offset): (Option<TraceContext>, Offset),
        times: (Monotonic, Monotonic),
    ) -> Option<Span> {
        let place = self.core.tracer.begin(Some(parent?), 0.0)?.place;
        let span =
            self.core.span(format!("{operation} {}", self.place.topic), SpanKind::Internal, place, times);
        Some(
            span.with("messaging.operation.name", operation)
                .with("messaging.destination.name", self.place.topic.to_string())
                .with("messaging.destination.partition.id", self.place.partition.to_string())
                .with("messaging.consumer.group.name", self.group.to_string())
                .with("messaging.flotilla.offset", offset.get()),
        )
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
            self.counters[index].inc_by(jobs);
        }
    }

    /// Proposes settlements and applies their results to the table. Returns one result per settlement, in order. The
    /// log order is the order of the calls, regardless of when the returned futures are polled.
    pub(super) fn propose(&self, settlements: Vec<Settlement>) -> impl Future<Output = ProposalResult> {
        let proposal = self.submit(settlements.clone());
        async move {
            let Outcome::Settled(settled) = outcome_of(&self.core, proposal).await? else {
                return Err(Error::unexpected("a settlement"));
            };
            self.apply_results(&settlements, &settled);
            Ok(settled)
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
            self.core.metrics.queue_canary_outcomes.get_or_create(&labels).inc();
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
        let routes = self.core.routes();
        let TopicPartition { topic, topic_id, partition } = &self.place;
        self.core.locate(&routes, topic, *partition, Some(*topic_id))?;
        // This node has been re-elected, or the group was deleted. A retry will be served.
        Err(Error::Moved)
    }

    /// The error for a queue that this node no longer serves. Waits briefly for a new leader, to include it as a hint.
    pub(super) async fn redirect_error(&self) -> Error {
        let routes = self.core.routes();
        let TopicPartition { topic, topic_id, partition } = &self.place;
        let located = self.core.locate_soon(&routes, topic, *partition, Some(*topic_id)).await;
        located.err().map_or(Error::Moved, Error::from)
    }

    pub(super) fn is_read_only(&self) -> bool {
        self.core.routes().topics.get(&self.place.topic).is_some_and(|route| route.is_read_only())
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

/// Waits for the outcome of a queue command. After `forward_timeout`, it is unknown.
pub(super) async fn outcome_of(
    core: &Core,
    proposal: impl Future<Output = Result<Applied, ProposeError>>,
) -> Result<Outcome, Error> {
    let applied = tokio::time::timeout(core.config.forward_timeout, proposal).await;
    let applied = applied.map_err(|_| Error::outcome_unknown("timed out waiting for the result"))?;
    let Applied::Queue(outcome) = applied.map_err(refused)? else {
        return Err(Error::unexpected("a queue command"));
    };
    match *outcome {
        Outcome::Refused(refusal) => Err(refusal.into()),
        outcome => Ok(outcome),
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
    outcome_of(core, core.propose_as("configure queue", shard, Entry::Queue(command))).await
}
