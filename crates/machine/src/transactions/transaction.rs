//! A transactional id: its holder, and the state of its transaction.

use super::kafka::KafkaHolder;
use super::settlements::SettlementRequest;
use crate::encoding::{Bad, Field, Reader, Variants, fields};
pub use flotilla_types::transaction::TransactionState as State;
use flotilla_types::{GroupId, PartitionId, ProducerEpoch, ProducerId, ShardId, TimestampMs, TopicId};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    pub(super) head: Head,
    pub(super) partitions: BTreeMap<ShardId, (TopicId, PartitionId)>,
    pub(super) groups: BTreeSet<GroupId>,
    /// By digest. Empty unless the transaction is ongoing.
    pub(super) settlements: BTreeMap<u128, SettlementRequest>,
    /// Set if the most recent identity was given to a Kafka producer.
    pub(super) kafka: Option<KafkaHolder>,
}

/// Most calls of earlier holders that are remembered per id.
pub(super) const EARLIER_MAX: usize = 8;

/// The id's own row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Head {
    pub producer: ProducerId,
    /// The present epoch. Rises in the same entry as the decision.
    pub epoch: ProducerEpoch,
    /// The present holder's first epoch: earlier ones belong to other holders.
    pub holder_since: ProducerEpoch,
    /// The call that made the holder; 0 = it had no number.
    pub request: u128,
    /// The calls that made earlier holders, the latest last: any further copy of them was delayed on its way.
    pub earlier: Vec<u128>,
    pub state: State,
    pub timeout_ms: u32,
    /// When the open transaction, or the decided one with markers to write, began.
    pub started_at: Option<TimestampMs>,
    /// When the state changed for the last time.
    pub touched_at: TimestampMs,
    /// What ended the epoch before the present one.
    pub ended_by: Option<Cause>,
}

fields!(Head {
    producer,
    epoch,
    holder_since,
    request,
    earlier,
    state,
    timeout_ms,
    started_at,
    touched_at,
    ended_by
});

/// What ended an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Variants)]
#[repr(u8)]
pub enum Cause {
    /// Its producer ended it.
    Producer = 1,
    /// It took too long.
    TimedOut = 2,
    /// An operator aborted it.
    Operator = 3,
    /// Another holder took the id.
    TakenOver = 4,
    /// Its holder asked for its identity again.
    Reinitialised = 5,
}

/// The marker for partitions and groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decision {
    pub producer: ProducerId,
    /// The epoch of the transaction that ends.
    pub epoch: ProducerEpoch,
    pub commit: bool,
}

impl Cause {
    /// Every cause, for metrics.
    pub const ALL: [Self; 5] =
        [Self::Producer, Self::TimedOut, Self::Operator, Self::TakenOver, Self::Reinitialised];

    /// One word, for logs, events and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Producer => "producer",
            Self::TimedOut => "timed_out",
            Self::Operator => "operator",
            Self::TakenOver => "taken_over",
            Self::Reinitialised => "reinitialised",
        }
    }
}

impl Field for State {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(*self as u8);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        let number = u8::take(reader)?;
        let state = Self::ALL.into_iter().find(|state| *state as u8 == number);
        state.ok_or(Bad("a transaction state unknown to this build"))
    }
}

impl Transaction {
    pub(super) fn new(head: Head) -> Self {
        Self {
            head,
            partitions: BTreeMap::new(),
            groups: BTreeSet::new(),
            settlements: BTreeMap::new(),
            kafka: None,
        }
    }

    /// The producer id, which stays the same until the id is forgotten or its Kafka epochs are exhausted.
    pub fn producer(&self) -> ProducerId {
        self.head.producer
    }

    /// The present epoch: of the open transaction, or the one that the next will have.
    pub fn epoch(&self) -> ProducerEpoch {
        self.head.epoch
    }

    pub fn state(&self) -> State {
        self.head.state
    }

    /// How long its transactions may take, in milliseconds.
    pub fn timeout_ms(&self) -> u32 {
        self.head.timeout_ms
    }

    /// Log time at which the open transaction, or the decided one with markers to write, began.
    pub fn started_at(&self) -> Option<TimestampMs> {
        self.head.started_at
    }

    /// Log time of its last change.
    pub fn touched_at(&self) -> TimestampMs {
        self.head.touched_at
    }

    /// What ended the epoch before the present one.
    pub fn ended_by(&self) -> Option<Cause> {
        self.head.ended_by
    }

    /// Partitions in the transaction; once it is decided, those without its marker.
    pub fn partitions(&self) -> &BTreeMap<ShardId, (TopicId, PartitionId)> {
        &self.partitions
    }

    /// Groups in the transaction; once it is decided, those without its marker.
    pub fn groups(&self) -> &BTreeSet<GroupId> {
        &self.groups
    }

    /// The requests that add queue settlements to the ongoing transaction.
    pub fn settlements(&self) -> impl Iterator<Item = &SettlementRequest> {
        self.settlements.values()
    }

    /// The marker for partitions and groups, if some have yet to get it.
    pub fn decision(&self) -> Option<Decision> {
        let commit = self.head.state.decided().filter(|_| self.head.state.is_ending())?;
        let epoch = ProducerEpoch(self.head.epoch.get().saturating_sub(1));
        Some(Decision { producer: self.head.producer, epoch, commit })
    }

    pub(super) fn is_alone(&self) -> bool {
        self.partitions.is_empty() && self.groups.is_empty()
    }
}

impl Head {
    /// Whether this epoch is the one before the present one.
    pub fn just_left(&self, epoch: ProducerEpoch) -> bool {
        epoch.get().checked_add(1) == Some(self.epoch.get())
    }

    /// Makes another producer the holder, from this epoch on.
    pub fn take_over(&mut self, request: u128) {
        self.holder_since = self.epoch;
        let before = std::mem::replace(&mut self.request, request);
        if before != 0 {
            self.earlier.push(before);
            let beyond = self.earlier.len().saturating_sub(EARLIER_MAX);
            self.earlier.drain(..beyond);
        }
    }

    /// Begins a new epoch.
    pub fn bump(&mut self, ended_by: Option<Cause>) {
        self.epoch = ProducerEpoch(self.epoch.get().saturating_add(1));
        self.ended_by = ended_by;
    }
}
