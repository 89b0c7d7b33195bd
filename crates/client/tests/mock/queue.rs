//! The mock's queue: one group's rules as the contract has them, shared by all nodes, with faults by script.

pub mod names;
mod service;
mod waits;

use super::{Partition, TOPIC, records_of};
use bytes::Bytes;
use flotilla_proto::v1;
use flotilla_proto::v1::dead_letter::Cause;
use flotilla_proto::v1::receive_request::Open;
use flotilla_proto::v1::settle_request::{Outcome, Settlement};
use flotilla_proto::v1::{ErrorAction, ErrorReason};
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

/// Longer delays are refused.
const DELAY_MAX: Duration = Duration::from_secs(24 * 3_600);

/// What happens to one message with settlements instead of the usual. Extensions are left alone.
#[derive(Clone, Debug)]
pub enum QueueFault {
    /// Each settlement is refused so, and nothing is done.
    Refuse(ErrorReason, ErrorAction),
    /// Done, and the stream breaks before it is answered.
    SettleAndBreak,
    /// Not done, and the stream breaks.
    Break,
    /// Done, and answered so much later.
    Late(Duration),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    Available,
    /// By this member.
    Acquired(String),
    /// Settled in the open transaction.
    Pending,
    Settled,
    Dead,
}

/// A record that was handed out.
#[derive(Clone, Debug)]
pub struct Entry {
    pub state: State,
    /// Of the last time that it was handed out.
    pub id: Bytes,
    pub failures: i32,
    pub hand_outs: i32,
    record: v1::Record,
    /// When its lease ends, or it is ready again.
    at: Instant,
}

#[derive(Debug)]
pub struct Queue {
    /// By partition and offset. What is not there is ready.
    pub entries: BTreeMap<(i32, i64), Entry>,
    pub lease: Duration,
    pub backoff: Duration,
    pub max_deliveries: i32,
    pub dead: Vec<v1::DeadLetter>,
    /// Policies that clients have set, by group.
    pub policies: BTreeMap<String, v1::QueuePolicy>,
    /// While it is set, streams report that and deliver nothing.
    pub is_breaker_open: bool,
    pub faults: VecDeque<QueueFault>,
    pub names: names::Names,
    /// The node and the request of each `WaitJobs` call.
    pub waits: Vec<(usize, v1::WaitJobsRequest)>,
    /// How each stream began.
    pub opened: Vec<Open>,
    /// What was carried out, in order: offset and outcome.
    pub settled: Vec<(i64, Outcome)>,
    /// The duration that each accepted lease extension requested.
    pub extensions: Vec<Option<Duration>>,
    /// False for a new leader, which does not know which delivery settled a record.
    pub remembers_settlements: bool,
    /// Leases that ended, and whose member has not heard of it.
    lost: Vec<(String, Bytes)>,
    /// The settlements of the open transaction.
    pending: Vec<Settlement>,
}

impl Default for Queue {
    fn default() -> Self {
        Self {
            entries: BTreeMap::new(),
            lease: Duration::from_secs(30),
            backoff: Duration::from_millis(10),
            max_deliveries: 5,
            dead: Vec::new(),
            policies: BTreeMap::new(),
            is_breaker_open: false,
            faults: VecDeque::new(),
            names: names::Names::default(),
            waits: Vec::new(),
            opened: Vec::new(),
            settled: Vec::new(),
            extensions: Vec::new(),
            remembers_settlements: true,
            lost: Vec::new(),
            pending: Vec::new(),
        }
    }
}

fn refusal(reason: ErrorReason, action: ErrorAction, message: &str) -> v1::Error {
    v1::Error {
        reason: reason as i32,
        action: action as i32,
        message: message.to_owned(),
        ..v1::Error::default()
    }
}

fn duration(wire: Option<prost_types::Duration>) -> Option<Duration> {
    wire.map(|time| Duration::try_from(time).unwrap())
}

impl Queue {
    /// Records with this outcome, in the order they were settled.
    pub fn with(&self, outcome: Outcome) -> Vec<i64> {
        self.settled.iter().filter(|(_, settled)| *settled == outcome).map(|(offset, _)| *offset).collect()
    }

