//! After a failure: what is tried again, what ends and how, and with which stamps the rest goes on.

use super::remainder::{Division, exceeded_limit};
use super::{Pipeline, Sent, State, unanswered};
use crate::addresses::ADVERTISED_BY;
use crate::batcher::Stored;
use crate::error::Error;
use crate::produce_stream::Refused;
use flotilla_types::{Action, Mutant, Reason, Sequence, planted};
use std::collections::VecDeque;
use std::sync::atomic::Ordering;

/// What is wrong with the sequences.
#[derive(Debug, Default)]
struct Damage {
    /// Nothing was stored from this sequence on: later batches may move up.
    hole: Option<Sequence>,
    /// A batch that ended here may be stored yet: fence it.
    fence: bool,
    /// The partition does not know the producer any more: begin with a new id.
    unknown_producer: bool,
}

/// What is done about one refused batch.
enum Verdict {
    Again,
    /// Again, with a new producer id.
    AgainAsNew,
    End,
    EndAsNew,
}

/// `head` = everything before it is stored, so the refusal is about this batch itself.
fn verdict(error: &Error, head: bool, outcome_unknown: bool, scoped: bool) -> Verdict {
    if error.is_outcome_unknown() {
        return Verdict::Again;
    }
    match error.reason() {
        Some(Reason::OutOfOrderSequence | Reason::ProducerStateExpired | Reason::InvalidProducerEpoch)
            if !head && (!scoped || error.reason() != Some(Reason::InvalidProducerEpoch)) =>
        {
            Verdict::Again
        }
        // The partition lost what it acknowledged, or this client's count is wrong: say so.
        Some(Reason::OutOfOrderSequence) => Verdict::EndAsNew,
        Some(Reason::ProducerStateExpired | Reason::InvalidProducerEpoch | Reason::ProducerFenced) => {
            if outcome_unknown {
                Verdict::EndAsNew
            } else {
                Verdict::AgainAsNew
            }
        }
        _ => match error.action() {
            Action::Retry | Action::RefreshMetadata => Verdict::Again,
            Action::ReinitProducer if !outcome_unknown => Verdict::AgainAsNew,
            Action::ReinitProducer => Verdict::EndAsNew,
            Action::Fail | Action::AbortTransaction | Action::Rejoin | Action::RefreshMember => Verdict::End,
        },
    }
}

impl Pipeline {
    /// Every batch has its answer, at least one of them bad. Decides on each and prepares the rest.
    pub(super) async fn recover(&mut self) {
        self.recovering = false;
        self.abandon_at = None;
        let mut damage = Damage { fence: std::mem::take(&mut self.given_up), ..Damage::default() };
        let mut first: Option<Error> = None;
        let mut kept = VecDeque::new();
        for mut sent in std::mem::take(&mut self.window) {
            let Refused { error, records } = match std::mem::replace(&mut sent.state, State::Pending) {
                State::Answered(Err(refused)) => refused,
                State::Answered(Ok(stored)) => {
                    // Stored behind a batch that was refused for good: the count is not what we think.
                    damage.fence |= damage.hole.is_some();
                    kept.extend(self.acknowledge(sent, stored, &mut damage));
                    continue;
                }
                State::Pending | State::Waiting { .. } => {
                    kept.push_back(sent);
                    continue;
                }
            };
            // A partition checks the sequence before the message ids, so a refusal for the ids proves that no earlier
            // attempt was stored. A delayed copy is refused for the same ids. Schemas are checked before the sequence, and
            // validation may have been enabled since an earlier attempt.
            let for_ids = matches!(error.reason(), Some(Reason::AlreadyExists | Reason::InvalidRecord));
            if for_ids && !error.is_schema_refusal() && !records.is_empty() && self.is_stamped() {
                sent.outcome_unknown = false;
            }
            sent.outcome_unknown |= error.is_outcome_unknown();
            let head = kept.is_empty() && damage.hole.is_none() && !damage.fence;
            let verdict = match verdict(&error, head, sent.outcome_unknown, self.scope.is_some()) {
                // A transaction has one identity from its beginning to its end.
                Verdict::AgainAsNew | Verdict::EndAsNew if self.scope.is_some() => Verdict::End,
                verdict => verdict,
            };
            damage.unknown_producer |= matches!(verdict, Verdict::AgainAsNew | Verdict::EndAsNew);
            match verdict {
                Verdict::Again | Verdict::AgainAsNew => {
                    if let Some(trace) = &mut sent.trace {
                        trace.retried(&self.shared.client.tracing, &error);
                    }
                    // A batch that only followed a refused one needs no backoff.
                    let is_gap = matches!(
                        error.reason(),
                        Some(Reason::OutOfOrderSequence | Reason::ProducerStateExpired)
                    );
                    if !is_gap || damage.hole.is_none() {
                        first.get_or_insert(error);
                    }
                    if planted(Mutant::RetryWithoutSequence) && self.is_stamped() {
                        self.stamp(&mut sent);
                    }
                    kept.push_back(sent);
                }
                Verdict::End | Verdict::EndAsNew => {
                    let sequence = sent.sequence();
                    damage.hole.get_or_insert(sequence);
                    kept.extend(self.split(sent, error, &records, &mut damage));
                }
            }
        }
        self.window = self.repair(kept, damage).await;
        self.renumber();
        if let Some(error) = first.filter(|_| !self.window.is_empty()) {
            self.schedule_retry(error);
        }
    }

