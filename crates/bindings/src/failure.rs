//! The errors that the packages raise.

use flotilla_client::{Error, TransactionError};
use flotilla_types::Reason;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

pub type Result<T, E = Failure> = std::result::Result<T, E>;

/// The fields of a `FlotillaError`. A package selects the class by the reason.
#[derive(Clone, Debug)]
pub struct Failure {
    /// A reason of the API, or one of this type's constants.
    pub reason: Box<str>,
    pub message: String,
    pub action: &'static str,
    pub outcome_unknown: bool,
    pub retry_after: Duration,
    pub metadata: BTreeMap<String, String>,
}

impl Failure {
    pub const CLOSED: &str = "CLOSED";
    /// An argument has the wrong type. Python raises `TypeError`.
    pub const WRONG_TYPE: &str = "WRONG_TYPE";
    /// An object is used by two callers at once. Python raises `RuntimeError`.
    pub const IN_USE: &str = "IN_USE";

    pub fn new(reason: &str, message: impl Into<String>) -> Self {
        Self {
            reason: reason.into(),
            message: message.into(),
            action: "FAIL",
            outcome_unknown: false,
            retry_after: Duration::ZERO,
            metadata: BTreeMap::new(),
        }
    }

    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new("INVALID_ARGUMENT", message)
    }

    pub(crate) fn closed(kind: &str) -> Self {
        Self::new(Self::CLOSED, format!("the {kind} is closed; create a new one"))
    }

    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self { action: "RETRY", ..Self::new("UNAVAILABLE", message) }
    }

    pub(crate) fn unknown_method(method: &str) -> Self {
        Self::new(
            "UNSUPPORTED_VERSION",
            format!("the native module has no method {method}; reinstall the package"),
        )
    }

    /// Appends a remedy to the message.
    pub(crate) fn note(mut self, remedy: impl fmt::Display) -> Self {
        self.message = format!("{}; {remedy}", self.message);
        self
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let detail = |key| error.metadata().get(key);
        let reason = match detail("producer").map(String::as_str) {
            Some("dropped") => Self::CLOSED,
            _ if error.is_unreachable() || error.is_about_tls() => "UNAVAILABLE",
            _ => error.reason_name(),
        };
        let remedy = detail("topic").filter(|_| error.reason() == Some(Reason::BatchTooLarge));
        let remedy =
            remedy.map(|topic| format!("; send less at once, or raise max_batch_bytes of topic {topic}"));
        Self {
            reason: reason.into(),
            message: error.message().to_owned() + &remedy.unwrap_or_default(),
            action: error.action_name(),
            outcome_unknown: error.is_outcome_unknown(),
            retry_after: error.retry_after().unwrap_or_default(),
            metadata: error.metadata().clone(),
        }
    }
}

impl From<TransactionError> for Failure {
    fn from(error: TransactionError) -> Self {
        error.into_error().into()
    }
}
