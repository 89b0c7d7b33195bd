//! Tracks sent records until they are stored or the application has seen their failure, so that no commit,
//! acknowledgement or flush reports success for a result that was lost.

mod barrier;
pub(crate) mod handler;

pub(crate) use barrier::CommitBarrier;

use crate::batcher::{Settled, SettledLater};
use crate::error::{Error, Result};
use flotilla_types::TopicName;
use futures::FutureExt;
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

/// Number of failed batches that a client remembers.
const FAILURES_MAX: usize = 1_000;
/// Completed entries are removed from a list when it has doubled, but not below this length.
const PRUNE_MIN: usize = 64;

/// A logical clock that orders failures, their observation and the polls of consumers.
static CLOCK: AtomicU64 = AtomicU64::new(0);

/// Advances the clock, and returns a time that is unique in this process.
pub(crate) fn tick() -> u64 {
    CLOCK.fetch_add(1, Ordering::Relaxed) + 1
}

/// The error of a record whose pipeline ended without an outcome.
pub(crate) fn dropped() -> Error {
    Error::outcome_unknown("producer was dropped before the record was acknowledged")
        .with("producer", "dropped")
}

/// The outcome of a batch, and which of its failures the application has seen.
#[derive(Debug)]
pub(crate) struct BatchOutcome {
    pub(crate) later: SettledLater,
    /// The number of records. Written by the batcher until the batch is sent.
    pub(crate) count: AtomicU32,
    /// The records of an atomic batch share one failure.
    is_atomic: bool,
    seen: Mutex<Seen>,
}

#[derive(Debug, Default)]
struct Seen {
    /// The failed records whose deliveries have returned their errors.
    records: BTreeSet<u32>,
    /// Whether a flush or a commit has reported the whole batch.
    is_reported: bool,
    /// The time of the last change.
    at: u64,
}

impl BatchOutcome {
    pub(crate) fn new(later: SettledLater, is_atomic: bool) -> Self {
        Self { later, count: AtomicU32::new(0), is_atomic, seen: Mutex::default() }
    }

    /// Notes that the application has received a record's error. Returns whether this is the first time.
    pub(crate) fn observe(&self, index: u32) -> bool {
        let mut seen = self.seen.lock();
        let is_first = seen.records.insert(if self.is_atomic { 0 } else { index });
        if is_first {
            seen.at = tick();
        }
        is_first
    }

    /// Waits for a record's outcome, and returns its failure if the application has not received it before.
    pub(crate) async fn unseen_failure(&self, index: u32) -> Option<Error> {
        let stored = self.later.clone().await.map_or_else(|_| Err(dropped()), |batch| batch.record(index));
        stored.err().filter(|_| self.observe(index))
    }

    /// `None` while the batch is pending. An error comes with the number of failures.
    fn result(&self) -> Option<Result<(), (Error, usize)>> {
        let count = if self.is_atomic { 1 } else { self.count.load(Ordering::Acquire) as usize };
        Some(match self.later.clone().now_or_never()? {
            Ok(Settled::All(result)) => result.map(drop).map_err(|error| (error, count)),
            Ok(Settled::Each(records)) => {
                let mut errors = records.iter().filter_map(|record| record.as_ref().err());
                let first = errors.next().cloned();
                first.map_or(Ok(()), |error| Err((error, count.min(1 + errors.count()))))
            }
            Err(_) => Err((dropped(), count)),
        })
    }
}

/// A batch that was sent outside a transaction.
#[derive(Clone, Debug)]
pub(crate) struct SentBatch {
    /// Identifies the producer within the process.
    pub(crate) producer: u64,
    pub(crate) topic: TopicName,
    pub(crate) outcome: Arc<BatchOutcome>,
}

#[derive(Debug)]
struct Failure {
    batch: SentBatch,
    error: Error,
    records: usize,
    at: u64,
}

impl Failure {
    /// The time by which the application had seen all failures of the batch.
    fn seen_at(&self) -> Option<u64> {
        let seen = self.batch.outcome.seen.lock();
        (seen.is_reported || seen.records.len() >= self.records).then_some(seen.at)
    }
}

/// The records of all producers of a client, including dropped ones. It does not keep the client connected.
#[derive(Clone, Debug)]
pub struct SentRecords(pub(crate) Arc<Outcomes>);