    /// Gives each part of a divided batch a number of its own.
    fn renumber(&mut self) {
        let mut next = 0;
        for sent in &mut self.window {
            sent.number = sent.number.max(next);
            next = sent.number + 1;
        }
        self.next_number = self.next_number.max(next);
    }

    /// Ends an acknowledged batch. Returns a batch with the records that the acknowledgement does not cover.
    fn acknowledge(&self, mut sent: Sent, stored: Stored, damage: &mut Damage) -> Vec<Sent> {
        let Some(division) = Division::after_duplicate(&sent, &stored) else {
            self.settle(sent, Ok(stored));
            return Vec::new();
        };
        // The partition has counted the batch, so the rest follows it in the sequence.
        sent.number += 1;
        let count = u64::from(sent.batch.header.record_count);
        if let Some(stamp) = &mut sent.batch.header.producer {
            stamp.base_sequence = Sequence(stamp.base_sequence.get() + count);
            damage.hole.get_or_insert(stamp.base_sequence);
        }
        self.divide(sent, division)
    }

    /// Ends a refused batch. Returns batches with the records that the refusal does not concern.
    fn split(&self, sent: Sent, error: Error, records: &[(u32, Error)], damage: &mut Damage) -> Vec<Sent> {
        if let Some(limit) = exceeded_limit(&error) {
            self.queue.batch_bytes.fetch_min(limit, Ordering::Relaxed);
        }
        if let Some(queue) = &sent.queue {
            self.shared.targets.note_refusal(queue, &error);
        }
        if let Some(division) = Division::after_refusal(&sent, &error, records) {
            return self.divide(sent, division);
        }
        damage.fence |= sent.outcome_unknown;
        let error = if sent.outcome_unknown { error.with_outcome_unknown() } else { error };
        self.settle(sent, Err(error.context(format!("partition {}", self.name()))));
        Vec::new()
    }

    /// Gives the remaining batches stamps that cannot store anything twice.
    async fn repair(&mut self, kept: VecDeque<Sent>, damage: Damage) -> VecDeque<Sent> {
        if !self.is_stamped() {
            return kept; // without sequences, what is sent again may be stored twice
        }
        if let Some(scope) = &self.scope
            && (damage.fence || damage.unknown_producer)
        {
            scope.fail(&self.timeout_error("the producer sequence has a gap"));
            return kept;
        }
        if damage.hole.is_none() && !damage.fence && !damage.unknown_producer {
            return kept;
        }
        let behind = |sent: &Sent| damage.hole.is_none_or(|hole| sent.sequence() >= hole);
        if !damage.fence
            && !damage.unknown_producer
            && !kept.iter().any(|sent| sent.outcome_unknown && behind(sent))
        {
            return self.move_up(kept, damage.hole);
        }
        let mut sure = VecDeque::new();
        for sent in kept {
            if sent.outcome_unknown {
                let error = self.timeout_error("an earlier batch failed while this one was in flight");
                self.settle(sent, Err(error.with_outcome_unknown()));
            } else {
                sure.push_back(sent);
            }
        }
        if damage.unknown_producer {
            tracing::warn!(topic = %self.topic, partition = %self.partition, "continuing with a new producer id");
            self.identity = self.shared.identities.instead_of(&self.shared.client, self.identity).await;
        } else {
            self.identity.bump();
        }
        sure.iter_mut().for_each(|sent| self.stamp(sent));
        sure
    }

    /// Closes the hole. What stands before it keeps its stamps.
    fn move_up(&mut self, mut kept: VecDeque<Sent>, hole: Option<Sequence>) -> VecDeque<Sent> {
        if let Some(hole) = hole {
            self.identity.rewind(hole);
            kept.iter_mut().filter(|sent| sent.sequence() >= hole).for_each(|sent| self.stamp(sent));
        }
        kept
    }

    fn stamp(&mut self, sent: &mut Sent) {
        sent.batch.header.producer = Some(self.identity.stamp(sent.batch.header.record_count));
        sent.batch.header = sent.batch.header.with_checksum(&sent.batch.body);
    }

