//! What a worker has of all partitions: records that wait, records in work, settlements on their way. Neither clock
//! nor network, so that its rules are tested without them.
//!
//! 1. A record comes and waits for a place. One that waits for long goes back, and another worker gets it. If the
//!    leader requires it, the start is confirmed first ([`Start`]).
//! 2. It is in work: its lease is extended until it is settled, or too old.
//! 3. It is being settled. Only the leader's answer ends that; until then it counts as held.

use super::Key;
use super::config::QueueOptions;
use super::credit::{Credit, LOOKAHEAD};
use super::ending::Ending;
use super::lease::Lease;
use super::outbox::{Answer, Outbox, Settlement};
use crate::error::{Error, Result};
use crate::record::ConsumedRecord;
use bytes::Bytes;
use flotilla_proto::v1;
use flotilla_proto::v1::settle_request::Outcome;
use flotilla_types::{Monotonic, TopicName};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// A record that waits here for longer goes to another worker.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// The longest interval between two checks of leases and timeouts.
const CHECK_INTERVAL_MAX: Duration = Duration::from_millis(100);
/// `lease_duration` of the default policy, which leaders do not send.
const GROUP_LEASE_DEFAULT: Duration = Duration::from_secs(30);

/// A record as it came.
#[derive(Debug)]
pub(crate) struct Arrival {
    pub(crate) record: ConsumedRecord,
    pub(crate) id: Bytes,
    /// The contract's `delivery_count`.
    pub(crate) attempt: u32,
    /// The contract's `acquire_count`.
    pub(crate) hand_outs: u32,
    pub(crate) priority: Option<i32>,
    /// When its first lease must be extended, from its arrival.
    pub(crate) extend_in: Duration,
    pub(crate) start: Start,
}

/// Whether a waiting record may start. The leader can require a lease extension first, so that it counts no attempt for
/// a record that only waited in a worker that died.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    Allowed,
    Unconfirmed,
    /// The extension is in flight.
    Confirming,
}

/// A record that an application gets.
#[derive(Debug)]
pub(crate) struct Begun {
    pub(crate) arrival: Arrival,
    pub(crate) lease: Arc<Lease>,
}

/// A settlement that is over.
pub(crate) type Finished = (Settlement, Result<()>);

#[derive(Debug)]
enum Stage {
    Waiting,
    InWork {
        since: Monotonic,
        lease: Arc<Lease>,
        /// `None` while an extension is on its way, and once there are no more.
        extend_at: Option<Monotonic>,
        /// After this the application sees the lease as lost. The worker still claims and extends it, because a new
        /// leader may not have redelivered the record.
        expires_at: Monotonic,
        /// The leader has reported that the lease is lost.
        is_revoked: bool,
    },
    Settling,
}

#[derive(Debug)]
struct Held {
    key: Key,
    stage: Stage,
}

#[derive(Debug)]
pub(crate) struct Leases {
    options: QueueOptions,
    /// The group's `lease_duration`. Every delivery starts with it, even if the worker has its own.
    group_lease: Duration,
    credit: Credit,
    held: HashMap<Bytes, Held>,
    /// By descending priority, and then in the order of arrival.
    waiting: VecDeque<(Monotonic, Arrival)>,
    in_work: usize,
    outboxes: BTreeMap<Key, Outbox>,
    is_closing: bool,
    /// The number of failed attempts since the last success, and the reason of the last one.
    failures: u32,
    last_error: String,
    /// Set if the application's calls determine the credit.
    demand: Option<Demand>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Demand {
    Wanted(usize),
    /// A call has returned. The credit is unchanged until this time, so that a loop does not withdraw it after each call.
    Paused(Monotonic),
}

impl Leases {
    pub(crate) fn new(options: QueueOptions) -> Self {
        Self {
            options,
            group_lease: GROUP_LEASE_DEFAULT,
            credit: Credit::new(options.concurrency, options.prefetch),
            held: HashMap::new(),
            waiting: VecDeque::new(),
            in_work: 0,
            outboxes: BTreeMap::new(),
            is_closing: false,
            failures: 0,
            last_error: String::new(),
            demand: None,
        }
    }