impl SentRecords {
    /// Waits until the records that were sent so far are stored or have failed.
    pub async fn drain(&self) {
        for batch in self.0.pending() {
            drop(batch.outcome.later.clone().await);
        }
    }

    /// Returns the first failure that no delivery, flush or commit has returned.
    pub fn unseen_failure(&self) -> Option<Error> {
        self.0.unseen(|_| true)
    }

    /// Like [`Self::unseen_failure`], but marks all failures as seen.
    pub fn report(&self) -> Result<()> {
        self.0.report(|_| true)
    }
}

/// The pending and failed batches of all producers of a client.
#[derive(Debug, Default)]
pub(crate) struct Outcomes(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Also has completed batches, until the next collection.
    pending: Vec<SentBatch>,
    collect_at: usize,
    /// Oldest first.
    failures: VecDeque<Failure>,
    /// The topics for which each group consumer commits offsets.
    consumed: HashMap<u64, HashSet<TopicName>>,
    /// The topic of each partition that `max_backlog` throttles. Its pipeline holds the strong reference.
    throttled: Vec<Weak<TopicName>>,
}

impl Outcomes {
    pub(crate) fn add(&self, batch: SentBatch) {
        let mut state = self.0.lock();
        if state.pending.len() >= state.collect_at {
            state.collect();
        }
        state.pending.push(batch);
    }

    /// Waits for a producer's batches, and returns its first failure that the application has not seen.
    pub(crate) async fn flush(&self, producer: u64) -> Result<()> {
        for batch in self.pending().into_iter().filter(|batch| batch.producer == producer) {
            drop(batch.outcome.later.clone().await);
        }
        self.report(|failure| failure.batch.producer == producer)
    }

    /// Marks a topic as throttled by `max_backlog`, until the result is dropped.
    pub(crate) fn throttle(&self, topic: &TopicName) -> Arc<TopicName> {
        let mark = Arc::new(topic.clone());
        let mut state = self.0.lock();
        state.throttled.retain(|other| other.strong_count() > 0);
        state.throttled.push(Arc::downgrade(&mark));
        mark
    }

    /// Whether records to a topic may be waiting for a commit of this client.
    fn needs_commit(&self, topic: &TopicName) -> bool {
        let state = self.0.lock();
        state.consumed.values().any(|topics| topics.contains(topic))
            && state.throttled.iter().filter_map(Weak::upgrade).any(|throttled| *throttled == *topic)
    }

    fn pending(&self) -> Vec<SentBatch> {
        let mut state = self.0.lock();
        state.collect();
        state.pending.clone()
    }

    /// The first failure of the selected producers that the application has not seen.
    pub(crate) fn unseen(&self, is_selected: impl Fn(u64) -> bool) -> Option<Error> {
        let mut state = self.0.lock();
        state.collect();
        let is_unseen =
            |failure: &&Failure| is_selected(failure.batch.producer) && failure.seen_at().is_none();
        state.failures.iter().find(is_unseen).map(|failure| failure.error.clone())
    }

    /// Marks the selected failures as seen, and returns the first that had not been.
    fn report(&self, is_selected: impl Fn(&Failure) -> bool) -> Result<()> {
        let mut state = self.0.lock();
        state.collect();
        let mut first = None;
        for failure in state.failures.iter().filter(|it| is_selected(it) && it.seen_at().is_none()) {
            let mut seen = failure.batch.outcome.seen.lock();
            (seen.is_reported, seen.at) = (true, tick());
            first.get_or_insert_with(|| failure.error.clone());
        }
        first.map_or(Ok(()), Err)
    }
}

impl State {
    /// Removes the completed batches from `pending`, and keeps their failures.
    fn collect(&mut self) {
        for batch in std::mem::take(&mut self.pending) {
            match batch.outcome.result() {
                None => self.pending.push(batch),
                Some(Ok(())) => {}
                Some(Err((error, records))) => {
                    if self.failures.len() == FAILURES_MAX {
                        let seen = self.failures.iter().position(|failure| failure.seen_at().is_some());
                        self.failures.remove(seen.unwrap_or(0));
                    }
                    let error = error.context(format!("failed to send a record to topic {}", batch.topic));
                    self.failures.push_back(Failure { batch, error, records, at: tick() });
                }
            }
        }
        self.collect_at = PRUNE_MIN.max(2 * self.pending.len());
    }
}
