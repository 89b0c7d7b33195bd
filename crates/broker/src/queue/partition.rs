//! The leader's state of one queue group in one partition, and the proposals that change the replicated state.

pub(super) mod ahead;
pub(super) mod attempts;
pub(super) mod backlog;
pub(super) mod counters;
pub(super) mod history;
pub(super) mod leases;
pub(super) mod limiter;
pub(super) mod outbox;
pub(super) mod outcomes;
mod pullers;
pub(super) mod release;
pub(super) mod results;
pub(super) mod watch;

use super::log::LogReader;
use super::table::{Table, WINDOW};
use super::types::delivery_id::DeliveryId;
use super::types::error::Error;
use super::types::request::{ReleaseUnsent, Side};
use crate::core::Core;
use crate::fetch::Isolation;
use crate::forward::RequestError;
use ahead::{Ahead, WaitingStream};
use backlog::Backlog;
use bytes::Bytes;
use counters::{GroupCounters, OUTCOMES};
use flotilla_machine::partitions::Partition;
use flotilla_machine::queue::{Command, End, Outcome, Queue, Record, Refusal, Settled, Settlement, is_crash};
use flotilla_machine::{Command as Entry, Outcome as Applied};
use flotilla_raft::{Proposal, ProposeError, Shard};
use flotilla_types::error::Describe;
use flotilla_types::trace::Span;
use flotilla_types::{
    Clock, GroupId, LogIndex, Monotonic, Offset, PartitionId, ShardId, Term, TimestampMs, TopicId, TopicName,
};
use history::History;
use limiter::Permits;
use outbox::Outbox;
use outcomes::SideStats;
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::sync::watch::Sender;

/// The longest interval between maintenance rounds, and the interval between updates of the depth metrics.
pub(super) const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(5);
/// A partition counts as polled for this long after a worker's request. It exceeds the interval of a waiting `Pull`.
const POLLED_FOR: Duration = Duration::from_secs(10);
/// A smaller backward step of the clock is ignored. It only lengthens the current backoffs.
const SET_BACK_MIN_MS: i64 = 10_000;

/// The result of each settlement in a proposal, or the error of the whole proposal.
type ProposalResult = Result<Vec<Result<Settled, Refusal>>, Error>;

/// The parts of the node that a [`QueuePartition`] uses.
pub(super) struct Environment {
    pub core: Arc<Core>,
    pub clock: Arc<dyn Clock>,
    pub log: Arc<LogReader>,
    pub counters: GroupCounters,
    pub results: results::SharedResults,
    /// Wakes the maintenance task.
    pub maintenance: Arc<Notify>,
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

/// The workers that are waiting for records of one partition.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    /// A fair lock for each side, held by the worker that the next change wakes.
    pub first: [Arc<tokio::sync::Mutex<()>>; 2],
    /// The holder of that lock, if it is a stream that would take any new record.
    pub stream: Mutex<Option<Arc<WaitingStream>>>,
    /// Incremented when a record may be available for one worker.
    pub ready: Sender<u64>,
    /// Incremented when every worker must check its stream.
    pub all: Sender<u64>,
    /// The latest version at which no record was available.
    pub empty: Mutex<Option<Version>>,
}

/// Changes whenever a record becomes ready, so that waiting workers can detect new records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Version {
    /// The offset after the last record that workers may see.
    pub end: Offset,
    ready: u64,
}

/// A queue group in a partition that this node leads.
#[derive(Debug)]
pub(crate) struct QueuePartition {
    pub(super) group: GroupId,
    pub(super) place: TopicPartition,
    pub(super) shard: Arc<Shard>,
    pub(super) env: Environment,
    /// The Raft term in which this node took over.
    pub(super) term: Term,
    pub(super) created: LogIndex,
    pub(super) table: Mutex<Table>,
    pub(super) attempts: Mutex<attempts::Attempts>,
    /// Locked after the table.
    pub(super) backlog: Mutex<Backlog>,
    /// Held during a delivery, so that no record has two delivery ids, and while jobs enter or leave the table.
    pub(super) delivery_lock: tokio::sync::Mutex<()>,
    /// Locked before the table.
    pub(super) ahead: Mutex<Option<Ahead>>,
    pub(super) outbox: Mutex<Outbox>,
    pub(super) history: Mutex<History>,
    /// Counted while the group has a canary share. Locked after the table.
    pub(super) outcomes: Mutex<[SideStats; 2]>,
    permits: [Mutex<Permits>; 2],
    /// The highest difference between wall and monotonic time that the table has seen.
    clock_anchor: AtomicI64,
    /// When a worker last requested records.
    polled_at: Mutex<Option<Monotonic>>,
    pub(super) pullers: Mutex<pullers::Pullers>,
    pub(super) waiters: Waiters,
    pub(super) is_over: AtomicBool,
}

