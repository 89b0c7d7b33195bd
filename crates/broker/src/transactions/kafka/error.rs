//! Errors of the Kafka transaction APIs.

use crate::access::Denied;
use crate::groups::classic;
use crate::transactions;
use flotilla_types::error::Describe;
use flotilla_types::{Failure, Reason};

/// Why a Kafka request about a transaction failed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Error {
    /// The request had no effect. Close the connection, so that a client that still uses it retries on a new one.
    #[error("the request may belong to an earlier transaction; retry it on a new connection")]
    StaleConnection,
    /// An abort follows a commit. The request that would have opened another transaction may have been lost.
    #[error("the last transaction has committed, and no other is open; initialize the producer again")]
    NothingToAbort,
    /// No partition was added. Has an element for each partition of the request, which is `None` for a valid one.
    #[error("no partition was added to the transaction, because some are unknown or not authorized")]
    Partitions(Vec<Option<Failure>>),
    /// An error about the group.
    #[error(transparent)]
    Group(#[from] classic::Error),
    /// An error about the transactional id.
    #[error("{}", .0.message)]
    Other(Failure),
}

impl Error {
    pub(crate) fn other(error: impl Describe) -> Self {
        Self::Other(error.describe())
    }
}

impl From<transactions::Error> for Error {
    fn from(error: transactions::Error) -> Self {
        Self::other(error)
    }
}

impl From<Denied> for Error {
    fn from(denied: Denied) -> Self {
        Self::other(denied)
    }
}

impl Describe for Error {
    fn describe(&self) -> Failure {
        match self {
            Self::StaleConnection => Failure::new(Reason::NotCoordinator, self.to_string()),
            Self::NothingToAbort => Failure::new(Reason::InvalidTxnState, self.to_string()),
            Self::Partitions(failures) => {
                let first = failures.iter().flatten().next().cloned();
                first.unwrap_or_else(|| Failure::new(Reason::InvalidArgument, self.to_string()))
            }
            Self::Group(error) => error.describe(),
            Self::Other(failure) => failure.clone(),
        }
    }
}