    /// Deadlines: of attempts, of an old leader's grace, and of records.
    pub(super) async fn expire(&mut self) {
        let now = self.now();
        let overdue = self.window.iter().any(
            |sent| matches!(&sent.state, State::Waiting { since, .. } if now >= self.attempt_ends(*since)),
        );
        if overdue {
            self.abandon("the request timed out", true);
        } else if self.abandon_at.is_some_and(|at| now >= at) {
            self.abandon("the previous leader did not respond", false);
        }
        if self.leader_check_at().is_some_and(|at| now >= at) {
            self.leader_checked = now;
            self.shared.client.metadata.check_leader();
        }
        if self.recovering && !self.any_waiting() {
            self.recover().await;
        }
        self.expire_window().await;
        self.expire_queue();
    }

    /// Ends what has had its time. What is on the way behind it goes on: its answers will tell.
    async fn expire_window(&mut self) {
        let now = self.now();
        let timeout = self.shared.options.delivery_timeout;
        let mut damage = Damage::default();
        while let Some(sent) = self.window.pop_front_if(|sent| now >= sent.ends_at(timeout)) {
            let on_the_way = !sent.is_pending();
            let outcome_unknown = sent.outcome_unknown
                || match &sent.state {
                    State::Pending | State::Answered(Ok(_)) => false,
                    State::Waiting { .. } => true,
                    State::Answered(Err(refused)) => refused.error.is_outcome_unknown(),
                };
            if on_the_way {
                self.given_up = true;
            } else {
                damage.hole.get_or_insert(sent.sequence());
                damage.fence |= outcome_unknown;
            }
            let waited = now.since(sent.since).min(timeout);
            let error = self.timeout_error(&format!("not acknowledged within {waited:?}"));
            let error = if outcome_unknown { error.with_outcome_unknown() } else { error };
            self.settle(sent, Err(error));
        }
        if damage.hole.is_some() {
            // The first was pending, so all were: nothing is on the way.
            damage.fence |= std::mem::take(&mut self.given_up);
            let kept = std::mem::take(&mut self.window);
            self.window = self.repair(kept, damage).await;
        }
    }

    /// Batches that never got into the window end as certainly not stored.
    fn expire_queue(&self) {
        let timeout = self.shared.options.delivery_timeout;
        let Some(since) = self.now().0.checked_sub(timeout) else { return };
        let old = self.queue.batcher.lock().take_older(flotilla_types::Monotonic(since));
        for batch in old {
            let error = self.timeout_error(&format!("not sent within {timeout:?}"));
            self.note(Some(&error));
            self.end_unsent(batch, error);
        }
    }

    /// Stops waiting for answers: the outcome of batches on the way is unknown.
    fn abandon(&mut self, why: &str, hung: bool) {
        self.abandon_at = None;
        self.recovering = true;
        for sent in self.window.iter_mut().filter(|sent| sent.is_waiting()) {
            sent.state = State::Answered(unanswered(why));
        }
        if let Some((stream, _)) = self.stream.take()
            && hung
        {
            stream.abandon(why);
        }
    }

    /// Fails the transaction if it has more batches for a topic that was recreated after it stored the first one.
    /// The new partition would reject their sequence numbers with an error that does not name the cause.
    pub(super) fn fail_if_recreated(&mut self) -> bool {
        let Some(before) = self.stored_in.as_ref().filter(|_| !self.window.is_empty()) else { return false };
        if self.topic_id().is_none_or(|now| now == *before) {
            return false;
        }
        let message = format!("topic {} was deleted and recreated during the transaction", self.topic);
        let error = Error::fatal(Reason::UnknownTopicOrPartition, message);
        for sent in std::mem::take(&mut self.window) {
            self.settle(sent, Err(error.clone()));
        }
        true
    }

    /// A timeout, with the last error. If the partition has been deleted, the reason is the same as for a new record.
    fn timeout_error(&self, why: &str) -> Error {
        let last = self.last_error.as_ref().map(|error| format!("; last: {error}")).unwrap_or_default();
        let quota = if self.is_delayed() {
            "; the node is throttling batches because the principal exceeded its quota"
        } else {
            ""
        };
        let exists = self.routes.borrow().leadership(self.topic.as_str(), self.partition).is_some();
        let reason = if exists { Reason::RequestTimedOut } else { Reason::UnknownTopicOrPartition };
        let error = Error::retriable(reason, format!("partition {}: {why}{quota}{last}", self.name()));
        match self.last_error.as_ref().and_then(|last| last.metadata().get(ADVERTISED_BY)) {
            Some(node) => error.with(ADVERTISED_BY, node),
            None => error,
        }
    }
}