impl QueuePartition {
    /// Takes over from the partition's current state. The caller must have ended the group's previous instance.
    pub(super) fn new(
        group: GroupId,
        place: TopicPartition,
        shard: Arc<Shard>,
        env: Environment,
    ) -> Result<Arc<Self>, Error> {
        let term = shard.leadership().term;
        let found = read_queue(&shard, &group, |queue| {
            (queue.created(), queue.start(), queue.policy().clone(), queue.settings().clone())
        });
        let (created, start, policy, settings) = found.ok_or_else(|| Refusal::UnknownGroup(group.clone()))?;
        let window = env.core.config.queues.window.unwrap_or(WINDOW);
        Ok(Arc::new(Self {
            group,
            place,
            shard,
            env,
            term,
            created,
            table: Mutex::new(Table::new(policy, start).with_window(window).with_settings(settings)),
            backlog: Mutex::default(),
            delivery_lock: tokio::sync::Mutex::default(),
            ahead: Mutex::default(),
            outbox: Mutex::default(),
            history: Mutex::default(),
            attempts: Mutex::default(),
            outcomes: Mutex::default(),
            permits: Default::default(),
            clock_anchor: AtomicI64::new(i64::MIN),
            polled_at: Mutex::default(),
            pullers: Mutex::default(),
            waiters: Waiters::default(),
            is_over: AtomicBool::new(false),
        }))
    }

    pub(super) fn id(&self) -> ShardId {
        self.shard.id()
    }

    /// The id with which a worker settles a delivery.
    pub(super) fn delivery_id(&self, (offset, since): (Offset, LogIndex)) -> DeliveryId {
        let group = DeliveryId::of_group(&self.group);
        DeliveryId { shard: self.id(), group, incarnation: self.incarnation(), offset, since }
    }

    /// Delivery ids with another incarnation are stale.
    pub(super) fn incarnation(&self) -> u64 {
        DeliveryId::incarnation(self.created, self.term)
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
        leads && !self.is_over.load(Ordering::Acquire) && self.read_state(|_| ()).is_ok()
    }

    /// Whether it is current and the leader is not isolated. An isolated leader keeps its workers' leases, in case the
    /// majority returns without an election.
    pub(super) fn can_serve(&self) -> bool {
        self.is_current() && !self.shard.watch_leadership().borrow().is_isolated
    }

    /// Waits for any delivery in progress, then stops all further deliveries and settlements.
    pub(super) async fn end(&self) {
        let _delivering = self.delivery_lock.lock().await;
        self.stop();
        self.backlog.lock().reset();
    }

    /// Like `end`, for a caller that holds the delivery lock.
    pub(super) fn stop(&self) {
        let outbox = self.outbox.lock();
        self.is_over.store(true, Ordering::Release);
        drop(outbox);
        self.notify_all();
    }

