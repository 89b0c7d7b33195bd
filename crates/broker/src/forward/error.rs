//! The errors that all components share.

use flotilla_types::error::Describe;
use flotilla_types::{Failure, Reason};
use std::time::Duration;

/// Starts the message of [`Error::OutcomeUnknown`]. Nodes send only the whole message, so the receiver strips the
/// prefix to recover the cause.
pub(super) const OUTCOME_UNKNOWN_PREFIX: &str = "outcome unknown: ";

/// An error that any request can fail with. Each component's error has a variant that wraps it.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Error {
    /// A field of the request is invalid.
    #[error("{field} is {value}, {expected}")]
    Invalid {
        /// The field's name in the API.
        field: &'static str,
        /// The given value, escaped.
        value: String,
        /// What is valid, starting with "expected".
        expected: String,
    },
    /// The request was sent or proposed, and may have been applied.
    #[error("{prefix}{0}", prefix = OUTCOME_UNKNOWN_PREFIX)]
    OutcomeUnknown(String),
    /// This node is quarantined and serves no requests.
    #[error("node is quarantined: {0}")]
    Quarantined(String),
    /// The receiving node cannot decode the request, because it runs an older version. Nothing was applied.
    #[error("{}", .0.message)]
    Unsupported(Box<Failure>),
    /// A failure that another node or component returned.
    #[error("{}", .0.message)]
    Remote(Box<Failure>),
}

impl Describe for Error {
    fn describe(&self) -> Failure {
        let message = self.to_string();
        match self {
            Self::Invalid { field, .. } => {
                Failure::new(Reason::InvalidArgument, message).with("field", field)
            }
            Self::OutcomeUnknown(_) => Failure::new(Reason::RequestTimedOut, message).outcome_unknown(),
            Self::Quarantined(_) => {
                Failure::new(Reason::StorageFailure, message).retry_after(Duration::from_secs(1))
            }
            Self::Unsupported(failure) | Self::Remote(failure) => (**failure).clone(),
        }
    }
}

/// Why a request to another node failed.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum PeerError {
    /// The request was not sent.
    Unreachable(String),
    /// The node returned a failure, or no readable response.
    Failed(Error),
}

/// A component's error type.
pub(crate) trait RequestError: Describe + From<Error> + Clone + Send + Sync + 'static {
    /// The reasons with which the component reports that its leader is another node, or unavailable.
    const REDIRECTS: [Reason; 2];

    /// An unreachable node is reported like an unavailable leader.
    fn from_peer(error: PeerError) -> Self {
        match error {
            PeerError::Unreachable(why) => Self::remote(Failure::new(Self::REDIRECTS[1], why)),
            PeerError::Failed(error) => Self::from(error),
        }
    }

    /// Whether nothing was applied, and another node or a later attempt may succeed.
    fn is_redirect(&self) -> bool {
        let failure = self.describe();
        Self::REDIRECTS.contains(&failure.reason) && !failure.outcome_unknown
    }

    /// Whether the request may have been applied.
    fn is_outcome_unknown(&self) -> bool {
        self.describe().outcome_unknown
    }

    /// The same error for a retry whose earlier attempt may have been applied.
    fn with_outcome_unknown(&self) -> Self {
        Self::remote(self.describe().outcome_unknown())
    }

    fn outcome_unknown(why: impl Into<String>) -> Self {
        Self::from(Error::OutcomeUnknown(why.into()))
    }

    /// The state machine applied a command and returned a result of another kind, which is a bug.
    fn unexpected(operation: &str) -> Self {
        Self::outcome_unknown(format!("unexpected result of {operation}"))
    }

    fn quarantined(why: String) -> Self {
        Self::from(Error::Quarantined(why))
    }

    fn remote(failure: Failure) -> Self {
        Self::from(Error::Remote(Box::new(failure)))
    }
}
