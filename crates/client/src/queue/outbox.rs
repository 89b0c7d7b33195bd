//! What a partition's leader is to be told: settlements, many to a message, and credit. A settlement stays here until
//! it is answered, over any number of streams and leaders.

use super::Key;
use super::ending::Ending;
use crate::error::{Class, Error, Result};
use crate::traces::Around;
use bytes::Bytes;
use flotilla_proto::convert::duration_to_wire;
use flotilla_proto::v1;
use flotilla_proto::v1::settle_request::{Outcome, Settlement as Wire};
use flotilla_types::{Monotonic, Offset, limits};
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::{Notify, oneshot};

/// Settlements in one message.
const MESSAGE_MAX: usize = 1_000;

/// Reasons of refusals, as the contract spells them.
const LEASE_EXPIRED: &str = "LEASE_EXPIRED";
const INVALID_RECORD_STATE: &str = "INVALID_RECORD_STATE";
const QUOTA_EXCEEDED: &str = "QUOTA_EXCEEDED";

/// What is to become of one record, or of its lease.
#[derive(Debug)]
pub(crate) struct Settlement {
    pub(crate) id: Bytes,
    pub(crate) key: Key,
    pub(crate) ending: Ending,
    /// Given up then, with its outcome unknown.
    pub(crate) until: Monotonic,
    /// An earlier try was not answered, and may have taken effect.
    pub(crate) is_repeated: bool,
    pub(crate) answer: Option<oneshot::Sender<Result<()>>>,
    pub(crate) around: Option<Box<Around>>,
    /// Set if the application has settled the record.
    pub(crate) offset: Option<Offset>,
}

/// What an answer says of a settlement.
#[derive(Debug)]
pub(crate) enum Answer {
    Settled,
    Refused(Error),
    /// It is tried again, on another stream.
    Later(Error),
}

impl Settlement {
    pub(crate) fn to_wire(&self) -> Wire {
        Wire {
            delivery_id: self.id.clone(),
            outcome: self.ending.outcome as i32,
            delay: self.ending.delay.map(duration_to_wire),
            reason: self.ending.reason.clone(),
            unprocessed: self.ending.unprocessed,
            stack: self.ending.stack.clone(),
        }
    }

    pub(crate) fn extends(&self) -> bool {
        self.ending.outcome == Outcome::Extend
    }

    /// Whether an earlier request without a response could have led to the state that `refusal` reports. Another
    /// worker or an expired lease can lead to the same state.
    fn may_have_caused(&self, refusal: &Error) -> bool {
        let is_over = refusal.reason_name() == INVALID_RECORD_STATE;
        let is_dead = refusal.metadata().get("state").is_some_and(|state| state == "DEAD");
        self.is_repeated
            && match self.ending.outcome {
                Outcome::Ack => is_over && !is_dead,
                Outcome::Reject => is_over,
                Outcome::Retry | Outcome::Release => true,
                Outcome::Extend | Outcome::Unspecified => false,
            }
    }

    /// What the leader's word on it means.
    pub(crate) fn read(&self, error: Option<v1::Error>) -> Answer {
        let Some(error) = error.map(Error::from_wire) else { return Answer::Settled };
        match error.reason_name() {
            INVALID_RECORD_STATE | LEASE_EXPIRED => match error.metadata().get("applied").map(String::as_str)
            {
                Some("true") if self.is_repeated => Answer::Settled,
                None if self.may_have_caused(&error) => Answer::Refused(error.with_outcome_unknown()),
                _ => Answer::Refused(error),
            },
            // The partition has no room for another delayed record or dead letter. This record is delivered again when
            // its lease ends, and does not hold up other settlements.
            QUOTA_EXCEEDED if !matches!(self.ending.outcome, Outcome::Ack | Outcome::Extend) => {
                Answer::Refused(error)
            }
            _ if error.class() == Class::Fatal => Answer::Refused(error),
            _ => Answer::Later(error),
        }
    }
}

impl Error {
    /// Returns whether a queue settlement was retried after a lost response and the leader cannot determine
    /// whether it took effect, although the delivery has ended. For an acknowledgement, the record has been
    /// settled by this worker or another one and will not be redelivered. This is normal after a leader
    /// change, and the worker can continue.
    pub fn is_settlement_unconfirmed(&self) -> bool {
        self.is_outcome_unknown() && matches!(self.reason_name(), INVALID_RECORD_STATE | LEASE_EXPIRED)
    }
}