    pub(super) fn permits(&self, side: Side) -> MutexGuard<'_, Permits> {
        self.permits[side as usize].lock()
    }

    /// Records a worker's request. Returns `false` if a pause or the rate limit refuses it.
    pub(super) fn admit_poll(&self, side: Side) -> bool {
        *self.polled_at.lock() = Some(self.env.clock.monotonic());
        let (now, is_refused) =
            (self.now(), self.paused_until().is_some() || self.throttled_until(side).is_some());
        let mut table = self.table.lock();
        let has_reassigned = table.record_poll(side, now);
        if is_refused {
            table.record_refusal(side, now);
        }
        drop(table);
        if has_reassigned {
            self.notify();
        }
        !is_refused
    }

    /// The workers that have a stream, or have pulled recently.
    pub(super) fn workers(&self) -> u64 {
        let streams = self.table.lock().workers();
        (streams + self.pullers.lock().count(self.env.clock.monotonic())) as u64
    }

    /// Whether a worker has requested records recently.
    pub(super) fn is_polled(&self) -> bool {
        let polled_at = *self.polled_at.lock();
        polled_at.is_some_and(|at| self.env.clock.monotonic().since(at) < POLLED_FOR)
    }

    /// The end of the group's pause, if it is paused.
    pub(super) fn paused_until(&self) -> Option<TimestampMs> {
        let now = self.now();
        self.read_state(|state| state.paused_until(now)).ok().flatten()
    }

    /// Wakes a worker that waits for records.
    pub(super) fn notify(&self) {
        self.waiters.ready.send_modify(|number| *number = number.wrapping_add(1));
    }

    /// Wakes all workers, because some have lost a lease or their stream.
    pub(super) fn notify_all(&self) {
        self.waiters.all.send_modify(|number| *number = number.wrapping_add(1));
    }

    pub(super) fn version(&self) -> Version {
        let end = crate::fetch::bound(Isolation::ReadCommitted, &self.shard.progress());
        Version { end, ready: *self.waiters.ready.borrow() }
    }

    /// Called after a delivery. If no record is left, waiting workers need not wake until the version changes.
    pub(super) fn note_empty(&self, version: Version) {
        if !self.table.lock().may_have_records(version.end) {
            *self.waiters.empty.lock() = Some(version);
        }
    }

    /// Wakes the maintenance task if a new lease could expire before its next round.
    pub(super) fn wake_for(&self, lease: Duration) {
        if lease < MAINTENANCE_INTERVAL {
            self.env.maintenance.notify_one();
        }
    }

    /// The cluster time. The table keeps all its times by this clock, not by log time.
    pub(super) fn now(&self) -> TimestampMs {
        let now = self.env.clock.wall();
        self.clock_anchor.fetch_max(self.anchor(now), Ordering::Relaxed);
        now
    }

    fn anchor(&self, now: TimestampMs) -> i64 {
        now.saturating_sub(self.env.clock.monotonic().0.as_millis() as i64)
    }

    /// Whether the clock has been set back since the last call, so that backoffs in the table would last too long.
    pub(super) fn take_clock_set_back(&self) -> bool {
        let anchor = self.anchor(self.env.clock.wall());
        self.clock_anchor.swap(anchor, Ordering::Relaxed) > anchor.saturating_add(SET_BACK_MIN_MS)
    }

    /// How far the log time is ahead of `now`. A record's `ready_at` is a log time, so this is subtracted for the table.
    pub(super) fn log_time_ahead(&self, now: TimestampMs) -> i64 {
        let log_time = self.shard.read(|state| state.partition().map_or(0, Partition::log_time));
        log_time.saturating_sub(now).max(0)
    }

    /// Reads the group's replicated state. Fails if the group has been deleted, even if its name was reused.
    pub(super) fn read_state<T>(&self, read: impl FnOnce(&Queue) -> T) -> Result<T, Error> {
        let found = read_queue(&self.shard, &self.group, |queue| {
            (queue.created() == self.created).then(|| read(queue))
        });
        found.flatten().ok_or_else(|| Refusal::UnknownGroup(self.group.clone()).into())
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
        let now = self.now();
        let ahead = self.log_time_ahead(now);
        let mut history = self.history.lock();
        for (settlement, settled) in settlements.iter().zip(settled) {
            if let (Settlement::End { offset, since, how }, Ok(_)) = (settlement, settled) {
                history.record((*offset, *since), how);
            }
        }
        drop(history);
        self.attempts.lock().record(
            (&mut self.env.results.lock(), self.place.partition),
            settlements,
            settled,
            now,
        );
        let (mut behind, mut pending) = (Vec::new(), Vec::new());
        let mut table = self.table.lock();
        self.count_outcomes(&table, settlements, settled, now);
        for (settlement, settled) in settlements.iter().zip(settled) {
            if let (Settlement::End { offset, since, how }, Ok(_)) = (settlement, settled) {
                match how {
                    End::Acknowledged => table.record_result((*offset, *since), false, now),
                    End::Failed { reason, .. } if !is_crash(reason) => {
                        table.record_result((*offset, *since), true, now);
                    }
                    _ => {}
                }
            }
            match (settlement, settled) {
                (Settlement::Reschedule { offset, .. }, Ok(_)) if table.known(*offset).is_none() => {
                    table.rescan(*offset);
                    self.revisit_now((*offset, offset.next()));
                }
                (
                    Settlement::End { offset, .. } | Settlement::Reschedule { offset, .. },
                    Ok(Settled::Available(record)),
                ) => {
                    table.returned(*offset, &in_cluster_time(record.clone(), ahead), now);
                    // A cancellation may have followed while the table still had the lease.
                    if self.read_state(|state| state.is_closed(*offset)) == Ok(true) {
                        table.settled(*offset, now);
                    } else if table.known(*offset).is_none() {
                        // The filter excludes it, or it has not been scanned.
                        table.rescan(*offset);
                        self.revisit_now((*offset, offset.next()));
                    }
                }
                // The guard excludes a record that has been reopened since.
                (
                    Settlement::End { offset, since, .. },
                    Ok(Settled::Done | Settled::Dead) | Err(Refusal::Settled { .. } | Refusal::Dead { .. }),
                ) if table.known(*offset).is_some_and(|(known, ..)| known <= *since) => {
                    table.settled(*offset, now);
                }
                // A late acknowledgement.
                (Settlement::End { offset, how: End::Acknowledged, .. }, Ok(_))
                    if self.read_state(|state| state.is_closed(*offset)) == Ok(true) =>
                {
                    table.settled(*offset, now);
                }
                (Settlement::End { offset, since, .. }, Err(Refusal::Stale { .. }))
                    if table.known(*offset).is_some_and(|(known, ..)| known == *since) =>
                {
                    behind.push(*offset);
                }
                (_, Err(Refusal::Pending { offset })) => pending.push(*offset),
                // An earlier attempt that timed out may have reopened it.
                (Settlement::Reopen { offset }, Ok(_) | Err(Refusal::Open { .. })) => {
                    table.rescan(*offset);
                }
                _ => {}
            }
        }
        drop(table);
        self.lease_pending(pending);
        if settled.contains(&Ok(Settled::Dead)) {
            self.env.maintenance.notify_one();
        }
        // Catch up with proposals that timed out but were applied.
        for offset in behind {
            if let Ok(Some(record)) = self.read_state(|queue| queue.record(offset).cloned()) {
                self.table.lock().returned(offset, &in_cluster_time(record, ahead), now);
            }
        }
        // A waiting worker must also set its timer for a new due time.
        let has_due_time = settled.iter().any(|result| matches!(result, Ok(Settled::Available(_))));
        if has_due_time || self.table.lock().may_have_records(self.version().end) {
            self.notify();
        }
    }

    /// The first open record, if the table lacks it because a proposal was applied after its timeout.
    pub(super) fn missed(&self) -> Option<(Offset, LogIndex)> {
        let table = self.table.lock();
        let first = self.read_state(|state| {
            let offset = state.next_open(Offset(0));
            let record = state.record(offset).cloned().unwrap_or_default();
            record.dead.is_none().then_some((offset, record.since))
        });
        first.ok().flatten().filter(|(offset, _)| table.misses(*offset))
    }

    /// Rebuilds the table with the current replicated policy. Workers keep their leases.
    pub(super) async fn adopt(&self) -> Result<(), Error> {
        let _delivering = self.delivery_lock.lock().await;
        self.rebuild_table()
    }

    pub(super) fn has_stale_settings(&self) -> bool {
        let table = self.table.lock();
        self.read_state(|state| state.settings() != table.settings() || state.policy() != table.policy())
            .unwrap_or(false)
    }

    /// Like `adopt`, for a caller that holds the delivery lock.
    pub(super) fn rebuild_table(&self) -> Result<(), Error> {
        let mut table = self.table.lock();
        let (policy, settings, start) =
            self.read_state(|state| (state.policy().clone(), state.settings().clone(), state.start()))?;
        if settings.canary.is_none() {
            *self.outcomes.lock() = Default::default();
        }
        *table = table.with_policy(policy, start).with_settings(settings);
        self.backlog.lock().reset();
        drop(table);
        self.notify();
        Ok(())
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

/// Reads a group's replicated state. Returns `None` if the partition has no such group.
pub(crate) fn read_queue<T>(shard: &Shard, group: &GroupId, read: impl FnOnce(&Queue) -> T) -> Option<T> {
    shard.read(|state| state.partition()?.queues().get(group).map(read))
}

/// Converts a record's `ready_at` to cluster time, given that the log time is `ahead` of it.
pub(super) fn in_cluster_time(record: Record, ahead: i64) -> Record {
    Record { ready_at: record.ready_at.saturating_sub(ahead), ..record }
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
