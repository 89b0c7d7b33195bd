//! The types of settlements in a transaction. `group/pending` has their rules.

use super::command::{End, Settlement};
use super::outcome::{Refusal, Settled};
use crate::encoding::fields;
use flotilla_types::{GroupId, LogIndex, Offset, ProducerEpoch, ProducerId, TimestampMs, TransactionalId};

/// The reason of an attempt that failed because its transaction was aborted.
pub const TRANSACTION_ABORTED: &str = "transaction aborted";

/// Settlements of a transaction that the partition has joined at its coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stage {
    pub id: TransactionalId,
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
    pub group: GroupId,
    /// [`super::Queue::created`] at the time of the deliveries.
    pub created: LogIndex,
    pub settlements: Vec<Staged>,
    /// The leader's clock.
    pub now: TimestampMs,
}

fields!(Stage { id, producer, epoch, group, created, settlements, now });

/// One settlement of a [`Stage`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Staged {
    pub offset: Offset,
    /// [`super::Record::since`] at the time of the delivery.
    pub since: LogIndex,
    pub on_commit: End,
    /// The backoff after an abort.
    pub abort_delay_ms: u64,
    pub delivered_at: TimestampMs,
}

fields!(Staged { offset, since, on_commit, abort_delay_ms, delivered_at });

/// An accepted settlement that waits for the marker of the producer's open transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pending {
    pub producer: ProducerId,
    pub on_commit: End,
    pub abort_delay_ms: u64,
    pub delivered_at: TimestampMs,
}

fields!(Pending { producer, on_commit, abort_delay_ms, delivered_at });

/// The settlements that a marker applied to one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolved {
    pub group: GroupId,
    /// See [`super::Queue::created`].
    pub created: LogIndex,
    pub commit: bool,
    pub settlements: Vec<Settlement>,
    /// One per settlement.
    pub results: Vec<Result<Settled, Refusal>>,
}