    /// Sets the lease duration of the group's policy; `None` for the default policy.
    pub(crate) fn set_group_lease(&mut self, lease: Option<Duration>) {
        self.group_lease = lease.unwrap_or(GROUP_LEASE_DEFAULT);
    }

    /// The duration that extensions request.
    fn lease(&self) -> Duration {
        if self.options.lease.is_zero() { self.group_lease } else { self.options.lease }
    }

    fn shortest_lease(&self) -> Duration {
        self.lease().min(self.group_lease)
    }

    /// The interval at which [`Self::look`] must be called.
    pub(crate) fn check_interval(&self) -> Duration {
        (self.shortest_lease() / 10).min(CHECK_INTERVAL_MAX)
    }

    /// Records in work, and records that wait for a place.
    pub(crate) fn counts(&self) -> (usize, usize) {
        (self.in_work, self.waiting.len())
    }

    /// Records that no answer has ended.
    pub(crate) fn held(&self) -> usize {
        self.held.len()
    }

    /// What its leader is to be told; made with the first look.
    pub(crate) fn outbox(&mut self, key: &Key) -> &mut Outbox {
        self.outboxes.entry(key.clone()).or_default()
    }

    /// A partition's stream begins: the records that this worker has of it.
    pub(crate) fn open(&mut self, key: &Key) -> Vec<Bytes> {
        self.credit.open(key);
        self.refill();
        let is_lost = |held: &Held| matches!(held.stage, Stage::InWork { is_revoked: true, .. });
        let is_here = |held: &Held| held.key == *key && !is_lost(held);
        self.held.iter().filter(|(_, held)| is_here(held)).map(|(id, _)| id.clone()).collect()
    }

    /// Records of a partition that the application works on.
    pub(crate) fn in_work(&self, key: &Key) -> Vec<Bytes> {
        let is_in_work = |held: &Held| held.key == *key && matches!(held.stage, Stage::InWork { .. });
        self.held.iter().filter(|(_, held)| is_in_work(held)).map(|(id, _)| id.clone()).collect()
    }

    /// A partition's stream is over.
    pub(crate) fn close_stream(&mut self, key: &Key, now: Monotonic) {
        self.credit.close(key);
        self.outbox(key).close();
        for (_, arrival) in &mut self.waiting {
            let is_here = (&arrival.record.topic, &arrival.record.partition) == (&key.0, &key.1);
            if is_here && arrival.start == Start::Confirming {
                arrival.start = Start::Unconfirmed;
            }
        }
        // Retries the extensions that failed or were in flight.
        for held in self.held.values_mut().filter(|held| held.key == *key) {
            if let Stage::InWork { extend_at, is_revoked: false, .. } = &mut held.stage {
                *extend_at = Some(now);
            }
        }
        self.extend_due(now);
    }

    /// Queues the extensions that are due, and marks the leases that have expired.
    fn extend_due(&mut self, now: Monotonic) {
        let mut due = Vec::new();
        for (id, held) in &mut self.held {
            let Stage::InWork { since, lease, extend_at, expires_at, .. } = &mut held.stage else { continue };
            if *expires_at <= now {
                lease.lost.raise();
            }
            if extend_at.is_some_and(|at| at <= now) {
                *extend_at = None;
                if now.since(*since) < self.options.lease_max {
                    due.push((id.clone(), held.key.clone()));
                }
            }
        }
        for (id, key) in due {
            let extension = Ending::new(Outcome::Extend).after(Some(self.lease()));
            let settlement = self.settlement(&id, &key, extension, now);
            self.outbox(&key).push(settlement);
        }
    }

    /// Whether a partition is read, of this topic or of any.
    pub(crate) fn reads(&self, topic: Option<&TopicName>) -> bool {
        self.outboxes.keys().any(|(read, _)| topic.is_none_or(|topic| read == topic))
    }

    /// Whether [`Self::look`] has anything to check.
    pub(crate) fn needs_checks(&self) -> bool {
        !self.held.is_empty() || self.credit.is_awaiting() || self.is_paused()
    }

