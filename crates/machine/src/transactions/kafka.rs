//! Kafka producers, which use one epoch for many transactions.
//!
//! A Kafka producer identifies itself by the first stored epoch that it held ([`ProducerEpoch::from_kafka`]). The leader
//! translates that to the epoch of the current transaction, and proposes the same commands as for a gRPC producer.
//!
//! Most Kafka clients support only transaction version 1, so the listener offers only that. The stored epoch is the Kafka
//! epoch times 2^32, plus a count of its transactions: 4294967298 is the third transaction of Kafka epoch 1.
//!
//! | Event | Stored epoch | The Kafka producer |
//! | --- | --- | --- |
//! | Its own commit or abort | Plus 1 | Continues |
//! | A timeout or an operator's abort | Plus 1 | Can only abort, and request a new epoch |
//! | `InitProducerId` with its id and epoch (KIP-360) | The next multiple of 2^32 | Continues in the new epoch |
//! | A takeover through either API | The next multiple of 2^32 | Is fenced |
//! | `InitProducerId` from Kafka epoch 32,766 on | 0 | Gets a new producer id |
//!
//! Markers, forced recovery and the scan for hanging transactions rely on every decision adding 1. After an abort that the
//! producer did not request, its own abort does not unblock it, because that request may be a delayed one. A gRPC producer
//! that takes over also skips to the next multiple, or a partition would add the fenced producer's batches to the new
//! transaction.

use super::command::Init;
use super::outcome::Answer;
use super::refusal::Refusal;
use super::rules::{Sender, check_timeout, fenced};
use super::transaction::{Cause, State, Transaction};
use super::{Step, Transactions};
use crate::encoding::fields;
use crate::row::{self, RowKind};
use bytes::Bytes;
use flotilla_types::{ProducerEpoch, ProducerId, TransactionalId};

/// The highest epoch that Kafka gives to a producer.
const KAFKA_EPOCH_MAX: i16 = i16::MAX - 1;
/// The bits of a stored epoch that count the transactions of a Kafka epoch.
const COUNT_BITS: u64 = (1 << 32) - 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct KafkaHolder {
    /// The identity that the producer exchanged for its current one (KIP-360). Identifies retries of that request.
    claim: Option<(ProducerId, ProducerEpoch)>,
}

fields!(KafkaHolder { claim });

impl Transaction {
    /// Whether the next Kafka producer needs a new producer id.
    pub fn has_exhausted_kafka_epochs(&self) -> bool {
        self.head.epoch.to_kafka() >= KAFKA_EPOCH_MAX
    }

    fn is_held_by_kafka(&self, producer: ProducerId, epoch: ProducerEpoch) -> bool {
        self.kafka.is_some() && (producer, epoch) == (self.head.producer, self.head.holder_since)
    }

    /// Fails after an abort that the producer did not request. Its next requests would otherwise open a new transaction,
    /// and it would commit only the second half of its records.
    fn check_not_interrupted(&self, id: &TransactionalId) -> Result<(), Refusal> {
        let head = &self.head;
        if head.state.decided() != Some(false) {
            return Ok(());
        }
        let (id, epoch) = (id.clone(), ProducerEpoch(head.epoch.get().saturating_sub(1)));
        match head.ended_by {
            Some(Cause::Producer) => Ok(()),
            Some(Cause::TimedOut) => Err(Refusal::TimedOut { id, epoch, timeout_ms: head.timeout_ms }),
            Some(Cause::Operator) => Err(Refusal::AbortedByOperator { id, epoch }),
            Some(Cause::TakenOver | Cause::Reinitialised) | None => Err(Refusal::NeedsNewEpoch { id }),
        }
    }
}

impl Transactions {
    /// The open or next transaction of a Kafka producer, if the producer may add to it.
    pub fn kafka_transaction(&self, sender: Sender<'_>) -> Result<&Transaction, Refusal> {
        let of = self.held_by_kafka(sender)?;
        of.check_not_interrupted(sender.0)?;
        if of.head.epoch.get() & COUNT_BITS == COUNT_BITS {
            return Err(Refusal::NeedsNewEpoch { id: sender.0.clone() });
        }
        Ok(of)
    }

