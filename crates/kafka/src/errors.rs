//! Maps the broker's failures to Kafka's error codes.
//!
//! Clients treat a code that they do not expect from an API as fatal, so the code depends on the [`Scope`].

use flotilla_broker::fetch::FOLLOWER_HIGH_WATERMARK;
use flotilla_types::error::Describe;
use flotilla_types::{Failure, Reason};
pub(crate) use kafka_protocol::error::ResponseError as Code;
use kafka_protocol::protocol::StrBytes;

/// Messages may quote a request, and must fit a string of the protocol.
const MESSAGE_MAX_CHARS: usize = 1024;

/// The kind of operation that failed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Scope {
    Produce,
    /// Fetches and offset lookups.
    Read,
    Metadata,
    ProducerId,
    /// The lookup of a group's coordinator.
    Group,
    /// The lookup of a transaction's coordinator.
    Transaction,
}

/// The error of a request, or of one of its topics or partitions.
#[derive(Clone, Debug)]
pub(crate) struct Error {
    pub code: Code,
    pub failure: Box<Failure>,
}

impl Scope {
    pub fn error(self, error: &impl Describe) -> Error {
        self.failure(error.describe())
    }

    pub fn failure(self, failure: Failure) -> Error {
        Error { code: self.code(&failure), failure: Box::new(failure) }
    }

    /// Combines the checks of a request's items with the broker's results for the items that passed them.
    pub fn merge<T>(
        self,
        checks: Vec<Result<(), Error>>,
        results: Vec<T>,
        take_failure: impl Fn(&mut T) -> Option<Failure>,
    ) -> Vec<Result<T, Error>> {
        let mut results = results.into_iter();
        let merged = checks.into_iter().map(|check| -> Result<T, Error> {
            check?;
            let mut result = results.next().expect("the broker returns one result per item");
            take_failure(&mut result).map_or(Ok(result), |failure| Err(self.failure(failure)))
        });
        merged.collect()
    }

    fn code(self, failure: &Failure) -> Code {
        use Reason as R;
        let reason = if failure.outcome_unknown { R::RequestTimedOut } else { failure.reason };
        match (self, reason) {
            (Self::ProducerId, R::PermissionDenied | R::Unauthenticated) => Code::ClusterAuthorizationFailed,
            (Self::Group, R::PermissionDenied | R::Unauthenticated) => Code::GroupAuthorizationFailed,
            (Self::Transaction, R::PermissionDenied | R::Unauthenticated) => {
                Code::TransactionalIdAuthorizationFailed
            }
            (Self::Group, R::InvalidArgument) => Code::InvalidGroupId,
            (Self::ProducerId | Self::Transaction, R::InvalidArgument) => Code::InvalidRequest,
            (Self::ProducerId, R::Overloaded | R::QuotaExceeded | R::CoordinatorLoading) => {
                Code::CoordinatorLoadInProgress
            }
            (Self::ProducerId | Self::Group | Self::Transaction, _) => Code::CoordinatorNotAvailable,

            (_, R::PermissionDenied | R::Unauthenticated) => Code::TopicAuthorizationFailed,
            (_, R::UnknownTopicOrPartition | R::NotFound) => Code::UnknownTopicOrPartition,
            (Self::Metadata, R::InvalidArgument) => Code::InvalidTopicException,
            (Self::Metadata, R::QuotaExceeded) => Code::PolicyViolation,
            (Self::Metadata, _) => Code::LeaderNotAvailable,

            (_, R::NotLeader) if failure.metadata.iter().any(|(key, _)| *key == FOLLOWER_HIGH_WATERMARK) => {
                Code::OffsetNotAvailable
            }
            (_, R::NotLeader | R::LeaderNotAvailable) => Code::NotLeaderOrFollower,
            (_, R::FencedLeaderEpoch) => Code::FencedLeaderEpoch,
            (_, R::UnknownLeaderEpoch) => Code::UnknownLeaderEpoch,
            (_, R::CorruptBatch) => Code::CorruptMessage,
            (Self::Read, R::OffsetOutOfRange) => Code::OffsetOutOfRange,
            (Self::Read, R::InvalidArgument) => Code::UnknownServerError,
            (Self::Read, _) | (_, R::DiskFull | R::StorageFailure) => Code::KafkaStorageError,

            (_, R::RequestTimedOut) => Code::RequestTimedOut,
            (
                _,
                R::Overloaded
                | R::QuotaExceeded
                | R::NotEnoughReplicas
                | R::ConcurrentTransactions
                | R::CoordinatorLoading
                | R::NotCoordinator,
            ) => Code::NotEnoughReplicas,
            // Producers retry until the restore is finished.
            (_, R::InvalidArgument) if failure.metadata.iter().any(|(key, _)| *key == "read_only") => {
                Code::NotEnoughReplicas
            }
            (_, R::BatchTooLarge) => Code::MessageTooLarge,
            (_, R::InvalidArgument | R::InvalidRecord | R::AlreadyExists) => Code::InvalidRecord,
            (_, R::UnsupportedVersion) => Code::UnsupportedForMessageFormat,
            (_, R::OutOfOrderSequence) => Code::OutOfOrderSequenceNumber,
            (_, R::InvalidProducerEpoch | R::ProducerFenced | R::TransactionTimedOut) => {
                Code::InvalidProducerEpoch
            }
            (_, R::ProducerStateExpired) => Code::UnknownProducerId,
            (_, R::InvalidTxnState | R::TransactionAbortable) => Code::InvalidTxnState,
            _ => Code::UnknownServerError,
        }
    }
}

