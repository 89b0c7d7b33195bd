//! The leader's state of one queue group in one partition: a state machine without I/O, behind one lock.
//!
//! Its methods are events, such as a worker's request, the result of a read, or an applied command. They return what to
//! read, propose and send, and `partition` and `backlog` do that. Besides its own memory, it only reads the [`Replica`].
//!
//! | Module | Events |
//! | --- | --- |
//! | `plan`, `relocation` | what to read or write next, for a worker and in the background |
//! | `reads`, `parking` | records have been read from the log; jobs move to or from the store |
//! | `leases`, `decisions` | leases are granted, inherited and extended; deliveries end |
//! | `applied` | the partition has applied settlements |

pub(super) mod ahead;
mod applied;
pub(super) mod budget;
pub(super) mod decisions;
pub(super) mod fields;
pub(super) mod history;
pub(super) mod leases;
pub(super) mod limiter;
pub(super) mod outbox;
pub(super) mod outcomes;
pub(super) mod parking;
pub(super) mod plan;
pub(super) mod positions;
mod pullers;
pub(super) mod reads;
mod relocation;
mod replica;
pub(super) mod results;

pub(super) use replica::{MAINTENANCE_INTERVAL, Version};
pub(crate) use replica::{Replica, read_queue};

use super::table::{Breakers, Table};
use super::types::error::Error;
use super::types::request::Side;
use budget::{Limits, Share};
use flotilla_machine::queue::{Attempts, Queue};
use flotilla_types::{Monotonic, Random, TimestampMs};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// A partition counts as polled for this long after a worker's request. It exceeds the interval of a waiting `Pull`.
const POLLED_FOR: Duration = Duration::from_secs(10);
/// A group keeps its window for this long after a request, because a worker that pulls may be busy with a job.
const WINDOW_KEPT_FOR: Duration = Duration::from_secs(30);
/// A smaller backward step of the clock is ignored. It only lengthens the current backoffs.
const SET_BACK_MIN_MS: i64 = 10_000;
/// The shortest wait for a deadline, even if it has already passed.
const WAIT_MIN: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(super) struct State {
    replica: Arc<Replica>,
    random: Arc<dyn Random>,
    /// The time of the current event. The table keeps its times by the cluster time, not by log time.
    pub now: TimestampMs,
    pub monotonic: Monotonic,
    /// The highest difference between the two that the table has seen.
    clock_anchor: i64,
    pub table: Table,
    pub backlog: positions::Backlog,
    share: Share,
    pub limits: Limits,
    pub outbox: outbox::Outbox,
    pub ahead: Option<ahead::Ahead>,
    /// The first waiting worker, if it is a stream that would take any new record.
    pub waiting: Option<ahead::WaitingStream>,
    history: history::History,
    /// It continues the replicated attempts, which a partition has from feature level 18.
    pub attempts: Attempts,
    results: results::SharedResults,
    /// Counted while the group has a canary share.
    sides: [outcomes::SideStats; 2],
    pub permits: [limiter::Permits; 2],
    pub pullers: pullers::Pullers,
    /// When a worker last requested records.
    polled_at: Option<Monotonic>,
    /// The latest version at which no record was available.
    pub empty: Option<Version>,
}

impl State {
    pub fn new(
        replica: Arc<Replica>,
        mut share: Share,
        random: Arc<dyn Random>,
        (results, breakers): (results::SharedResults, Arc<Breakers>),
    ) -> Result<Self, Error> {
        let (table, attempts) = replica.read_state(|queue| {
            let table = Table::new(queue.policy().clone(), queue.start());
            (table.with_settings(queue.settings().clone()), queue.attempts().clone())
        })?;
        let table = table.with_breakers(breakers, replica.id().get().into());
        Ok(Self {
            replica,
            random,
            now: 0,
            monotonic: Monotonic::default(),
            clock_anchor: i64::MIN,
            table,
            backlog: Default::default(),
            limits: share.update(false, 0, 0),
            share,
            outbox: Default::default(),
            ahead: None,
            waiting: None,
            history: Default::default(),
            attempts,
            results,
            sides: Default::default(),
            permits: Default::default(),
            pullers: Default::default(),
            polled_at: None,
            empty: None,
        })
    }

    /// Precedes each event.
    pub fn set_time(&mut self, now: TimestampMs, monotonic: Monotonic) {
        (self.now, self.monotonic) = (now, monotonic);
        self.clock_anchor = self.clock_anchor.max(self.anchor());
    }

    fn anchor(&self) -> i64 {
        self.now.saturating_sub(self.monotonic.0.as_millis() as i64)
    }

    /// Whether the clock has been set back since the last call, so that backoffs in the table would last too long.
    pub fn take_clock_set_back(&mut self) -> bool {
        let anchor = self.anchor();
        std::mem::replace(&mut self.clock_anchor, anchor) > anchor.saturating_add(SET_BACK_MIN_MS)
    }

    fn read<T>(&self, read: impl FnOnce(&Queue) -> T) -> Result<T, Error> {
        self.replica.read_state(read)
    }

