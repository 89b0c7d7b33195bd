//! Why a call about a transaction failed.

use crate::access::Denied;
use crate::admin;
use crate::forward::{self, RequestError};
use flotilla_types::error::Describe;
use flotilla_types::{Failure, LeaderHint, Reason, TransactionalId};
use std::time::Duration;

/// Why a call about a transaction failed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Error {
    /// The caller may not do it, or has not said who it is.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// An error that any request can fail with.
    #[error(transparent)]
    Request(#[from] forward::Error),
    /// No producer holds or held this id.
    #[error("transactional id {0} is unknown")]
    NotFound(TransactionalId),
    /// The coordinator's leader is another node. Nothing was done.
    #[error("transactional id {id} is coordinated by another node")]
    NotCoordinator {
        id: TransactionalId,
        /// The leader, if known.
        leader: Option<LeaderHint>,
    },
    /// The id has no coordinator now. Nothing was done.
    #[error("coordinator of transactional id {id} is unavailable: {why}")]
    Loading {
        id: TransactionalId,
        /// For people.
        why: String,
    },
    /// The rules refused. Nothing was done.
    #[error("{0}")]
    Rules(Box<flotilla_machine::transactions::Refusal>),
    /// About the group whose offsets these are.
    #[error(transparent)]
    Group(#[from] crate::groups::Error),
}

/// How long a caller pauses before it looks for a coordinator again.
const COORDINATOR_PAUSE: Duration = Duration::from_millis(100);

impl Error {
    /// A value that cannot work, named as the contract names it.
    pub fn invalid(field: &'static str, value: &str, expected: impl Into<String>) -> Self {
        let shown: String = value.chars().take(80).collect();
        forward::Error::Invalid { field, value: format!("{shown:?}"), expected: expected.into() }.into()
    }

    /// Whether the id's last transaction is still being ended: a moment later it is done.
    pub(crate) fn is_concurrent(&self) -> bool {
        match self {
            Self::Rules(refusal) => refusal.describe().reason == Reason::ConcurrentTransactions,
            _ => false,
        }
    }
}

impl RequestError for Error {
    const REDIRECTS: [Reason; 2] = [Reason::NotCoordinator, Reason::CoordinatorLoading];
}

impl From<admin::Error> for Error {
    fn from(error: admin::Error) -> Self {
        match error {
            admin::Error::Request(error) => error.into(),
            other => Self::remote(other.describe()),
        }
    }
}

impl Describe for Error {
    fn describe(&self) -> Failure {
        let message = self.to_string();
        match self {
            Self::Denied(denied) => denied.describe(),
            Self::Request(error) => error.describe(),
            Self::NotFound(_) => Failure::new(Reason::NotFound, message).with("resource", "transaction"),
            Self::NotCoordinator { leader, .. } => {
                Failure::new(Reason::NotCoordinator, message).leader(leader.clone())
            }
            Self::Loading { .. } => {
                Failure::new(Reason::CoordinatorLoading, message).retry_after(COORDINATOR_PAUSE)
            }
            Self::Rules(refusal) => refusal.describe(),
            Self::Group(error) => error.describe(),
        }
    }
}