/// One partition's.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    queued: VecDeque<Settlement>,
    /// Sent and not answered, in the order they were sent.
    sent: VecDeque<Settlement>,
    /// The number of records that the stream has delivered, and the number that it may.
    received: usize,
    limit: usize,
    /// The last limit that was sent to the leader.
    sent_limit: usize,
    /// Since when the leader owes an answer.
    waits_since: Option<Monotonic>,
    /// Wakes the partition's task.
    pub(crate) wake: Arc<Notify>,
}

impl Outbox {
    pub(crate) fn push(&mut self, settlement: Settlement) {
        self.queued.push_back(settlement);
        self.wake.notify_one();
    }

    /// So many more records may be sent.
    pub(crate) fn grant(&mut self, records: usize) {
        self.limit = self.limit.max(self.received) + records;
        self.wake.notify_one();
    }

    pub(crate) fn receive(&mut self, records: usize) {
        self.received += records;
    }

    /// Takes back the unused credit.
    pub(crate) fn withdraw(&mut self) {
        self.limit = self.limit.min(self.received);
        if self.has_new_limit() {
            self.wake.notify_one();
        }
    }

    fn has_new_limit(&self) -> bool {
        self.sent_limit != self.limit
    }

    /// The credit for the first message of a stream. Limits replace it afterwards.
    pub(crate) fn initial_credit(&mut self) -> Option<v1::Credit> {
        self.sent_limit = self.limit;
        let records = self.limit as i64;
        // Records alone are what is counted; each has the bytes that the largest one takes.
        let bytes = records * limits::BODY_MAX_BYTES as i64;
        (records > 0).then_some(v1::Credit { bytes, records })
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.has_new_limit() && self.queued.is_empty()
    }

    /// The next message.
    pub(crate) fn next(&mut self, group: &str, now: Monotonic) -> Option<v1::receive_request::Request> {
        use v1::receive_request::{CreditLimit, Request};
        // A withdrawal must precede the releases, or their records would be delivered again.
        if self.has_new_limit() {
            self.sent_limit = self.limit;
            return Some(Request::CreditLimit(CreditLimit { records: self.limit as i64 }));
        }
        let count = self.queued.len().min(MESSAGE_MAX);
        let settlements: Vec<Wire> = self.queued.range(..count).map(Settlement::to_wire).collect();
        self.sent.extend(self.queued.drain(..count));
        if count > 0 {
            self.waits_since.get_or_insert(now);
        }
        (count > 0).then(|| Request::Settle(v1::SettleRequest { group_id: group.to_owned(), settlements }))
    }

    /// Finds what an answer is about. Of two settlements of one record the earlier one is answered first.
    pub(crate) fn answered(&mut self, id: &[u8], now: Monotonic) -> Option<Settlement> {
        let place = self.sent.iter().position(|settlement| settlement.id == id)?;
        let settlement = self.sent.remove(place);
        self.waits_since = (!self.sent.is_empty()).then_some(now);
        settlement
    }

    /// Since when the leader has answered nothing, although it should.
    pub(crate) fn waits_since(&self) -> Option<Monotonic> {
        self.waits_since
    }

    /// The stream is over. What was not answered is sent again, before anything else; extensions are made anew.
    pub(crate) fn close(&mut self) {
        (self.received, self.limit, self.sent_limit) = (0, 0, 0);
        self.waits_since = None;
        self.queued.retain(|settlement| !settlement.extends());
        while let Some(settlement) = self.sent.pop_back() {
            if !settlement.extends() {
                self.queued.push_front(Settlement { is_repeated: true, ..settlement });
            }
        }
    }

    /// Puts back what the leader did not carry out.
    pub(crate) fn again(&mut self, settlement: Settlement) {
        self.queued.push_front(settlement);
    }

    /// Takes out what has waited for too long; everything where there is no `now`.
    pub(crate) fn give_up(&mut self, now: Option<Monotonic>) -> Vec<Settlement> {
        let is_over = |settlement: &Settlement| now.is_none_or(|now| settlement.until <= now);
        let mut all_over = Vec::new();
        for waiting in [&mut self.sent, &mut self.queued] {
            if waiting.iter().any(is_over) {
                let (over, kept): (VecDeque<_>, _) = std::mem::take(waiting).into_iter().partition(is_over);
                *waiting = kept;
                all_over.extend(over);
            }
        }
        all_over
    }
}

#[cfg(test)]
mod tests;
