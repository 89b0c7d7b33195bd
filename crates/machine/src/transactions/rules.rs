//! What each command does to a transactional id.

use super::command::{Command, Init, Participant};
use super::kafka::next_kafka_epoch;
use super::outcome::Answer;
use super::refusal::Refusal;
use super::transaction::{Cause, Head, State, Transaction};
use super::{Step, Transactions, group_key, partition_key};
use crate::row::{self, RowKind};
use flotilla_types::limits::{
    TRANSACTION_GROUPS_MAX, TRANSACTION_PARTITIONS_MAX, TRANSACTION_TIMEOUT_CEILING_MS,
    TRANSACTION_TIMEOUT_MIN_MS,
};
use flotilla_types::{GroupId, Mutant, ProducerEpoch, ProducerId, ShardId, TransactionalId, planted};
use std::collections::BTreeSet;

/// Most transactional ids of one coordinator.
pub const IDS_MAX: usize = 50_000;
/// Most ids that one command forgets.
const FORGOTTEN_AT_ONCE: u32 = 1_000;

/// A transactional id and the producer identity that was sent for it.
pub(super) type Sender<'a> = (&'a TransactionalId, ProducerId, ProducerEpoch);

impl Transactions {
    pub(crate) fn apply(&mut self, step: &mut Step<'_>, command: &Command) -> Result<Answer, Refusal> {
        match command {
            Command::Init(init) => self.init(step, init),
            Command::InitKafka(init) => self.init_kafka(step, init),
            Command::Join { id, producer, epoch, partitions, groups, now: _ } => {
                self.join(step, (id, *producer, *epoch), partitions, groups)
            }
            Command::RegisterSettlements(registration) => self.register_settlements(step, registration),
            Command::ConfirmSettlements { id, producer, epoch, digest, now: _ } => {
                self.confirm_settlements(step, (id, *producer, *epoch), *digest)
            }
            Command::End { id, producer, epoch, commit, now: _ } => {
                self.end(step, (id, *producer, *epoch), *commit)
            }
            Command::TimeOut { id, epoch, now: _ } => Ok(self.time_out(step, id, *epoch)),
            Command::Abort { id, now: _ } => self.abort(step, id),
            Command::AbortEpoch { id, producer, epoch, now: _ } => {
                let found = self.all.get(id).map(|of| (of.head.state, of.head.producer, of.head.epoch));
                if found.is_some_and(|found| found != (State::Ongoing, *producer, *epoch)) {
                    return Err(Refusal::NotOpen { id: id.clone(), epoch: *epoch });
                }
                self.abort(step, id)
            }
            Command::Settled { id, epoch, partitions, groups, now: _ } => {
                Ok(self.settled(step, id, *epoch, partitions, groups))
            }
            Command::CompleteAndApply { id, producer, epoch, next } => {
                if let Some(of) = self.all.get(id).filter(|of| of.head.producer == *producer) {
                    let (partitions, groups) = (of.partitions.keys().copied().collect(), of.groups.clone());
                    self.settled(step, id, *epoch, &partitions, &groups);
                }
                self.apply(step, next)
            }
            Command::Forget { retention_ms, now: _ } => Ok(self.forget(step, *retention_ms)),
        }
    }