    fn is_paused(&self) -> bool {
        matches!(self.demand, Some(Demand::Paused(_)))
    }

    /// Requests this many records besides those being processed.
    pub(crate) fn want(&mut self, records: usize) {
        self.demand = Some(Demand::Wanted(records));
        self.credit.catch_up();
        self.refill();
    }

    /// The application no longer waits for records.
    pub(crate) fn pause(&mut self, now: Monotonic) {
        self.demand = Some(Demand::Paused(now.plus(LOOKAHEAD)));
    }

    /// Whether the next `most` records may start, and no partition is expected to add to them.
    pub(crate) fn is_batch_complete(&self, most: usize) -> bool {
        (self.waiting.len() >= most || !self.credit.is_awaiting())
            && self.waiting.iter().take(most).all(|(_, arrival)| arrival.start == Start::Allowed)
    }

    /// The leases of the records that are being processed.
    pub(crate) fn running(&self) -> Vec<Arc<Lease>> {
        let lease = |held: &Held| {
            if let Stage::InWork { lease, .. } = &held.stage { Some(Arc::clone(lease)) } else { None }
        };
        self.held.values().filter_map(lease).collect()
    }

    /// Queues an extension for the application. Returns false unless the record is being processed.
    pub(crate) fn extend(
        &mut self,
        lease: &Lease,
        duration: Option<Duration>,
        answer: oneshot::Sender<Result<()>>,
        now: Monotonic,
    ) -> bool {
        let stage = self.held.get(&lease.id).map(|held| &held.stage);
        let is_in_work = matches!(stage, Some(Stage::InWork { is_revoked: false, .. }));
        if is_in_work {
            let ending = Ending::new(Outcome::Extend).after(Some(duration.unwrap_or(self.lease())));
            let settlement =
                Settlement { answer: Some(answer), ..self.settlement(&lease.id, &lease.key, ending, now) };
            self.outbox(&lease.key).push(settlement);
        }
        is_in_work
    }

    /// Grants the credit that the worker can use, or withdraws all of it.
    pub(crate) fn refill(&mut self) {
        if self.is_closing || self.is_paused() {
            return;
        }
        let mut held = self.held.len();
        if let Some(Demand::Wanted(records)) = self.demand {
            self.credit.limit(self.in_work + records);
            held = self.in_work + self.waiting.len();
        }
        if self.credit.is_full(self.in_work + self.waiting.len()) {
            self.withdraw_credit();
        }
        for (key, records) in self.credit.grant(held) {
            self.outbox(&key).grant(records);
        }
    }

    fn withdraw_credit(&mut self) {
        self.credit.withdraw();
        self.outboxes.values_mut().for_each(Outbox::withdraw);
    }

    /// Like `refill`. A full worker also releases the jobs that have no slot.
    fn balance(&mut self, now: Monotonic) {
        self.refill();
        if self.is_paused() || !self.credit.is_full(self.in_work + self.waiting.len()) {
            return;
        }
        let free = self.credit.places().saturating_sub(self.in_work).min(self.waiting.len());
        for (_, arrival) in self.waiting.split_off(free) {
            self.release(&arrival.id, now);
        }
    }

    /// Records came from a partition.
    pub(crate) fn arrive(&mut self, key: &Key, arrivals: Vec<Arrival>, now: Monotonic) {
        self.credit.spent(key, arrivals.len());
        self.outbox(key).receive(arrivals.len());
        for arrival in arrivals {
            if self.held.contains_key(&arrival.id) {
                continue; // told again by a new leader
            }
            self.held.insert(arrival.id.clone(), Held { key: key.clone(), stage: Stage::Waiting });
            // The leader counts a confirmed record as started, so none overtakes it.
            let previous = self.waiting.iter().rposition(|(_, other)| {
                other.priority >= arrival.priority || other.start == Start::Confirming
            });
            self.waiting.insert(previous.map_or(0, |index| index + 1), (now, arrival));
        }
        if self.is_closing || self.credit.places() == 0 {
            self.release_waiting(now);
        }
        self.balance(now);
    }

