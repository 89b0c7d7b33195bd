//! Conversions that the transaction APIs share.

use crate::call::{Call, Reply};
use crate::connection_error::ConnectionError;
use crate::errors::{Code, Error, Scope};
use crate::groups;
use flotilla_broker::produce;
use flotilla_broker::transactions::{Holder, TransactionState, kafka};
use flotilla_types::error::Describe;
use flotilla_types::{Failure, ProducerEpoch, ProducerId, Reason, ResourceClass, TransactionalId};
use kafka_protocol::protocol::Encodable;

pub(crate) fn transactional_id(id: &str) -> Result<TransactionalId, Error> {
    TransactionalId::new(id)
        .map_err(|error| Error::new(Code::InvalidRequest, format!("transactional id: {error}")))
}

/// A negative number gets the same code as one that the coordinator did not assign.
pub(crate) fn producer(id: i64, epoch: i16) -> Result<(ProducerId, ProducerEpoch), Error> {
    match (u64::try_from(id), u16::try_from(epoch)) {
        (Ok(id), Ok(epoch)) => Ok((ProducerId(id), ProducerEpoch::from_kafka(epoch))),
        (Err(_), _) => {
            Err(Error::new(Code::InvalidProducerIdMapping, format!("producer id {id} is negative")))
        }
        (_, Err(_)) => Err(Error::new(Code::ProducerFenced, format!("producer epoch {epoch} is negative"))),
    }
}

pub(crate) fn holder(id: &str, producer_id: i64, epoch: i16) -> Result<Holder, Error> {
    let id = transactional_id(id)?;
    producer(producer_id, epoch).map(|(producer, epoch)| Holder { id, producer, epoch })
}

pub(crate) const fn state_name(state: TransactionState) -> &'static str {
    match state {
        TransactionState::Empty => "Empty",
        TransactionState::Ongoing => "Ongoing",
        TransactionState::PrepareCommit => "PrepareCommit",
        TransactionState::PrepareAbort => "PrepareAbort",
        TransactionState::CompleteCommit => "CompleteCommit",
        TransactionState::CompleteAbort => "CompleteAbort",
    }
}

/// Replaces `PRODUCER_FENCED` for the versions that predate it (KIP-588).
pub(crate) fn downgrade_if(error: Error, is_old_version: bool) -> Error {
    if is_old_version { error.replace(Code::ProducerFenced, Code::InvalidProducerEpoch) } else { error }
}

/// Responds, or closes the connection for `NETWORK_EXCEPTION`, which is Kafka's code for a disconnect.
pub(crate) fn respond(call: Call<'_>, response: &impl Encodable) -> Reply {
    if call.error.as_ref().is_some_and(|error| error.code == Code::NetworkException) {
        call.respond_with(Err(ConnectionError::Superseded))
    } else {
        call.respond(response)
    }
}

/// The error of a batch. Failures of its transactional id have other codes than those of its partition.
pub(crate) fn batch_error(cause: &produce::Error) -> Error {
    let error = Scope::Produce.error(cause);
    let is_from_coordinator = matches!(cause, produce::Error::Transaction(_));
    match error.failure.reason {
        _ if matches!(cause, produce::Error::Timestamp { .. }) => {
            error.replace(Code::InvalidRecord, Code::InvalidTimestamp)
        }
        Reason::PermissionDenied if is_about_transactional_id(&error.failure) => {
            error.replace(Code::TopicAuthorizationFailed, Code::TransactionalIdAuthorizationFailed)
        }
        Reason::ProducerStateExpired if is_from_coordinator => {
            error.replace(Code::UnknownProducerId, Code::InvalidProducerIdMapping)
        }
        Reason::TransactionAbortable if is_from_coordinator => {
            error.replace(Code::InvalidTxnState, Code::InvalidProducerEpoch)
        }
        _ => error,
    }
}

fn is_about_transactional_id(failure: &Failure) -> bool {
    let class = ResourceClass::TransactionalId.name();
    failure.metadata.iter().any(|(key, value)| *key == "resource" && value.starts_with(class))
}

impl From<kafka::Error> for Error {
    fn from(error: kafka::Error) -> Self {
        let code = match error {
            kafka::Error::Group(error) => return error.into(),
            kafka::Error::Other(failure) => return coordinator_error(failure),
            kafka::Error::StaleConnection => Code::NetworkException,
            // librdkafka recovers from this code with a new epoch, whereas `INVALID_TXN_STATE` is fatal.
            kafka::Error::NothingToAbort => Code::InvalidProducerIdMapping,
            kafka::Error::Partitions(_) => Code::OperationNotAttempted,
        };
        Self { code, failure: Box::new(error.describe()) }
    }
}

fn coordinator_error(failure: Failure) -> Error {
    use Reason as R;
    let error = groups::coordinator_error(failure);
    let code = match error.failure.reason {
        _ if error.failure.outcome_unknown => Code::CoordinatorNotAvailable,
        R::PermissionDenied | R::Unauthenticated => Code::TransactionalIdAuthorizationFailed,
        // Kafka also fences a producer whose transaction the coordinator has aborted, and Streams recovers from this code.
        R::ProducerFenced | R::InvalidProducerEpoch | R::TransactionTimedOut | R::TransactionAbortable => {
            Code::ProducerFenced
        }
        R::ProducerStateExpired => Code::InvalidProducerIdMapping,
        R::InvalidTxnState => Code::InvalidTxnState,
        R::ConcurrentTransactions => Code::ConcurrentTransactions,
        R::NotFound => Code::TransactionalIdNotFound,
        R::UnsupportedVersion => Code::UnsupportedVersion,
        _ => error.code,
    };
    Error { code, ..error }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reason_has_the_code_that_producers_expect() {
        use Reason as R;
        let table: &[(&[Reason], i16)] = &[
            (&[R::NotCoordinator, R::NotLeader], 16),
            (&[R::CoordinatorLoading, R::Overloaded], 14),
            (&[R::PermissionDenied, R::Unauthenticated], 53),
            (
                &[
                    R::ProducerFenced,
                    R::InvalidProducerEpoch,
                    R::TransactionTimedOut,
                    R::TransactionAbortable,
                ],
                90,
            ),
            (&[R::ProducerStateExpired], 49),
            (&[R::InvalidTxnState], 48),
            (&[R::ConcurrentTransactions], 51),
            (&[R::NotFound], 105),
            (&[R::UnsupportedVersion], 35),
            (&[R::InvalidArgument], 42),
        ];
        for reason in Reason::ALL {
            let expected =
                table.iter().find(|(reasons, _)| reasons.contains(&reason)).map_or(15, |row| row.1);
            let failure = Failure::new(reason, "");
            assert_eq!(coordinator_error(failure.clone()).code.code(), expected, "{reason:?}");
            assert_eq!(coordinator_error(failure.outcome_unknown()).code.code(), 15, "{reason:?}");
        }
    }
}
