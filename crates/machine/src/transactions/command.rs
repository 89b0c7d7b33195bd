//! Commands for transactions. A command that is proposed again, because its answer was lost or because two
//! nodes proposed it, does no harm; a late one changes no later transaction.

use super::settlements::Registration;
use crate::encoding::{Variants, fields};
use flotilla_types::{
    GroupId, PartitionId, ProducerEpoch, ProducerId, ShardId, TimestampMs, TopicId, TransactionalId,
};
use std::collections::BTreeSet;

/// A command for a transactional id. `producer` and `epoch` are as sent by the producer and identify the
/// transaction; `now` is the leader's clock when it proposed.
#[derive(Clone, Debug, PartialEq, Eq, Variants)]
pub enum Command {
    /// A producer asks for the identity of this id.
    #[kind(96, OLDEST)]
    Init(Box<Init>),
    /// Like `Init`, for a Kafka producer.
    #[kind(105, OLDEST)]
    InitKafka(Box<Init>),
    /// Partitions and groups join the transaction of this epoch, which begins with the first of them.
    #[kind(97, OLDEST)]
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
    #[kind(103, OLDEST)]
    RegisterSettlements(Box<Registration>),
    /// The partitions have accepted all settlements of a registered request.
    #[kind(104, OLDEST)]
    ConfirmSettlements {
        id: TransactionalId,
        producer: ProducerId,
        epoch: ProducerEpoch,
        digest: u128,
        now: TimestampMs,
    },
    /// Its producer ends the transaction of this epoch.
    #[kind(98, OLDEST)]
    End { id: TransactionalId, producer: ProducerId, epoch: ProducerEpoch, commit: bool, now: TimestampMs },
    /// The leader has waited for the end of this epoch's transaction for too long, by its own clock.
    #[kind(99, OLDEST)]
    TimeOut {
        id: TransactionalId,
        /// The transaction's epoch when the leader decided.
        epoch: ProducerEpoch,
        now: TimestampMs,
    },
    /// An operator aborts the open transaction.
    #[kind(100, OLDEST)]
    Abort { id: TransactionalId, now: TimestampMs },
    /// Like `Abort`, but only if the open transaction has this producer and epoch.
    #[kind(111, OLDEST)]
    AbortEpoch { id: TransactionalId, producer: ProducerId, epoch: ProducerEpoch, now: TimestampMs },
    /// These partitions and groups have the marker of a transaction, or do not exist any more.
    #[kind(101, OLDEST)]
    Settled {
        id: TransactionalId,
        /// The epoch of the transaction that ended.
        epoch: ProducerEpoch,
        partitions: BTreeSet<ShardId>,
        groups: BTreeSet<GroupId>,
        now: TimestampMs,
    },
    /// Completes a transaction whose markers are all written, and then applies `next`, which has another kind.
    #[kind(107, OLDEST)]
    CompleteAndApply {
        id: TransactionalId,
        producer: ProducerId,
        epoch: ProducerEpoch,
        #[with(successor)]
        next: Box<Command>,
    },
    /// Forgets ids that were idle for too long, a bounded number at once.
    #[kind(102, OLDEST)]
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
}

/// The command after a completion. It is no completion itself, which limits the depth of the recursion.
mod successor {
    use super::Command;
    use crate::encoding::{Bad, Field, Reader};

    const COMPLETE_AND_APPLY: u8 = 107;

    pub fn put(next: &Command, out: &mut Vec<u8>) {
        next.put(out);
    }

    pub fn take(reader: &mut Reader<'_>) -> Result<Box<Command>, Bad> {
        if reader.skip(COMPLETE_AND_APPLY) {
            return Err(Bad("an invalid command after a completion"));
        }
        Field::take(reader)
    }
}