    /// A partition has responded to its credit without a usable record: with none, or with unreadable ones.
    pub(crate) fn skip(&mut self, key: &Key, records: usize) {
        self.credit.spent(key, records);
        self.outbox(key).receive(records);
        self.refill();
    }

    /// The next records for the application, as there are places. None = there is none, or no place.
    pub(crate) fn begin(&mut self, most: usize, now: Monotonic) -> Vec<Begun> {
        let count = most.min(self.credit.places().saturating_sub(self.in_work));
        if count > 0 && self.waiting.is_empty() {
            self.credit.catch_up();
            self.refill();
        }
        let wanted = count.min(self.waiting.len());
        let next = self.waiting.iter().take(wanted);
        let count = next.take_while(|(_, arrival)| arrival.start == Start::Allowed).count();
        if count < wanted {
            self.confirm_starts(now);
        }
        let mut begun = Vec::with_capacity(count);
        let extend_in_max = self.shortest_lease() / 3;
        for (came, arrival) in self.waiting.drain(..count) {
            let key = (arrival.record.topic.clone(), arrival.record.partition);
            let lease = Arc::new(Lease::new(arrival.id.clone(), key, arrival.record.offset, arrival.attempt));
            if let Some(held) = self.held.get_mut(&arrival.id) {
                held.stage = Stage::InWork {
                    since: now,
                    lease: Arc::clone(&lease),
                    extend_at: Some(came.plus(arrival.extend_in.min(extend_in_max))),
                    expires_at: came.plus(self.group_lease),
                    is_revoked: false,
                };
            }
            begun.push(Begun { arrival, lease });
        }
        if !begun.is_empty() {
            self.credit.started(now);
        }
        self.in_work += begun.len();
        begun
    }

    /// Requests confirmation for the waiting records that have a free place.
    pub(crate) fn confirm_starts(&mut self, now: Monotonic) {
        let free = self.credit.places().saturating_sub(self.in_work);
        let mut unconfirmed = Vec::new();
        for (_, arrival) in self.waiting.iter_mut().take(free) {
            if arrival.start == Start::Unconfirmed {
                arrival.start = Start::Confirming;
                let key = (arrival.record.topic.clone(), arrival.record.partition);
                unconfirmed.push((arrival.id.clone(), key));
            }
        }
        for (id, key) in unconfirmed {
            let settlement = self.settlement(&id, &key, Ending::new(Outcome::Extend), now);
            self.outbox(&key).push(settlement);
        }
    }

    /// The application is done with a record. Gives the settlement back if its partition is gone.
    pub(crate) fn settle(&mut self, settlement: Settlement, now: Monotonic) -> Option<Settlement> {
        let Some(held) = self.held.get_mut(&settlement.id) else { return Some(settlement) };
        let mut has_failed = false;
        if let Stage::InWork { since, lease, .. } = std::mem::replace(&mut held.stage, Stage::Settling) {
            self.in_work -= 1;
            self.credit.worked(now.since(since));
            // A handler that gives up a cancelled job does not indicate an outage.
            has_failed = settlement.ending.outcome == Outcome::Retry && !lease.cancelled.is_raised();
        }
        if has_failed {
            self.last_error.clone_from(&settlement.ending.reason);
        } else if settlement.ending.outcome == Outcome::Ack {
            self.record_success();
        }
        let key = settlement.key.clone();
        self.outbox(&key).push(settlement);
        if has_failed {
            self.record_failure(now);
        }
        None
    }

    /// Stops prefetching after as many failures as open a circuit breaker. A quick handler would otherwise fail all waiting
    /// jobs before a leader can report that.
    fn record_failure(&mut self, now: Monotonic) {
        self.failures = self.failures.saturating_add(1);
        if self.failures == self.options.breaker.failures {
            self.credit.is_failing = true;
            self.release_waiting(now);
        }
    }

    fn record_success(&mut self) {
        (self.failures, self.credit.is_failing) = (0, false);
        self.last_error.clear();
    }

    /// The reason of the last failure, unless a record has succeeded since.
    pub(crate) fn last_error(&self) -> &str {
        &self.last_error
    }