    fn init(&mut self, step: &mut Step<'_>, init: &Init) -> Result<Answer, Refusal> {
        check_timeout(init)?;
        let Some(of) = self.all.get(&init.id) else { return self.make(step, init) };
        let before = of.head.clone();
        let same = Answer::Producer { producer: before.producer, epoch: before.epoch };
        let cause = match init.claim {
            // A repeat of the call that made the holder: it gets the same answer, as long as the identity was
            // not used.
            None if init.request != 0 && init.request == before.request => {
                let unused = before.epoch == before.holder_since && before.state.is_idle();
                return if unused {
                    Ok(same)
                } else {
                    Err(fenced(&init.id, &before, before.producer, before.holder_since))
                };
            }
            // A delayed copy of a call by an earlier holder: it must not take the id over.
            None if init.request != 0 && before.earlier.contains(&init.request) => {
                return Err(fenced(&init.id, &before, before.producer, before.holder_since));
            }
            None => Cause::TakenOver,
            Some((producer, epoch)) => {
                if producer != before.producer || epoch < before.holder_since || of.kafka.is_some() {
                    return Err(fenced(&init.id, &before, producer, epoch));
                }
                if before.just_left(epoch) {
                    // The last answer to the holder was lost, or the coordinator ended its transaction: it
                    // continues in this epoch.
                    return match before.state {
                        State::Ongoing => Err(fenced(&init.id, &before, producer, epoch)),
                        state if state.is_ending() => Err(concurrent(&init.id, state)),
                        _ => Ok(same),
                    };
                }
                if epoch != before.epoch {
                    return Err(fenced(&init.id, &before, producer, epoch));
                }
                Cause::Reinitialised
            }
        };
        self.require_idle(step, &init.id, cause)?;
        let Some(of) = self.all.get_mut(&init.id) else { return self.make(step, init) };
        let head = &mut of.head;
        head.bump(Some(cause));
        if of.kafka.take().is_some() {
            // Within the Kafka producer's epoch, partitions would add its batches to the new holder's transactions.
            head.epoch = next_kafka_epoch(before.epoch);
            row::delete(step.changes, RowKind::KafkaHolder, init.id.as_str().as_bytes());
        }
        if cause == Cause::TakenOver {
            head.take_over(init.request);
        }
        head.state = State::Empty;
        head.timeout_ms = init.timeout_ms;
        head.touched_at = step.now;
        let answer = Answer::Producer { producer: head.producer, epoch: head.epoch };
        self.put(step, &init.id, &before);
        Ok(answer)
    }

    /// Aborts the open transaction, and fails until all markers are written.
    pub(super) fn require_idle(
        &mut self,
        step: &mut Step<'_>,
        id: &TransactionalId,
        cause: Cause,
    ) -> Result<(), Refusal> {
        match self.all.get(id).map(Transaction::state) {
            Some(State::Ongoing) => Err(concurrent(id, self.decide(step, id, false, cause))),
            Some(state) if state.is_ending() => Err(concurrent(id, state)),
            _ => Ok(()),
        }
    }

    pub(super) fn make(&mut self, step: &mut Step<'_>, init: &Init) -> Result<Answer, Refusal> {
        let limit = crate::level::shared_limit(IDS_MAX, self.level);
        if self.all.len() >= limit {
            return Err(Refusal::LimitReached { what: "transactional ids", limit });
        }
        let producer = init.fresh.ok_or_else(|| Refusal::NoProducerId { id: init.id.clone() })?;
        let head = Head {
            producer,
            epoch: ProducerEpoch(0),
            holder_since: ProducerEpoch(0),
            request: init.request,
            earlier: Vec::new(),
            state: State::Empty,
            timeout_ms: init.timeout_ms,
            started_at: None,
            touched_at: step.now,
            ended_by: None,
        };
        self.all.insert(init.id.clone(), Transaction::new(head.clone()));
        self.put(step, &init.id, &head);
        Ok(Answer::Producer { producer, epoch: head.epoch })
    }

    /// The transaction, if the sender may act in its present epoch.
    pub(super) fn check(&self, (id, producer, epoch): Sender<'_>) -> Result<&Transaction, Refusal> {
        let of = self.all.get(id).ok_or_else(|| Refusal::Forgotten { id: id.clone() })?;
        let head = &of.head;
        if producer != head.producer || epoch < head.holder_since {
            return Err(fenced(id, head, producer, epoch));
        }
        if epoch == head.epoch {
            return Ok(of);
        }
        Err(match head.ended_by.filter(|_| head.just_left(epoch)) {
            Some(Cause::TimedOut) => Refusal::TimedOut { id: id.clone(), epoch, timeout_ms: head.timeout_ms },
            Some(Cause::Operator) => Refusal::AbortedByOperator { id: id.clone(), epoch },
            _ => Refusal::WrongEpoch { id: id.clone(), given: epoch, current: head.epoch },
        })
    }

