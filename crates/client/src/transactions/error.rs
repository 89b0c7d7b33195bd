//! What a failed call means for a transaction, as types to match on.

use crate::error::Error;
use flotilla_types::{Action, Reason};

/// The error of a transactional operation.
///
/// | Variant | What to do |
/// | --- | --- |
/// | [`Retriable`](Self::Retriable) | retry the call; after a commit, call [`outcome`](super::TransactionalProducer::outcome) |
/// | [`Abortable`](Self::Abortable) | abort or drop the transaction, rewind to the committed offsets and begin a new one |
/// | [`Fatal`](Self::Fatal) | close this producer; if it was fenced, the new producer continues the work |
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// The call timed out. The transaction is unchanged, except after a commit, whose outcome is then
    /// unknown.
    #[error("{0}")]
    Retriable(Error),
    /// The transaction can no longer be committed. The producer remains usable.
    #[error("transaction must be aborted: {0}")]
    Abortable(Error),
    /// The producer is no longer usable: it was fenced by another producer with the same transactional ID, it
    /// is not authorized to use the ID, or the outcome of its last commit cannot be determined.
    #[error("fatal producer error: {0}")]
    Fatal(Error),
}

impl TransactionError {
    /// Returns the underlying error.
    pub fn error(&self) -> &Error {
        match self {
            Self::Retriable(error) | Self::Abortable(error) | Self::Fatal(error) => error,
        }
    }

    /// Converts this error into the underlying error.
    pub fn into_error(self) -> Error {
        match self {
            Self::Retriable(error) | Self::Abortable(error) | Self::Fatal(error) => error,
        }
    }

    /// Returns whether the call can be retried.
    pub fn is_retriable(&self) -> bool {
        matches!(self, Self::Retriable(_))
    }

    /// Returns whether the transaction must be aborted before a new one can begin.
    pub fn is_abortable(&self) -> bool {
        matches!(self, Self::Abortable(_))
    }

    /// Returns whether the producer must be closed.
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
    match error.reason() {
        Some(Reason::ProducerFenced | Reason::Unauthenticated) => true,
        // A new cluster of 0.4.0 reports a retriable `UNSUPPORTED_VERSION` until it has set its feature level.
        Some(Reason::UnsupportedVersion) => error.action() != Action::Retry,
        _ => false,
    }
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
    fn a_missing_feature_level_is_retried_only_in_a_new_cluster() {
        let pending = Failure::new(Reason::UnsupportedVersion, "no level yet").action(Action::Retry);
        assert!(may_repeat(&Error::from_wire(to_wire(&pending))));
        assert!(!is_end(&Error::from_wire(to_wire(&pending))));
        assert!(is_end(&told(Reason::UnsupportedVersion)));
        assert!(!may_repeat(&told(Reason::UnsupportedVersion)));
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
