//! Commands for transactions. A command that is proposed again, because its answer was lost or because two
//! nodes proposed it, does no harm; a late one changes no later transaction.

use super::settlements::Registration;
use crate::encoding::{Bad, Field, Reader, fields};
use flotilla_types::{
    GroupId, PartitionId, ProducerEpoch, ProducerId, ShardId, TimestampMs, TopicId, TransactionalId,
};
use std::collections::BTreeSet;

/// A command for a transactional id. `producer` and `epoch` are as sent by the producer and identify the
/// transaction; `now` is the leader's clock when it proposed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// A producer asks for the identity of this id.
    Init(Box<Init>),
    /// Like `Init`, for a Kafka producer.
    InitKafka(Box<Init>),
    /// Partitions and groups join the transaction of this epoch, which begins with the first of them.
    Join {
        id: TransactionalId,
        producer: ProducerId,
        epoch: ProducerEpoch,
        /// Partitions to which its records go.
        partitions: Vec<Participant>,
        /// Groups whose offsets it commits.
        groups: BTreeSet<GroupId>,
        now: TimestampMs,
    },
    /// Joins the partitions of a request's queue settlements, and blocks the commit until the request is confirmed.
    RegisterSettlements(Box<Registration>),
    /// The partitions have accepted all settlements of a registered request.
    ConfirmSettlements {
        id: TransactionalId,
        producer: ProducerId,
        epoch: ProducerEpoch,
        digest: u128,
        now: TimestampMs,
    },
    /// Its producer ends the transaction of this epoch.
    End { id: TransactionalId, producer: ProducerId, epoch: ProducerEpoch, commit: bool, now: TimestampMs },
    /// The leader has waited for the end of this epoch's transaction for too long, by its own clock.
    TimeOut {
        id: TransactionalId,
        /// The transaction's epoch when the leader decided.
        epoch: ProducerEpoch,
        now: TimestampMs,
    },
    /// An operator aborts the open transaction.
    Abort { id: TransactionalId, now: TimestampMs },
    /// Like `Abort`, but only if the open transaction has this producer and epoch.
    AbortEpoch { id: TransactionalId, producer: ProducerId, epoch: ProducerEpoch, now: TimestampMs },
    /// These partitions and groups have the marker of a transaction, or do not exist any more.
    Settled {
        id: TransactionalId,
        /// The epoch of the transaction that ended.
        epoch: ProducerEpoch,
        partitions: BTreeSet<ShardId>,
        groups: BTreeSet<GroupId>,
        now: TimestampMs,
    },
    /// Completes a transaction whose markers are all written, and then applies `next`, which has another kind.
    CompleteAndApply { id: TransactionalId, producer: ProducerId, epoch: ProducerEpoch, next: Box<Command> },
    /// Forgets ids that were idle for too long, a bounded number at once.
    Forget {
        /// Ids that were idle for longer than this are forgotten, in milliseconds.
        retention_ms: u64,
        now: TimestampMs,
    },
}

/// A producer's request for the identity of a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Init {
    /// Created if it does not exist.
    pub id: TransactionalId,
    /// How long its transactions may take, in milliseconds.
    pub timeout_ms: u32,
    /// The identity of a producer that continues. Without it, the caller takes the id over from its holder.
    pub claim: Option<(ProducerId, ProducerEpoch)>,
    /// A number that the client chose for this call and its repeats; 0 = none.
    pub request: u128,
    /// An unused producer id; needed only if the transactional id does not exist or has exhausted its Kafka epochs.
    pub fresh: Option<ProducerId>,
    pub now: TimestampMs,
}

/// A partition that joins a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Participant {
    /// The partition's shard, to which the marker is sent.
    pub shard: ShardId,
    /// For display, as is `partition`.
    pub topic: TopicId,
    pub partition: PartitionId,
}

fields!(Init { id, timeout_ms, claim, request, fresh, now });
fields!(Participant { shard, topic, partition });

/// The second byte of these commands.
mod kind {
    pub const INIT: u8 = 96;
    pub const JOIN: u8 = 97;
    pub const END: u8 = 98;
    pub const TIME_OUT: u8 = 99;
    pub const ABORT: u8 = 100;
    pub const ABORT_EPOCH: u8 = 111;
    pub const SETTLED: u8 = 101;
    pub const FORGET: u8 = 102;
    pub const REGISTER_SETTLEMENTS: u8 = 103;
    pub const CONFIRM_SETTLEMENTS: u8 = 104;
    pub const INIT_KAFKA: u8 = 105;
    // 106 is a command for groups.
    pub const COMPLETE_AND_APPLY: u8 = 107;
}

