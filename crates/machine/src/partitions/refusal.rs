//! Why a batch was refused. A refused batch does not advance its producer's sequence: the next batch starts
//! with the same one.

use flotilla_types::error::Describe;
use flotilla_types::{Action, Failure, Offset, ProducerEpoch, ProducerId, Reason, Sequence};
use std::time::Duration;

/// Pause before a new producer is tried again. Each try is an entry in the partition's log.
const ROOM_RETRY: Duration = Duration::from_secs(1);

/// Why a batch was not appended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// A producer with the same id and a newer epoch has appended.
    #[error("producer {producer} has epoch {current} in this partition, but the batch has epoch {given}")]
    InvalidProducerEpoch {
        producer: ProducerId,
        given: ProducerEpoch,
        /// The newest seen.
        current: ProducerEpoch,
        /// Whether the batch belongs to a transaction, which is over then.
        transactional: bool,
    },
    /// A batch before this one is missing, or this one is older than what is remembered.
    #[error("producer {producer} sent sequence {given}, expected {expected}")]
    OutOfOrderSequence { producer: ProducerId, given: Sequence, expected: Sequence },
    /// Nothing is known of this producer, and the batch is not its first.
    #[error("producer {producer} is unknown to this partition and sent sequence {given}, expected 0")]
    ProducerStateExpired { producer: ProducerId, given: Sequence },
    /// The batch belongs to a transaction that is not open here, and that its coordinator has not confirmed.
    #[error(
        "producer {producer} has no transaction of epoch {epoch} in this partition that its \
        coordinator confirmed"
    )]
    NotInTransaction { producer: ProducerId, epoch: ProducerEpoch },
    /// The producer has an open transaction, and the batch does not belong to it.
    #[error(
        "producer {producer} has an open transaction of epoch {open} in this partition, but the \
        batch is not transactional"
    )]
    TransactionOpen {
        producer: ProducerId,
        /// The transaction's epoch.
        open: ProducerEpoch,
    },
    /// The marker of the producer's earlier transaction has not arrived here yet.
    #[error(
        "producer {producer} still has an open transaction of epoch {open} in this partition, but \
        the request has epoch {given}"
    )]
    OlderTransactionOpen {
        /// The producer of the batch or the transaction's end.
        producer: ProducerId,
        given: ProducerEpoch,
        /// The earlier transaction's epoch.
        open: ProducerEpoch,
    },
    /// No room for another transaction until records of aborted ones leave the log.
    #[error("partition has {limit} transactions that are open or aborted, limit {limit}")]
    TooManyTransactions { limit: usize },
    /// A record with one of the batch's message ids belongs to another transaction, which is undecided.
    #[error("message id of record {} is at offset {} in an open transaction", known.record, known.first_offset)]
    MessageIdUndecided {
        /// The first such record.
        known: KnownMessageId,
    },
    /// No producer has been idle for long enough to make room for this one.
    #[error(
        "partition tracks {limit} producers and none has been idle for 5 minutes, limit {limit} \
         (broker.producers_max)"
    )]
    TooManyProducers { limit: u32 },
    /// The batch would have got another offset than the expected one.
    #[error("the next offset is {actual}, expected {expected}")]
    OffsetConflict { expected: Offset, actual: Offset },
    /// Some of the batch's records are in the log, but not all of them, or not side by side.
    #[error("{} of the batch's message ids are duplicates", known.len())]
    MessageIdsKnown {
        /// Which ones, in record order.
        known: Vec<KnownMessageId>,
    },
    /// Two records of the batch have the same message id.
    #[error("records {first} and {second} of the batch have the same message id")]
    MessageIdTwice {
        /// The earlier record's number.
        first: u32,
        /// The later record's number.
        second: u32,
    },
    /// No room for the batch's message ids until older ones leave the window.
    #[error("partition tracks {known} message ids, limit {limit}")]
    TooManyMessageIds {
        /// Number of ids remembered now.
        known: usize,
        limit: usize,
    },
    /// The command contradicts itself, which the broker should have noticed.
    #[error("command has {why}")]
    Malformed { why: &'static str },
}

/// A record that is in the log already, by its message id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KnownMessageId {
    /// The record's number in the refused batch, from 0.
    pub record: u32,
    /// Offset of the first record with that id.
    pub first_offset: Offset,
}

impl Describe for Refusal {
    fn describe(&self) -> Failure {
        let reason = match self {
            Self::InvalidProducerEpoch { .. } => Reason::InvalidProducerEpoch,
            Self::OutOfOrderSequence { .. } => Reason::OutOfOrderSequence,
            Self::ProducerStateExpired { .. } => Reason::ProducerStateExpired,
            Self::NotInTransaction { .. } => Reason::TransactionAbortable,
            Self::TransactionOpen { .. } => Reason::InvalidTxnState,
            Self::OlderTransactionOpen { .. } | Self::MessageIdUndecided { .. } => {
                Reason::ConcurrentTransactions
            }
            Self::TooManyProducers { .. }
            | Self::TooManyMessageIds { .. }
            | Self::TooManyTransactions { .. } => Reason::QuotaExceeded,
            Self::OffsetConflict { .. } => Reason::OffsetConflict,
            Self::MessageIdsKnown { .. } => Reason::AlreadyExists,
            Self::MessageIdTwice { .. } | Self::Malformed { .. } => Reason::InvalidRecord,
        };
        let failure = Failure::new(reason, self.to_string());
        match self {
            // Without a transaction there is none to abort: the id must be asked for again.
            Self::InvalidProducerEpoch { current, transactional: false, .. } => {
                failure.action(Action::ReinitProducer).with("current_epoch", current)
            }
            Self::InvalidProducerEpoch { current, .. } => failure.with("current_epoch", current),
            Self::OutOfOrderSequence { expected, .. } => failure.with("expected_sequence", expected),
            Self::OffsetConflict { actual, .. } => failure.with("actual_offset", actual),
            Self::TooManyProducers { .. } => failure.retry_after(ROOM_RETRY),
            _ => failure,
        }
    }
}
