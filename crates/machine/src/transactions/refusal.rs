//! Why a command for a transactional id was refused.

use super::transaction::State;
use flotilla_types::error::Describe;
use flotilla_types::{Action, Failure, GroupId, ProducerEpoch, ProducerId, Reason, TransactionalId};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("transactional id {id} does not exist")]
    Unknown { id: TransactionalId },
    /// The id was idle for so long that it was forgotten: the producer has to ask for a new identity.
    #[error("transactional id {id} is unknown or has expired; initialize the producer again")]
    Forgotten { id: TransactionalId },
    /// A newer holder has the id.
    #[error(
        "transactional id {id} is held by producer {producer} since epoch {since}, but the request has \
         producer {given} epoch {epoch}"
    )]
    Fenced {
        id: TransactionalId,
        given: ProducerId,
        epoch: ProducerEpoch,
        producer: ProducerId,
        /// The present holder's first epoch.
        since: ProducerEpoch,
    },
    /// The epoch belongs to a transaction that has ended, or to none that ever began.
    #[error("transactional id {id} is in epoch {current}, but the request has epoch {given}")]
    WrongEpoch { id: TransactionalId, given: ProducerEpoch, current: ProducerEpoch },
    /// The coordinator aborted the transaction because it took too long.
    #[error("transaction of {id} in epoch {epoch} exceeded its timeout of {timeout_ms} ms and was aborted")]
    TimedOut { id: TransactionalId, epoch: ProducerEpoch, timeout_ms: u32 },
    /// An operator aborted the transaction.
    #[error("transaction of {id} in epoch {epoch} was aborted by an operator")]
    AbortedByOperator { id: TransactionalId, epoch: ProducerEpoch },
    /// A Kafka producer has started to initialize again, or has exhausted the transactions of its epoch.
    #[error(
        "transactional id {id} requires a new epoch; abort the transaction and initialize the producer again"
    )]
    NeedsNewEpoch { id: TransactionalId },
    /// A Kafka producer wrote to a partition or group without adding it.
    #[error("the {what} is not in an open transaction of {id}; add it to the transaction first")]
    NotAdded { id: TransactionalId, what: &'static str },
    /// A request with queue settlements failed or is still in progress.
    #[error(
        "transaction of {id} cannot commit because not all of its settlements for queue group {group} were \
         accepted; abort it"
    )]
    UnconfirmedSettlements { id: TransactionalId, group: GroupId },
    /// The transaction was ended the other way (commit or abort), or there is none.
    #[error("transactional id {id} is {state}, which does not allow {what}", state = state.name())]
    WrongState { id: TransactionalId, state: State, what: &'static str },
    /// An operator's abort specifies an epoch that has no open transaction.
    #[error("the transaction of {id} in epoch {epoch} is not open; nothing was aborted")]
    NotOpen { id: TransactionalId, epoch: ProducerEpoch },
    /// The transaction before still has markers to write.
    #[error("transactional id {id} is {state}, try again", state = state.name())]
    Concurrent { id: TransactionalId, state: State },
    /// The id does not exist, and the command has no producer id to create it with. The leader gets one and
    /// tries again.
    #[error("transactional id {id} needs a producer id, try again")]
    NoProducerId { id: TransactionalId },
    #[error("{field} is {value}, expected {expected}")]
    Invalid { field: &'static str, value: u64, expected: &'static str },
    #[error("{what} would exceed the limit of {limit}")]
    LimitReached { what: &'static str, limit: usize },
}

impl Describe for Refusal {
    fn describe(&self) -> Failure {
        let reason = match self {
            Self::Unknown { .. } => Reason::NotFound,
            Self::Forgotten { .. } => Reason::ProducerStateExpired,
            Self::Fenced { .. } => Reason::ProducerFenced,
            Self::WrongEpoch { .. } => Reason::InvalidProducerEpoch,
            Self::TimedOut { .. } => Reason::TransactionTimedOut,
            Self::AbortedByOperator { .. }
            | Self::NeedsNewEpoch { .. }
            | Self::UnconfirmedSettlements { .. } => Reason::TransactionAbortable,
            Self::WrongState { .. } | Self::NotOpen { .. } | Self::NotAdded { .. } => Reason::InvalidTxnState,
            Self::Concurrent { .. } | Self::NoProducerId { .. } => Reason::ConcurrentTransactions,
            Self::Invalid { .. } => Reason::InvalidArgument,
            Self::LimitReached { .. } => Reason::QuotaExceeded,
        };
        let failure = Failure::new(reason, self.to_string());
        match self {
            Self::Unknown { .. } => failure.with("resource", "transaction"),
            Self::WrongEpoch { current, .. } => failure.with("current_epoch", current),
            // Waiting does not help.
            Self::LimitReached { .. } => failure.action(Action::Fail),
            _ => failure,
        }
    }
}
