//! Why a call about a transaction failed.

use crate::access::Denied;
use crate::{admin, forward};
use flotilla_types::error::Describe;
use flotilla_types::{Failure, LeaderHint, Reason, TransactionalId};
use std::time::Duration;

/// Why a call about a transaction failed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Error {
    /// The caller may not do it, or has not said who it is.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// A value that cannot work.
    #[error("{field} is {value}, {expected}")]
    Invalid {
        /// As the contract names it.
        field: &'static str,
        /// As given, escaped and cut.
        value: String,
        /// What would be right.
        expected: String,
    },
    /// No producer holds or held this id.
    #[error("transactional id {0} is unknown")]
    NotFound(TransactionalId),
    /// The coordinator's leader is another node. Nothing was done.
    #[error("transactional id {id} is coordinated by another node")]
    NotCoordinator {
        /// Which id.
        id: TransactionalId,
        /// The leader, if known.
        leader: Option<LeaderHint>,
    },
    /// The id has no coordinator now. Nothing was done.
    #[error("coordinator of transactional id {id} is unavailable: {why}")]
    Loading {
        /// Which id.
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
    /// It was sent or proposed, but no outcome came.
    #[error("outcome unknown: {0}")]
    OutcomeUnknown(String),
    /// This node cannot ask.
    #[error("node is quarantined: {0}")]
    Quarantined(String),
    /// Whatever the answering node said.
    #[error("{}", .0.message)]
    Remote(Box<Failure>),
}

/// How long a caller pauses before it looks for a coordinator again.
const COORDINATOR_PAUSE: Duration = Duration::from_millis(100);

impl Error {
    /// A value that cannot work, named as the contract names it.
    pub fn invalid(field: &'static str, value: &str, expected: impl Into<String>) -> Self {
        let shown: String = value.chars().take(80).collect();
        Self::Invalid { field, value: format!("{shown:?}"), expected: expected.into() }
    }

    /// Whether another try, perhaps elsewhere, may do: nothing was done.
    pub(crate) fn is_elsewhere(&self) -> bool {
        match self {
            Self::NotCoordinator { .. } | Self::Loading { .. } => true,
            Self::Remote(failure) => {
                matches!(failure.reason, Reason::NotCoordinator | Reason::CoordinatorLoading)
                    && !failure.outcome_unknown
            }
            _ => false,
        }
    }

    /// Whether it may have been done.
    pub(crate) fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::OutcomeUnknown(_) => true,
            Self::Remote(failure) => failure.outcome_unknown,
            _ => false,
        }
    }

    /// The same, of a call that an earlier attempt may have carried out.
    pub(super) fn with_outcome_unknown(&self) -> Self {
        Self::Remote(Box::new(self.describe().outcome_unknown()))
    }

    /// Whether the id's last transaction is still being ended: a moment later it is done.
    pub(crate) fn is_concurrent(&self) -> bool {
        match self {
            Self::Rules(refusal) => refusal.describe().reason == Reason::ConcurrentTransactions,
            _ => false,
        }
    }
}

impl From<forward::Error> for Error {
    fn from(error: forward::Error) -> Self {
        match error {
            forward::Error::Unreachable(why) => {
                Self::Remote(Box::new(Failure::new(Reason::CoordinatorLoading, why)))
            }
            forward::Error::OutcomeUnknown(why) => Self::OutcomeUnknown(why),
            forward::Error::Refused(failure) => Self::Remote(failure),
        }
    }
}

impl From<admin::Error> for Error {
    fn from(error: admin::Error) -> Self {
        match error {
            admin::Error::OutcomeUnknown(why) => Self::OutcomeUnknown(why),
            admin::Error::Remote(failure) => Self::Remote(failure),
            admin::Error::Quarantined(why) => Self::Quarantined(why),
            other => Self::Remote(Box::new(other.describe())),
        }
    }
}

impl Describe for Error {
    fn describe(&self) -> Failure {
        let message = self.to_string();
        match self {
            Self::Denied(denied) => denied.describe(),
            Self::Invalid { field, .. } => {
                Failure::new(Reason::InvalidArgument, message).with("field", field)
            }
            Self::NotFound(_) => Failure::new(Reason::NotFound, message).with("resource", "transaction"),
            Self::NotCoordinator { leader, .. } => {
                Failure::new(Reason::NotCoordinator, message).leader(leader.clone())
            }
            Self::Loading { .. } => {
                Failure::new(Reason::CoordinatorLoading, message).retry_after(COORDINATOR_PAUSE)
            }
            Self::Rules(refusal) => refusal.describe(),
            Self::Group(error) => error.describe(),
            Self::OutcomeUnknown(_) => Failure::new(Reason::RequestTimedOut, message).outcome_unknown(),
            Self::Quarantined(_) => {
                Failure::new(Reason::StorageFailure, message).retry_after(Duration::from_secs(1))
            }
            Self::Remote(failure) => (**failure).clone(),
        }
    }
}