    pub(super) fn join(
        &mut self,
        step: &mut Step<'_>,
        sender: Sender<'_>,
        partitions: &[Participant],
        groups: &BTreeSet<GroupId>,
    ) -> Result<Answer, Refusal> {
        let of = self.check(sender)?;
        let id = sender.0;
        if of.head.state.is_ending() {
            return Err(concurrent(id, of.head.state));
        }
        if partitions.is_empty() && groups.is_empty() {
            return Err(Refusal::Invalid {
                field: "partitions and groups",
                value: 0,
                expected: "at least 1",
            });
        }
        let new: BTreeSet<ShardId> =
            partitions.iter().map(|p| p.shard).filter(|shard| !of.partitions.contains_key(shard)).collect();
        let new_groups = groups.difference(&of.groups).count();
        let over = |what, there: usize, new: usize, limit| {
            if there.saturating_add(new) > limit {
                Err(Refusal::LimitReached { what, limit })
            } else {
                Ok(())
            }
        };
        over("partitions of the transaction", of.partitions.len(), new.len(), TRANSACTION_PARTITIONS_MAX)?;
        over("groups of the transaction", of.groups.len(), new_groups, TRANSACTION_GROUPS_MAX)?;
        let Some(of) = self.all.get_mut(id) else { return Ok(Answer::Joined) };
        for Participant { shard, topic, partition } in partitions {
            if new.contains(shard) && !of.partitions.contains_key(shard) {
                let place = (*topic, *partition);
                row::put(step.changes, RowKind::TransactionPartition, &partition_key(id, *shard), &place);
                of.partitions.insert(*shard, place);
            }
        }
        for group in groups {
            if of.groups.insert(group.clone()) {
                row::put(step.changes, RowKind::TransactionGroup, &group_key(id, group), &());
            }
        }
        if of.head.state != State::Ongoing {
            let before = of.head.clone();
            of.head.state = State::Ongoing;
            of.head.started_at = Some(step.now);
            of.head.touched_at = step.now;
            self.put(step, id, &before);
        }
        Ok(Answer::Joined)
    }

    fn end(&mut self, step: &mut Step<'_>, sender: Sender<'_>, commit: bool) -> Result<Answer, Refusal> {
        let id = sender.0;
        if planted(Mutant::LateEndTxnApplied)
            && let Some(head) = self.all.get(id).map(|of| of.head.clone())
            && (head.state, head.producer) == (State::Ongoing, sender.1)
            && sender.2 < head.epoch
        {
            return self.end(step, (id, head.producer, head.epoch), commit);
        }
        if let Some(answer) = self.ended(sender, commit)? {
            return Ok(answer);
        }
        let of = self.check(sender)?;
        let head = &of.head;
        if head.state.is_ending() {
            return Err(concurrent(id, head.state));
        }
        if commit && let Some(request) = of.settlements().find(|request| !request.is_confirmed) {
            return Err(Refusal::UnconfirmedSettlements { id: id.clone(), group: request.group.clone() });
        }
        let producer = head.producer;
        let state = self.decide(step, id, commit, Cause::Producer);
        let epoch = self.all.get(id).map_or(ProducerEpoch(0), |of| of.head.epoch);
        Ok(Answer::Ended { producer, epoch, complete: state.is_idle() })
    }

    /// The answer to a repeat, if this transaction was ended this way and nothing was done since.
    fn ended(&self, (id, producer, epoch): Sender<'_>, commit: bool) -> Result<Option<Answer>, Refusal> {
        let Some(head) = self.all.get(id).map(|of| &of.head) else { return Ok(None) };
        if producer != head.producer || epoch < head.holder_since || !head.just_left(epoch) {
            return Ok(None);
        }
        match head.state.decided() {
            Some(decided) if decided == commit => {
                let complete = head.state.is_idle();
                Ok(Some(Answer::Ended { producer, epoch: head.epoch, complete }))
            }
            Some(_) if matches!(head.ended_by, Some(Cause::Producer | Cause::Reinitialised)) => {
                let what = if commit { "its commit" } else { "its abort" };
                Err(Refusal::WrongState { id: id.clone(), state: head.state, what })
            }
            _ => Ok(None),
        }
    }

    /// Ends the epoch, with its transaction if there is one. Transactions are decided only here.
    fn decide(&mut self, step: &mut Step<'_>, id: &TransactionalId, commit: bool, cause: Cause) -> State {
        let Some(of) = self.all.get_mut(id) else { return State::Empty };
        let before = of.head.clone();
        let state = State::decision(commit, of.is_alone());
        of.clear_settlements(id, step.changes);
        of.head.bump(Some(cause));
        of.head.state = state;
        of.head.touched_at = step.now;
        if cause == Cause::TakenOver {
            // The new holder's request is noted when its call is repeated, once all markers are written.
            of.head.take_over(0);
        }
        self.put(step, id, &before);
        state
    }

