//! What a failed call means for a transaction, as types to match on.

use crate::error::Error;
use flotilla_types::{Action, Reason};

/// A call about a transaction failed.
///
/// | Variant | What to do |
/// | --- | --- |
/// | [`Retriable`](Self::Retriable) | the same call again; after a commit, [`outcome`](super::TransactionalProducer::outcome) |
/// | [`Abortable`](Self::Abortable) | abort (or drop) the transaction, go back to the committed offsets, begin another |
/// | [`Fatal`](Self::Fatal) | end this producer; the id's new holder goes on with the work |
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// No answer came in time. The transaction is as it was, except after a commit: then its outcome is
    /// unknown.
    #[error("{0}")]
    Retriable(Error),
    /// This transaction cannot be committed any more. The producer is fine.
    #[error("transaction must be aborted: {0}")]
    Abortable(Error),
    /// This producer can do nothing more: another holder of its transactional id has taken over, it may
    /// not use the id at all, or the outcome of its last commit cannot be determined.
    #[error("producer cannot go on: {0}")]
    Fatal(Error),
}

impl TransactionError {
    /// What went wrong.
    pub fn error(&self) -> &Error {
        match self {
            Self::Retriable(error) | Self::Abortable(error) | Self::Fatal(error) => error,
        }
    }

    /// The same without what to do.
    pub fn into_error(self) -> Error {
        match self {
            Self::Retriable(error) | Self::Abortable(error) | Self::Fatal(error) => error,
        }
    }

    /// Whether the same call may be made again.
    pub fn is_retriable(&self) -> bool {
        matches!(self, Self::Retriable(_))
    }

    /// Whether this transaction must be aborted, and another may be begun.
    pub fn is_abortable(&self) -> bool {
        matches!(self, Self::Abortable(_))
    }

    /// Whether this producer must be closed.
    pub fn is_fatal(&self) -> bool {
        matches!(self, Self::Fatal(_))
    }

    /// What failed for good: at the end of the producer, or only of the transaction?
    pub(crate) fn refused(error: Error) -> Self {
        if is_end(&error) { Self::Fatal(error) } else { Self::Abortable(error) }
    }
}

/// Whether nothing this producer can do would help.
pub(crate) fn is_end(error: &Error) -> bool {
    matches!(
        error.reason(),
        Some(Reason::ProducerFenced | Reason::UnsupportedVersion | Reason::Unauthenticated)
    )
}

/// Whether this refusal of a commit proves that no earlier attempt has committed the transaction.
pub(super) fn rules_out_commit(error: &Error) -> bool {
    matches!(
        error.reason(),
        Some(
            Reason::TransactionTimedOut
                | Reason::TransactionAbortable
                | Reason::InvalidTxnState
                | Reason::InvalidProducerEpoch
        )
    )
}

/// Whether the same call, repeated, may succeed.
pub(crate) fn may_repeat(error: &Error) -> bool {
    error.is_outcome_unknown()
        || (matches!(error.action(), Action::Retry | Action::RefreshMetadata) && !is_end(error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_proto::convert::errors::to_wire;
    use flotilla_types::Failure;

    fn told(reason: Reason) -> Error {
        Error::from_wire(to_wire(&Failure::new(reason, "by script")))
    }

    #[test]
    fn a_fenced_producer_is_at_its_end_and_a_spoilt_transaction_is_not() {
        assert!(TransactionError::refused(told(Reason::ProducerFenced)).is_fatal());
        for reason in [
            Reason::InvalidProducerEpoch,
            Reason::TransactionAbortable,
            Reason::TransactionTimedOut,
            Reason::ProducerStateExpired,
            Reason::OutOfOrderSequence,
            Reason::FencedMemberEpoch,
            Reason::InvalidTxnState,
            Reason::BatchTooLarge,
        ] {
            let error = TransactionError::refused(told(reason));
            assert!(error.is_abortable(), "{error}");
            assert!(!may_repeat(error.error()), "{error}");
        }
    }

    #[test]
    fn what_passes_by_itself_is_asked_again() {
        for reason in [
            Reason::ConcurrentTransactions,
            Reason::CoordinatorLoading,
            Reason::NotCoordinator,
            Reason::LeaderNotAvailable,
            Reason::Overloaded,
        ] {
            assert!(may_repeat(&told(reason)), "{reason:?}");
        }
        assert!(may_repeat(&told(Reason::InvalidTxnState).with_outcome_unknown()), "its outcome is unknown");
    }
}