impl Error {
    /// An error that is detected without a call of the broker.
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, failure: Box::new(Failure::new(Reason::InvalidArgument, message)) }
    }

    /// Replaces `KAFKA_STORAGE_ERROR` for the versions of Produce and Fetch that predate it.
    pub fn downgrade_if(mut self, is_old_version: bool) -> Self {
        if is_old_version && self.code == Code::KafkaStorageError {
            self.code = Code::NotLeaderOrFollower;
        }
        self
    }

    /// Changes the code to `to` if it is `from`.
    pub fn replace(self, from: Code, to: Code) -> Self {
        Self { code: if self.code == from { to } else { self.code }, ..self }
    }

    /// The name of the code in Kafka's documentation, such as `OFFSET_OUT_OF_RANGE`.
    pub fn name(&self) -> String {
        let mut name = String::new();
        for letter in format!("{:?}", self.code).chars() {
            if letter.is_ascii_uppercase() && !name.is_empty() {
                name.push('_');
            }
            name.push(letter.to_ascii_uppercase());
        }
        name
    }
}

/// The value of an `error_message` field.
pub(crate) fn message(failure: &Failure) -> StrBytes {
    StrBytes::from_string(failure.message.chars().take(MESSAGE_MAX_CHARS).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reason_has_the_code_that_clients_expect() {
        use Reason as R;
        let scopes = [
            Scope::Produce,
            Scope::Read,
            Scope::Metadata,
            Scope::ProducerId,
            Scope::Group,
            Scope::Transaction,
        ];
        let table: &[(&[Reason], [i16; 6])] = &[
            (&[R::PermissionDenied, R::Unauthenticated], [29, 29, 29, 31, 30, 53]),
            (&[R::UnknownTopicOrPartition, R::NotFound], [3, 3, 3, 15, 15, 15]),
            (&[R::InvalidArgument], [87, -1, 17, 42, 24, 42]),
            (&[R::InvalidRecord, R::AlreadyExists], [87, 56, 5, 15, 15, 15]),
            (&[R::NotLeader, R::LeaderNotAvailable], [6, 6, 5, 15, 15, 15]),
            (&[R::FencedLeaderEpoch], [74, 74, 5, 15, 15, 15]),
            (&[R::UnknownLeaderEpoch], [75, 75, 5, 15, 15, 15]),
            (&[R::OffsetOutOfRange], [-1, 1, 5, 15, 15, 15]),
            (&[R::CorruptBatch], [2, 2, 5, 15, 15, 15]),
            (&[R::BatchTooLarge], [10, 56, 5, 15, 15, 15]),
            (&[R::DiskFull, R::StorageFailure], [56, 56, 5, 15, 15, 15]),
            (&[R::RequestTimedOut], [7, 56, 5, 15, 15, 15]),
            (&[R::Overloaded, R::CoordinatorLoading], [19, 56, 5, 14, 15, 15]),
            (&[R::QuotaExceeded], [19, 56, 44, 14, 15, 15]),
            (&[R::NotEnoughReplicas, R::ConcurrentTransactions, R::NotCoordinator], [19, 56, 5, 15, 15, 15]),
            (&[R::UnsupportedVersion], [43, 56, 5, 15, 15, 15]),
            (&[R::OutOfOrderSequence], [45, 56, 5, 15, 15, 15]),
            (&[R::InvalidProducerEpoch, R::ProducerFenced, R::TransactionTimedOut], [47, 56, 5, 15, 15, 15]),
            (&[R::ProducerStateExpired], [59, 56, 5, 15, 15, 15]),
            (&[R::InvalidTxnState, R::TransactionAbortable], [48, 56, 5, 15, 15, 15]),
        ];
        let codes = |failure: Failure| scopes.map(|scope| scope.code(&failure).code());
        for reason in Reason::ALL {
            let row = table.iter().find(|(reasons, _)| reasons.contains(&reason));
            assert_eq!(
                codes(Failure::new(reason, "")),
                row.map_or([-1, 56, 5, 15, 15, 15], |row| row.1),
                "{reason:?}"
            );
            assert_eq!(
                codes(Failure::new(reason, "").outcome_unknown()),
                [7, 56, 5, 15, 15, 15],
                "{reason:?}"
            );
        }
    }
}