    /// A group that was set up, or that a worker came to.
    pub fn group(&self, name: &str) -> Option<v1::Group> {
        let policy = self.policies.get(name).cloned();
        let is_there = policy.is_some() || self.opened.iter().any(|open| open.group_id == name);
        is_there.then(|| v1::Group {
            group_id: name.to_owned(),
            group_type: v1::GroupType::Queue as i32,
            topics: vec![TOPIC.to_owned()],
            queue_policy: Some(policy.unwrap_or_default()),
            ..v1::Group::default()
        })
    }

    /// Ends the lease of a record, as if its time were over: that attempt has failed.
    pub fn take_back(&mut self, partition: i32, offset: i64) {
        self.entries.get_mut(&(partition, offset)).unwrap().at = Instant::now();
        self.expire();
    }

    /// A stream begins. What its member had, and does not know of, never reached it. Answers the stream's number.
    fn open(&mut self, open: Open) -> usize {
        for ((partition, _), entry) in &mut self.entries {
            let is_its = open.partitions.iter().any(|asked| asked.partition == *partition)
                && entry.state == State::Acquired(open.member_id.clone());
            if is_its && !open.held.contains(&entry.id) {
                (entry.state, entry.at) = (State::Available, Instant::now());
            }
        }
        self.opened.push(open);
        self.opened.len()
    }

    /// Whether the member has opened the partition again since.
    fn is_replaced(&self, number: usize, member: &str, partition: i32) -> bool {
        let is_its = |later: &Open| later.member_id == member && later.partitions[0].partition == partition;
        self.opened.iter().skip(number).any(is_its)
    }

    fn expire(&mut self) {
        let now = Instant::now();
        for (place, entry) in &mut self.entries {
            if let State::Acquired(member) = &entry.state
                && entry.at <= now
            {
                self.lost.push((member.clone(), entry.id.clone()));
                self.dead.extend(fail(*place, entry, self.max_deliveries, "its lease ended"));
                entry.at = now + self.backoff;
            }
        }
    }

    /// Leases of a member that ended since it was last asked.
    fn lost(&mut self, member: &str) -> Vec<Bytes> {
        self.expire();
        let lost = self.lost.extract_if(.., |(of, _)| *of == member);
        lost.map(|(_, id)| id).collect()
    }

    /// Hands out what is ready, at most so many.
    fn hand_out(&mut self, partition: i32, log: &Partition, member: &str, most: i64) -> Vec<v1::Delivery> {
        let mut deliveries = Vec::new();
        let now = Instant::now();
        for (base, _, batch) in &log.batches {
            for (record, offset) in records_of(batch).into_iter().zip(*base as i64..) {
                let entry = self.entries.entry((partition, offset)).or_insert_with(|| Entry {
                    state: State::Available,
                    id: Bytes::new(),
                    failures: 0,
                    hand_outs: 0,
                    record,
                    at: now,
                });
                if deliveries.len() as i64 >= most || entry.state != State::Available || entry.at > now {
                    continue;
                }
                entry.hand_outs += 1;
                entry.id = format!("{partition}/{offset}/{}", entry.hand_outs).into();
                entry.state = State::Acquired(member.to_owned());
                entry.at = now + self.lease;
                deliveries.push(v1::Delivery {
                    topic: TOPIC.to_owned(),
                    partition,
                    offset,
                    delivery_id: entry.id.clone(),
                    delivery_count: entry.failures + 1,
                    acquire_count: entry.hand_outs,
                    timestamp_ms: batch.header.base_timestamp + entry.record.timestamp_delta,
                    record: Some(entry.record.clone()),
                    ..v1::Delivery::default()
                });
            }
        }
        deliveries
    }