    pub fn has_stale_definition(&self) -> bool {
        self.read(|queue| queue.settings() != self.table.settings() || queue.policy() != self.table.policy())
            == Ok(true)
    }

    /// Whether the definition or the rows have changed without the table, as by a command that was applied after its timeout.
    pub fn is_stale(&self) -> Result<bool, Error> {
        let version = self.read(|queue| queue.parking().version())?;
        Ok(self.has_stale_definition() || (self.backlog.is_loaded && version != self.backlog.version))
    }

    /// Starts a new table with the replicated definition. Workers keep their leases. The caller holds the delivery lock.
    pub fn rebuild(&mut self) -> Result<(), Error> {
        let (policy, settings, start) =
            self.read(|queue| (queue.policy().clone(), queue.settings().clone(), queue.start()))?;
        if settings.canary.is_none() {
            self.sides = Default::default();
        }
        if settings != *self.table.settings() {
            // Other breakers may apply now.
            self.table.breakers().reset();
        }
        self.table = self.table.with_policy(policy, start).with_settings(settings);
        self.backlog.reset();
        self.replica.notify();
        Ok(())
    }

    /// Removes the records that a trim or a seek has settled, ends the delays that are over, and updates the limits.
    pub fn refresh(&mut self) {
        let has_trimmed = self.read(Queue::start).is_ok_and(|start| self.table.trim(start, self.now));
        if self.table.advance_time(self.now) || has_trimmed {
            self.replica.notify();
        }
        self.backlog.forget_revisits(self.table.cursor());
        self.update_limits();
    }

    /// Reports the table's size to the node's budget.
    pub fn update_limits(&mut self) {
        let has_workers = self.is_polled_within(WINDOW_KEPT_FOR) || self.table.workers() > 0;
        self.limits = self.share.update(has_workers, self.table.records(), self.table.deferred.bytes());
        self.table.set_window(self.limits.window);
    }

    fn must_shrink(&self) -> bool {
        self.limits.must_shrink && self.table.is_oversized()
    }

    /// Precedes the steps of a caller that holds the delivery lock.
    pub fn start_steps(&mut self) -> Result<(), Error> {
        self.refresh();
        if self.must_shrink() {
            let residents: BTreeSet<_> = self.read(|queue| queue.residents().keys().copied().collect())?;
            self.backlog.examined = self.examined_to();
            self.table.shrink(|offset| !residents.contains(&offset), self.now);
        }
        Ok(())
    }

    /// Records a worker's request. Returns `false` if a pause or the rate limit refuses it.
    pub fn admit_poll(&mut self, side: Side) -> bool {
        self.polled_at = Some(self.monotonic);
        let is_throttled = self.permits[side as usize].retry_at.is_some_and(|at| at > self.monotonic);
        let is_refused = is_throttled || self.paused_until().is_some();
        if self.table.record_poll(side, self.now) {
            self.replica.notify();
        }
        if is_refused {
            self.table.record_refusal(side, self.now);
        }
        !is_refused
    }

    /// The workers that have a stream, or have pulled recently.
    pub fn workers(&mut self) -> u64 {
        (self.table.workers() + self.pullers.count(self.monotonic)) as u64
    }

    /// Whether a worker has requested records recently.
    pub fn is_polled(&self) -> bool {
        self.is_polled_within(POLLED_FOR)
    }

    fn is_polled_within(&self, period: Duration) -> bool {
        self.polled_at.is_some_and(|at| self.monotonic.since(at) < period)
    }

    /// The end of the group's pause, if it is paused.
    pub fn paused_until(&self) -> Option<TimestampMs> {
        self.read(|queue| queue.paused_until(self.now)).ok().flatten()
    }

    /// Called after a delivery. If no record is left, waiting workers need not wake until the version changes.
    pub fn note_empty(&mut self, version: Version) {
        if !self.table.may_have_records(version.end) {
            self.empty = Some(version);
        }
    }

    /// Whether a request within the last `period` has left no record, and nothing would wake a waiting worker since.
    pub fn is_idle(&self, period: Duration) -> bool {
        let settings = self.table.settings();
        self.empty == Some(self.replica.version())
            && self.is_polled_within(period)
            && settings.canary.is_none()
            && settings.max_rate.is_none()
            && self.until_due().is_none_or(|wait| wait > WAIT_MIN)
    }

    /// The time until a delay ends or a lease expires or, if the group is paused, until the end of the pause.
    pub fn until_due(&self) -> Option<Duration> {
        let (expiry, ready) = match self.paused_until() {
            Some(until) => (None, Some(until)),
            None => (self.table.next_expiry(), self.table.next_ready()),
        };
        let ready = ready.map(|at| Duration::from_millis(at.saturating_sub(self.now).max(0).unsigned_abs()));
        expiry
            .map(|at| at.since(self.monotonic))
            .into_iter()
            .chain(ready)
            .min()
            .map(|wait| wait.max(WAIT_MIN))
    }
}