    /// Removes an in-flight record whose settlement a transaction has accepted.
    pub(crate) fn forget(&mut self, id: &Bytes, now: Monotonic) {
        if let Some(Held { stage: Stage::InWork { since, .. }, .. }) = self.held.remove(id) {
            self.in_work -= 1;
            self.credit.worked(now.since(since));
            self.record_success();
        }
        self.refill();
    }

    /// Gives back what has no place and will not get one. Credit goes first, or the same records would come again.
    fn release_waiting(&mut self, now: Monotonic) {
        self.withdraw_credit();
        for (_, arrival) in std::mem::take(&mut self.waiting) {
            self.release(&arrival.id, now);
        }
    }

    /// Releases the prefetched records of a partition.
    pub(crate) fn release_prefetched(&mut self, key: &Key, now: Monotonic) {
        let released: VecDeque<_>;
        (released, self.waiting) = std::mem::take(&mut self.waiting)
            .into_iter()
            .partition(|(_, arrival)| (&arrival.record.topic, &arrival.record.partition) == (&key.0, &key.1));
        for (_, arrival) in released {
            self.release(&arrival.id, now);
        }
    }

    fn release(&mut self, id: &Bytes, now: Monotonic) {
        let Some(held) = self.held.get_mut(id) else { return };
        held.stage = Stage::Settling;
        let key = held.key.clone();
        let settlement = self.settlement(id, &key, Ending::unprocessed(), now);
        self.outbox(&key).push(settlement);
    }

    /// A settlement that nothing waits for.
    pub(crate) fn settlement(&self, id: &Bytes, key: &Key, ending: Ending, now: Monotonic) -> Settlement {
        let until = now.plus(self.options.settle_timeout);
        let (id, key) = (id.clone(), key.clone());
        Settlement { id, key, ending, until, is_repeated: false, answer: None, around: None, offset: None }
    }

    /// What time brings: leases to extend, records that have waited for too long, settlements without an answer.
    pub(crate) fn look(&mut self, now: Monotonic) -> Vec<Finished> {
        // The lease of a waiting record is not extended, and its expiry would count as a failed attempt.
        let wait_max = WAIT_MAX.min(self.group_lease / 2);
        let mut overdue = Vec::new();
        self.waiting.retain(|(since, arrival)| {
            let is_overdue = now.since(*since) >= wait_max;
            overdue.extend(is_overdue.then(|| arrival.id.clone()));
            !is_overdue
        });
        for id in overdue {
            self.release(&id, now);
            self.credit.fall_behind();
        }
        if matches!(self.demand, Some(Demand::Paused(until)) if until <= now) {
            self.demand = Some(Demand::Wanted(0));
        }
        // The application can no longer settle a lost record whose lease it has dropped.
        let is_abandoned = |held: &Held| matches!(&held.stage, Stage::InWork { lease, .. } if lease.lost.is_raised() && Arc::strong_count(lease) == 1);
        self.in_work -= self.held.extract_if(|_, held| is_abandoned(held)).count();
        self.extend_due(now);
        let over: Vec<Settlement> =
            self.outboxes.values_mut().flat_map(|outbox| outbox.give_up(Some(now))).collect();
        for settlement in &over {
            if !settlement.extends() {
                self.held.remove(&settlement.id);
            } else if let Some(Held { stage: Stage::InWork { extend_at, .. }, .. }) =
                self.held.get_mut(&settlement.id)
            {
                *extend_at = Some(now);
            }
        }
        self.credit.check(self.in_work, now);
        self.balance(now);
        let timeout = self.options.settle_timeout;
        let why = || Error::outcome_unknown(format!("no response from a leader within {timeout:?}"));
        over.into_iter().map(|settlement| (settlement, Err(why()))).collect()
    }