    /// Adds a settlement to the open transaction.
    pub fn stage(&mut self, settlement: Settlement) -> v1::SettleResult {
        let delivery_id = settlement.delivery_id.clone();
        let Some(entry) = self.entries.values_mut().find(|entry| entry.id == delivery_id) else {
            let error = refusal(ErrorReason::LeaseExpired, ErrorAction::AbortTransaction, "stale delivery");
            return v1::SettleResult { cancel_requested: false, delivery_id, error: Some(error) };
        };
        if std::mem::replace(&mut entry.state, State::Pending) != State::Pending {
            self.pending.push(settlement);
        }
        v1::SettleResult { cancel_requested: false, delivery_id, error: None }
    }

    /// Applies the pending settlements, or fails their attempts.
    pub fn end_transaction(&mut self, commit: bool) {
        for entry in self.entries.values_mut().filter(|entry| entry.state == State::Pending) {
            entry.state = State::Available;
        }
        for mut settlement in std::mem::take(&mut self.pending) {
            if !commit {
                settlement.set_outcome(Outcome::Retry);
            }
            assert_eq!(self.settle(&settlement), None);
        }
    }

    /// Carries out a settlement, or says why not.
    fn settle(&mut self, settlement: &Settlement) -> Option<v1::Error> {
        let outcome = settlement.outcome();
        let delay = duration(settlement.delay);
        let known = self.entries.iter_mut().find(|(_, entry)| entry.id == settlement.delivery_id);
        let Some((place, entry)) = known else {
            return Some(refusal(
                ErrorReason::LeaseExpired,
                ErrorAction::Fail,
                "not the record's latest delivery",
            ));
        };
        if entry.state == State::Pending && outcome != Outcome::Extend {
            return Some(refusal(
                ErrorReason::InvalidRecordState,
                ErrorAction::Fail,
                "it is in a transaction",
            ));
        }
        if matches!(entry.state, State::Settled | State::Dead) {
            let mut error = refusal(ErrorReason::InvalidRecordState, ErrorAction::Fail, "it is settled");
            if self.remembers_settlements {
                let applied = self.settled.contains(&(place.1, outcome));
                error.metadata.insert("applied".to_owned(), applied.to_string());
            }
            return Some(error);
        }
        if delay.is_some_and(|delay| delay > DELAY_MAX) {
            return Some(refusal(ErrorReason::InvalidArgument, ErrorAction::Fail, "delay is too long"));
        }
        let now = Instant::now();
        entry.at = now;
        match outcome {
            Outcome::Ack => entry.state = State::Settled,
            Outcome::Release => {
                (entry.state, entry.id) = (State::Available, Bytes::new());
                entry.at = now + delay.unwrap_or_default();
            }
            Outcome::Retry => {
                self.dead.extend(fail(*place, entry, self.max_deliveries, &settlement.reason));
                entry.at = now + delay.unwrap_or(self.backoff);
            }
            Outcome::Reject => self.dead.push(bury(*place, entry, Cause::Rejected, &settlement.reason)),
            Outcome::Extend => entry.at = now + delay.unwrap_or(self.lease),
            Outcome::Unspecified => panic!("a client says what it means"),
        }
        if outcome != Outcome::Extend {
            self.settled.push((place.1, outcome));
        } else {
            self.extensions.push(delay);
        }
        None
    }
}

/// An attempt has failed.
fn fail(place: (i32, i64), entry: &mut Entry, max_deliveries: i32, why: &str) -> Option<v1::DeadLetter> {
    entry.failures += 1;
    (entry.state, entry.id) = (State::Available, Bytes::new());
    (entry.failures >= max_deliveries).then(|| bury(place, entry, Cause::MaxDeliveries, why))
}

fn bury((partition, offset): (i32, i64), entry: &mut Entry, cause: Cause, why: &str) -> v1::DeadLetter {
    entry.state = State::Dead;
    v1::DeadLetter {
        topic: TOPIC.to_owned(),
        partition,
        offset,
        cause: cause as i32,
        reason: why.to_owned(),
        delivery_count: entry.failures,
        record: Some(entry.record.clone()),
        stored_in: Some(v1::TopicPartition { topic: format!("{TOPIC}.dlq"), partition: 0 }),
        stored_offset: offset,
        ..v1::DeadLetter::default()
    }
}