    /// The epoch of the transaction that a Kafka producer's commit or abort ends. `None` if the request succeeds without
    /// a change.
    pub fn kafka_epoch_to_end(
        &self,
        sender: Sender<'_>,
        commit: bool,
    ) -> Result<Option<ProducerEpoch>, Refusal> {
        let of = self.held_by_kafka(sender)?;
        let state = of.state();
        if state == State::Ongoing {
            return Ok(Some(of.epoch()));
        }
        if state.decided().unwrap_or(false) == commit {
            return Ok(None);
        }
        of.check_not_interrupted(sender.0)?;
        let what = if commit { "a commit" } else { "an abort" };
        Err(Refusal::WrongState { id: sender.0.clone(), state, what })
    }

    fn held_by_kafka(&self, (id, producer, epoch): Sender<'_>) -> Result<&Transaction, Refusal> {
        let of = self.all.get(id).filter(|of| of.head.producer == producer);
        let of = of.ok_or_else(|| Refusal::Forgotten { id: id.clone() })?;
        if of.is_held_by_kafka(producer, epoch) { Ok(of) } else { Err(fenced(id, &of.head, producer, epoch)) }
    }

    pub(super) fn init_kafka(&mut self, step: &mut Step<'_>, init: &Init) -> Result<Answer, Refusal> {
        check_timeout(init)?;
        let holder = KafkaHolder { claim: init.claim };
        let cause = match self.all.get(&init.id).zip(init.claim) {
            None => Cause::TakenOver,
            Some((of, (producer, epoch))) if of.is_held_by_kafka(producer, epoch) => Cause::Reinitialised,
            Some((of, _)) if of.kafka == Some(holder) && of.state() == State::Empty => {
                return Ok(Answer::Producer { producer: of.producer(), epoch: of.epoch() });
            }
            Some((of, (producer, epoch))) => return Err(fenced(&init.id, &of.head, producer, epoch)),
        };
        self.require_idle(step, &init.id, cause)?;
        let answer = self.start_kafka_epoch(step, init, cause)?;
        if let Some(of) = self.all.get_mut(&init.id) {
            of.kafka = Some(holder);
            row::put(step.changes, RowKind::KafkaHolder, init.id.as_str().as_bytes(), &holder);
        }
        Ok(answer)
    }

    fn start_kafka_epoch(
        &mut self,
        step: &mut Step<'_>,
        init: &Init,
        cause: Cause,
    ) -> Result<Answer, Refusal> {
        let Some(of) = self.all.get_mut(&init.id) else { return self.make(step, init) };
        let before = of.head.clone();
        let (producer, epoch) = if of.has_exhausted_kafka_epochs() {
            (init.fresh.ok_or_else(|| Refusal::NoProducerId { id: init.id.clone() })?, ProducerEpoch(0))
        } else {
            (before.producer, next_kafka_epoch(before.epoch))
        };
        let head = &mut of.head;
        (head.producer, head.epoch, head.ended_by) = (producer, epoch, Some(cause));
        (head.state, head.timeout_ms, head.touched_at) = (State::Empty, init.timeout_ms, step.now);
        head.take_over(init.request);
        self.put(step, &init.id, &before);
        Ok(Answer::Producer { producer, epoch })
    }

    pub(super) fn kafka_rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        for (id, of) in &self.all {
            out.extend(
                of.kafka.map(|holder| row::row(RowKind::KafkaHolder, id.as_str().as_bytes(), &holder)),
            );
        }
    }
}

/// The first stored epoch of the next Kafka epoch.
pub(super) fn next_kafka_epoch(epoch: ProducerEpoch) -> ProducerEpoch {
    ProducerEpoch((epoch.get() | COUNT_BITS).saturating_add(1))
}
