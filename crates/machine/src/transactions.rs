//! Transactions: the holder of a transactional id, the partitions and groups of its transaction, and its end.
//!
//! A transaction is identified by its producer and the producer's epoch. It begins with the first partition
//! or group that joins it. The decision is one entry of this shard's log, and the same entry bumps the epoch:
//! from then on requests of that transaction are fenced, here and, with the marker, on every partition and in
//! every group. Markers follow the decision; the coordinator's leader writes the missing ones
//! ([`Transactions::ending`]).
//!
//! Nothing here measures time for a transaction: the leader does, and proposes [`Command::TimeOut`].
//!
//! In Kafka before KIP-890, a delayed batch could open a transaction that never ended. Here an identifier is never reused, so
//! any message between leaders can be lost, delayed or duplicated:
//!
//! 1. A marker advances the producer to the next epoch even where it has no state. It needs no coordinator term, because each
//!    transaction has exactly one committed decision.
//! 2. An empty transaction also increments the epoch. A first batch in flight could otherwise open an abandoned transaction.
//! 3. A request to end epoch e returns the same response until e + 1 is used. Until then, `InitProducer` in epoch e
//!    returns e + 1 without another increment. A retried `InitProducer` with a `request_id` never fences its own earlier
//!    attempt. A delayed one fences the current producer if it has no `request_id`, or if more than eight other producers
//!    have held the id since.
//! 4. A takeover aborts in epoch e + 1 and starts the new producer in e + 2, so the old producer cannot obtain the new epoch
//!    by retrying its last request. `PRODUCER_FENCED` means that the epoch predates the current producer.
//! 5. A timeout has no effect if the epoch has already advanced. Log time expires idle producers and ids.

mod command;
mod kafka;
mod outcome;
mod refusal;
mod rules;
mod settlements;
mod transaction;

pub use command::{Command, Init, Participant};
pub use outcome::{Answer, Change, Outcome};
pub use refusal::Refusal;
pub use rules::IDS_MAX;
pub use settlements::{Registration, SETTLEMENT_REQUESTS_MAX, SettlementRequest};
pub use transaction::{Cause, Decision, State, Transaction};

use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{
    FeatureLevel, GroupId, PartitionId, ProducerEpoch, ProducerId, ShardId, TimestampMs, TopicId,
    TransactionalId, WriteSet,
};
use std::collections::{BTreeMap, BTreeSet};
use transaction::Head;

/// All transactional ids of a coordinator.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Transactions {
    all: BTreeMap<TransactionalId, Transaction>,
    /// Ids with an open transaction. Derived from their states, like the next two.
    ongoing: BTreeSet<TransactionalId>,
    /// Ids with markers to write.
    ending: BTreeSet<TransactionalId>,
    /// The other ids, the longest idle first.
    idle: BTreeSet<(TimestampMs, TransactionalId)>,
    /// The feature level that the coordinator has adopted.
    pub(crate) level: FeatureLevel,
}

/// The context in which a command is applied.
pub(crate) struct Step<'a> {
    /// Log time: the command's or a later one.
    pub now: TimestampMs,
    /// The rows to write.
    pub changes: &'a mut WriteSet,
    /// The change that others need to know.
    pub change: Option<Change>,
}

impl Transactions {
    pub fn iter(&self) -> impl Iterator<Item = (&TransactionalId, &Transaction)> {
        self.all.iter()
    }

    pub fn get(&self, id: &TransactionalId) -> Option<&Transaction> {
        self.all.get(id)
    }