/// Writes the kind and the fields in the order given.
macro_rules! put {
    ($out:ident, $kind:expr, $($field:expr),*) => {{
        $out.push($kind);
        $($field.put($out);)*
    }};
}

/// Reads the fields in the order given.
macro_rules! take {
    ($reader:ident, $name:ident { $($field:ident),* }) => {
        Command::$name { $($field: Field::take($reader)?),* }
    };
}

impl Command {
    /// The leader's clock when it proposed.
    pub fn now(&self) -> TimestampMs {
        match self {
            Self::Init(init) | Self::InitKafka(init) => init.now,
            Self::RegisterSettlements(registration) => registration.now,
            Self::CompleteAndApply { next, .. } => next.now(),
            Self::Join { now, .. }
            | Self::ConfirmSettlements { now, .. }
            | Self::End { now, .. }
            | Self::TimeOut { now, .. }
            | Self::Abort { now, .. }
            | Self::AbortEpoch { now, .. }
            | Self::Settled { now, .. }
            | Self::Forget { now, .. } => *now,
        }
    }

    /// Kind and fields, after the version.
    pub(crate) fn encode_to(&self, out: &mut Vec<u8>) {
        match self {
            Self::Init(init) => put!(out, kind::INIT, init),
            Self::InitKafka(init) => put!(out, kind::INIT_KAFKA, init),
            Self::Join { id, producer, epoch, partitions, groups, now } => {
                put!(out, kind::JOIN, id, producer, epoch, partitions, groups, now);
            }
            Self::End { id, producer, epoch, commit, now } => {
                put!(out, kind::END, id, producer, epoch, commit, now);
            }
            Self::TimeOut { id, epoch, now } => put!(out, kind::TIME_OUT, id, epoch, now),
            Self::Abort { id, now } => put!(out, kind::ABORT, id, now),
            Self::AbortEpoch { id, producer, epoch, now } => {
                put!(out, kind::ABORT_EPOCH, id, producer, epoch, now);
            }
            Self::Settled { id, epoch, partitions, groups, now } => {
                put!(out, kind::SETTLED, id, epoch, partitions, groups, now);
            }
            Self::CompleteAndApply { id, producer, epoch, next } => {
                put!(out, kind::COMPLETE_AND_APPLY, id, producer, epoch);
                next.encode_to(out);
            }
            Self::Forget { retention_ms, now } => put!(out, kind::FORGET, retention_ms, now),
            Self::RegisterSettlements(registration) => put!(out, kind::REGISTER_SETTLEMENTS, registration),
            Self::ConfirmSettlements { id, producer, epoch, digest, now } => {
                put!(out, kind::CONFIRM_SETTLEMENTS, id, producer, epoch, digest, now);
            }
        }
    }

    /// The fields of a command of this kind; `None` if no such kind is known here.
    pub(crate) fn take(kind: u8, r: &mut Reader<'_>) -> Result<Option<Self>, Bad> {
        Ok(Some(match kind {
            kind::INIT => Self::Init(Box::new(Field::take(r)?)),
            kind::INIT_KAFKA => Self::InitKafka(Box::new(Field::take(r)?)),
            kind::JOIN => take!(r, Join { id, producer, epoch, partitions, groups, now }),
            kind::END => take!(r, End { id, producer, epoch, commit, now }),
            kind::TIME_OUT => take!(r, TimeOut { id, epoch, now }),
            kind::ABORT => take!(r, Abort { id, now }),
            kind::ABORT_EPOCH => take!(r, AbortEpoch { id, producer, epoch, now }),
            kind::SETTLED => take!(r, Settled { id, epoch, partitions, groups, now }),
            kind::COMPLETE_AND_APPLY => {
                let (id, producer, epoch) = (Field::take(r)?, Field::take(r)?, Field::take(r)?);
                let next = match u8::take(r)? {
                    kind::COMPLETE_AND_APPLY => None,
                    kind => Self::take(kind, r)?,
                };
                let next = Box::new(next.ok_or(Bad("an invalid command after a completion"))?);
                Self::CompleteAndApply { id, producer, epoch, next }
            }
            kind::FORGET => take!(r, Forget { retention_ms, now }),
            kind::REGISTER_SETTLEMENTS => Self::RegisterSettlements(Box::new(Field::take(r)?)),
            kind::CONFIRM_SETTLEMENTS => take!(r, ConfirmSettlements { id, producer, epoch, digest, now }),
            _ => return Ok(None),
        }))
    }
}