    /// The leader has answered settlements. An error says that the stream is of no use any more.
    pub(crate) fn answered(
        &mut self,
        key: &Key,
        results: Vec<v1::SettleResult>,
        now: Monotonic,
    ) -> (Vec<Finished>, Result<()>) {
        let mut finished = Vec::new();
        let mut ended = Ok(());
        for result in results {
            let Some(settlement) = self.outbox(key).answered(&result.delivery_id, now) else { continue };
            let outcome = match settlement.read(result.error) {
                Answer::Settled => Ok(()),
                Answer::Refused(error) => Err(error),
                Answer::Later(error) => {
                    let is_repeated = settlement.is_repeated || error.is_outcome_unknown();
                    self.outbox(key).again(Settlement { is_repeated, ..settlement });
                    ended = Err(error);
                    continue;
                }
            };
            if settlement.extends() {
                self.extended(&settlement, outcome.is_ok(), now);
                if result.cancel_requested {
                    self.cancel(&[result.delivery_id], now);
                }
                if settlement.answer.is_some() {
                    finished.push((settlement, outcome));
                }
            } else {
                self.held.remove(&settlement.id);
                finished.push((settlement, outcome));
            }
        }
        self.refill();
        (finished, ended)
    }

    fn extended(&mut self, extension: &Settlement, is_extended: bool, now: Monotonic) {
        let id = &extension.id;
        if !is_extended {
            self.lost(std::slice::from_ref(id));
            return;
        }
        match self.held.get_mut(id).map(|held| &mut held.stage) {
            Some(Stage::Waiting) => {
                if let Some((_, arrival)) = self.waiting.iter_mut().find(|(_, arrival)| arrival.id == *id) {
                    arrival.start = Start::Allowed;
                }
            }
            Some(Stage::InWork { extend_at, expires_at, .. }) => {
                let lease = extension.ending.delay.unwrap_or(self.group_lease);
                *extend_at = Some(now.plus(lease / 3));
                *expires_at = now.plus(lease);
            }
            Some(Stage::Settling) | None => {}
        }
    }

    /// The leader has taken records back. What waits here is never begun; a record in work says so.
    pub(crate) fn lost(&mut self, ids: &[Bytes]) {
        for id in ids {
            match self.held.get_mut(id).map(|held| &mut held.stage) {
                Some(Stage::Waiting) => {
                    self.held.remove(id);
                    self.waiting.retain(|(_, arrival)| arrival.id != *id);
                }
                Some(Stage::InWork { lease, extend_at, is_revoked, .. }) => {
                    *extend_at = None;
                    *is_revoked = true;
                    lease.lost.raise();
                }
                // The answer says whether it counts.
                Some(Stage::Settling) | None => {}
            }
        }
        self.refill();
    }

    /// Leased jobs have been cancelled. Waiting ones never start, and running ones get a signal.
    pub(crate) fn cancel(&mut self, ids: &[Bytes], now: Monotonic) {
        for id in ids {
            match self.held.get(id).map(|held| &held.stage) {
                Some(Stage::Waiting) => {
                    self.waiting.retain(|(_, arrival)| arrival.id != *id);
                    self.release(id, now);
                }
                Some(Stage::InWork { lease, .. }) => lease.cancelled.raise(),
                Some(Stage::Settling) | None => {}
            }
        }
    }

    /// A partition is not read any more. Gives what was to be settled there.
    pub(crate) fn leave(&mut self, key: &Key) -> Vec<Settlement> {
        self.credit.close(key);
        self.waiting
            .retain(|(_, arrival)| (&arrival.record.topic, &arrival.record.partition) != (&key.0, &key.1));
        let over = self.outboxes.remove(key).map(|mut outbox| outbox.give_up(None));
        let gone = self.held.extract_if(|_, held| held.key == *key);
        for (_, held) in gone {
            if let Stage::InWork { lease, .. } = held.stage {
                self.in_work -= 1;
                lease.lost.raise();
            }
        }
        over.unwrap_or_default()
    }

    /// Like [`Self::leave`], for every partition.
    pub(crate) fn leave_all(&mut self) -> Vec<Settlement> {
        let keys: Vec<Key> = self.outboxes.keys().cloned().collect();
        keys.iter().flat_map(|key| self.leave(key)).collect()
    }

    /// Nothing more is begun; what waits goes to other workers.
    pub(crate) fn close(&mut self, now: Monotonic) {
        self.is_closing = true;
        self.release_waiting(now);
    }
}

#[cfg(test)]
mod tests;