    pub fn len(&self) -> usize {
        self.all.len()
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Ids with an open transaction, which may time out.
    pub fn ongoing(&self) -> impl Iterator<Item = (&TransactionalId, &Transaction)> {
        self.ongoing.iter().filter_map(|id| self.all.get_key_value(id))
    }

    /// Decided transactions with markers still to write.
    pub fn ending(&self) -> impl Iterator<Item = (&TransactionalId, &Transaction)> {
        self.ending.iter().filter_map(|id| self.all.get_key_value(id))
    }

    /// Ids without an open or ending transaction, the longest idle first, with the log time since which they are idle.
    pub fn idle(&self) -> impl Iterator<Item = (TimestampMs, &Transaction)> {
        self.idle.iter().filter_map(|(since, id)| Some((*since, self.all.get(id)?)))
    }

    /// Log time since which the longest idle id is idle.
    pub fn next_idle(&self) -> Option<TimestampMs> {
        self.idle.first().map(|(touched_at, _)| *touched_at)
    }

    /// Whether this partition is in this transaction and it is open: then joining it changes nothing.
    pub fn joined(
        &self,
        id: &TransactionalId,
        producer: ProducerId,
        epoch: ProducerEpoch,
        shard: ShardId,
    ) -> bool {
        self.all.get(id).is_some_and(|of| {
            let head = &of.head;
            (head.producer, head.epoch, head.state) == (producer, epoch, State::Ongoing)
                && of.partitions.contains_key(&shard)
        })
    }

    /// Writes an id's own row after a change, and updates the derived sets.
    fn put(&mut self, step: &mut Step<'_>, id: &TransactionalId, before: &Head) {
        let Some(of) = self.all.get(id) else { return };
        let head = of.head.clone();
        row::put(step.changes, RowKind::Transaction, id.as_str().as_bytes(), &head);
        if before.state != head.state || before.epoch != head.epoch {
            step.change = Some(Change {
                id: id.clone(),
                producer: head.producer,
                epoch: head.epoch,
                from: before.state,
                state: head.state,
                cause: head.ended_by,
            });
        }
        self.leave(id, before);
        self.enter(id, &head);
    }

    fn enter(&mut self, id: &TransactionalId, head: &Head) {
        if head.state.is_idle() {
            self.idle.insert((head.touched_at, id.clone()));
        } else if head.state.is_ending() {
            self.ending.insert(id.clone());
        } else {
            self.ongoing.insert(id.clone());
        }
    }

    fn leave(&mut self, id: &TransactionalId, head: &Head) {
        self.idle.remove(&(head.touched_at, id.clone()));
        self.ending.remove(id);
        self.ongoing.remove(id);
    }

    pub(crate) fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        out.extend(
            self.all.iter().map(|(id, of)| row::row(RowKind::Transaction, id.as_str().as_bytes(), &of.head)),
        );
        for (id, of) in &self.all {
            out.extend(of.partitions.iter().map(|(shard, place)| {
                row::row(RowKind::TransactionPartition, &partition_key(id, *shard), place)
            }));
        }
        for (id, of) in &self.all {
            out.extend(
                of.groups.iter().map(|group| row::row(RowKind::TransactionGroup, &group_key(id, group), &())),
            );
        }
        self.settlement_rows(out);
        self.kafka_rows(out);
    }

    pub(crate) fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        let unknown = |id| Broken::new(format!("state row refers to unknown transactional id {id}"));
        match row.kind {
            RowKind::Transaction => {
                let (id, head) = (transactional_id(&row, row.id)?, row.value::<Head>()?);
                self.enter(&id, &head);
                self.all.insert(id, Transaction::new(head));
            }
            RowKind::TransactionPartition => {
                let (rest, shard) = row.id.split_last_chunk::<4>().ok_or_else(|| row.bad_key())?;
                let id = rest.strip_suffix(&[0]).ok_or_else(|| row.bad_key())?;
                let id = transactional_id(&row, id)?;
                let of = self.all.get_mut(&id).ok_or_else(|| unknown(id))?;
                let place: (TopicId, PartitionId) = row.value()?;
                of.partitions.insert(ShardId(u32::from_be_bytes(*shard)), place);
            }
            RowKind::TransactionGroup => {
                let at = row.id.iter().position(|byte| *byte == 0).ok_or_else(|| row.bad_key())?;
                let (id, group) = row.id.split_at_checked(at).ok_or_else(|| row.bad_key())?;
                let id = transactional_id(&row, id)?;
                let group = group.get(1..).and_then(|group| std::str::from_utf8(group).ok());
                let group = group.and_then(|group| GroupId::new(group).ok()).ok_or_else(|| row.bad_key())?;
                row.value::<()>()?;
                self.all.get_mut(&id).ok_or_else(|| unknown(id))?.groups.insert(group);
            }
            RowKind::KafkaHolder => {
                let id = transactional_id(&row, row.id)?;
                self.all.get_mut(&id).ok_or_else(|| unknown(id))?.kafka = Some(row.value()?);
            }
            RowKind::SettlementRequest => self.load_settlement_request(row)?,
            _ => return Err(row.misplaced()),
        }
        Ok(())
    }

    /// Exactly open transactions, and decided ones with markers to write, have partitions or groups.
    pub(crate) fn check_loaded(&self) -> Result<(), Broken> {
        match self.all.iter().find(|(_, of)| of.head.state.is_idle() != of.is_alone()) {
            Some((id, of)) => {
                let state = of.head.state.name();
                Err(Broken::new(format!("transactional id {id} is {state} and has members, or has none")))
            }
            None => Ok(()),
        }
    }
}

/// Names have no zero byte, so that keys sort as ids and their members do.
fn partition_key(id: &TransactionalId, shard: ShardId) -> Vec<u8> {
    [id.as_str().as_bytes(), &[0], &shard.get().to_be_bytes()].concat()
}

fn group_key(id: &TransactionalId, group: &GroupId) -> Vec<u8> {
    [id.as_str().as_bytes(), &[0], group.as_str().as_bytes()].concat()
}

fn transactional_id(row: &Row<'_>, bytes: &[u8]) -> Result<TransactionalId, Broken> {
    let id = std::str::from_utf8(bytes).ok().and_then(|id| TransactionalId::new(id).ok());
    id.ok_or_else(|| row.bad_key())
}