    fn time_out(&mut self, step: &mut Step<'_>, id: &TransactionalId, epoch: ProducerEpoch) -> Answer {
        match self.all.get(id).map(|of| (of.head.state, of.head.epoch)) {
            Some((State::Ongoing, present)) if present == epoch => {
                self.decide(step, id, false, Cause::TimedOut);
                Answer::TimedOut
            }
            _ => Answer::NotDue,
        }
    }

    fn abort(&mut self, step: &mut Step<'_>, id: &TransactionalId) -> Result<Answer, Refusal> {
        let state = self.all.get(id).map(|of| of.head.state);
        match state.ok_or_else(|| Refusal::Unknown { id: id.clone() })? {
            State::Ongoing => _ = self.decide(step, id, false, Cause::Operator),
            State::PrepareAbort => {}
            state => return Err(Refusal::WrongState { id: id.clone(), state, what: "an abort" }),
        }
        let of = self.all.get(id).map(|of| (of.head.producer, of.head.epoch));
        let (producer, epoch) = of.ok_or_else(|| Refusal::Unknown { id: id.clone() })?;
        Ok(Answer::Aborting { producer, epoch })
    }

    fn settled(
        &mut self,
        step: &mut Step<'_>,
        id: &TransactionalId,
        epoch: ProducerEpoch,
        partitions: &BTreeSet<ShardId>,
        groups: &BTreeSet<GroupId>,
    ) -> Answer {
        let of = self.all.get_mut(id).filter(|of| of.head.state.is_ending() && of.head.just_left(epoch));
        // A repeat: all markers of that transaction are written.
        let Some(of) = of else { return Answer::Settled { complete: true } };
        for shard in partitions {
            if of.partitions.remove(shard).is_some() {
                row::delete(step.changes, RowKind::TransactionPartition, &partition_key(id, *shard));
            }
        }
        for group in groups {
            if of.groups.remove(group) {
                row::delete(step.changes, RowKind::TransactionGroup, &group_key(id, group));
            }
        }
        let complete = of.is_alone();
        if complete {
            let before = of.head.clone();
            of.head.state = State::decision(before.state == State::PrepareCommit, true);
            of.head.started_at = None;
            of.head.touched_at = step.now;
            self.put(step, id, &before);
        }
        Answer::Settled { complete }
    }

    fn forget(&mut self, step: &mut Step<'_>, retention_ms: u64) -> Answer {
        let oldest = step.now.saturating_sub_unsigned(retention_ms);
        let mut ids = 0;
        while let Some((_, id)) = self.idle.first().filter(|(touched_at, _)| *touched_at < oldest).cloned() {
            if ids >= FORGOTTEN_AT_ONCE {
                return Answer::Forgotten { ids, more: true };
            }
            self.idle.pop_first();
            if self.all.remove(&id).is_some_and(|of| of.kafka.is_some()) {
                row::delete(step.changes, RowKind::KafkaHolder, id.as_str().as_bytes());
            }
            row::delete(step.changes, RowKind::Transaction, id.as_str().as_bytes());
            ids += 1;
        }
        Answer::Forgotten { ids, more: false }
    }
}

pub(super) fn check_timeout(init: &Init) -> Result<(), Refusal> {
    if !(TRANSACTION_TIMEOUT_MIN_MS..=TRANSACTION_TIMEOUT_CEILING_MS).contains(&init.timeout_ms) {
        return Err(Refusal::Invalid {
            field: "transaction_timeout",
            value: u64::from(init.timeout_ms),
            expected: "100 ms to 24 hours",
        });
    }
    Ok(())
}

pub(super) fn fenced(id: &TransactionalId, head: &Head, given: ProducerId, epoch: ProducerEpoch) -> Refusal {
    Refusal::Fenced { id: id.clone(), given, epoch, producer: head.producer, since: head.holder_since }
}

fn concurrent(id: &TransactionalId, state: State) -> Refusal {
    Refusal::Concurrent { id: id.clone(), state }
}
