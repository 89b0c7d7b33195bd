//! Errors with an HTTP status, a reason and a remedy.

use crate::ui::{self, Tone};
use flotilla_types::error::Describe;
use flotilla_types::text::abbreviate;
use flotilla_types::{Action, Failure, Reason, duration};
use http::StatusCode;
use maud::{Markup, Render, html};
use std::time::Duration;

const MESSAGE_MAX_BYTES: usize = 2048;

/// Why a request, or one part of a page, failed.
#[derive(Clone, Debug)]
pub struct Error {
    /// The status of the response.
    pub status: StatusCode,
    /// The reason and the message.
    pub failure: Box<Failure>,
    remedy: Option<&'static str>,
}

impl Error {
    /// Derives the status from the reason.
    pub fn of(mut failure: Failure) -> Self {
        let status = match failure.reason {
            Reason::Unauthenticated => StatusCode::UNAUTHORIZED,
            Reason::PermissionDenied => StatusCode::FORBIDDEN,
            Reason::NotFound | Reason::UnknownTopicOrPartition => StatusCode::NOT_FOUND,
            Reason::InvalidArgument | Reason::InvalidRecord | Reason::BatchTooLarge => {
                StatusCode::BAD_REQUEST
            }
            _ if failure.action == Action::Fail => StatusCode::CONFLICT,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        failure.message = abbreviate(&failure.message, MESSAGE_MAX_BYTES);
        Self { status, failure: Box::new(failure), remedy: None }
    }

    /// The error of a call that changes nothing, and whose outcome is therefore never in doubt.
    pub(crate) fn of_read(error: &impl Describe) -> Self {
        Self::of(error.describe()).for_read()
    }

    /// See [`Error::of_read`].
    pub(crate) fn for_read(mut self) -> Self {
        self.failure.outcome_unknown = false;
        self.failure.message = read_message(&self.failure);
        self
    }

    /// An error that the console detects itself.
    pub fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self::of(Failure::new(reason, message))
    }

    /// An error in a parameter.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(Reason::InvalidArgument, message)
    }

    /// Replaces the status.
    pub fn with_status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }

    /// Replaces the general remedy for the reason.
    pub fn with_remedy(self, remedy: &'static str) -> Self {
        Self { remedy: Some(remedy), ..self }
    }

    pub(crate) fn title(&self) -> &'static str {
        match self.status {
            _ if self.failure.outcome_unknown => "Outcome unknown",
            StatusCode::UNAUTHORIZED => "Not signed in",
            StatusCode::FORBIDDEN => "Permission denied",
            StatusCode::NOT_FOUND => "Not found",
            StatusCode::CONFLICT => "Request refused",
            StatusCode::SERVICE_UNAVAILABLE => "Temporarily unavailable",
            _ => "Invalid request",
        }
    }

    pub(crate) fn remedy(&self) -> &'static str {
        self.remedy.unwrap_or(match self.status {
            _ if self.failure.outcome_unknown => "The change may have taken effect. Check before you retry.",
            _ if self.failure.reason == Reason::UnsupportedVersion => "Complete the upgrade of all nodes.",
            StatusCode::UNAUTHORIZED => "Sign in with a valid token.",
            StatusCode::FORBIDDEN => "An administrator can grant this permission.",
            StatusCode::NOT_FOUND => "Check the address. The resource may have been deleted.",
            StatusCode::CONFLICT => "Resolve the cause, then try again.",
            StatusCode::SERVICE_UNAVAILABLE => {
                "Try again. If the error persists, check the cluster's health."
            }
            _ => "Correct the input and try again.",
        })
    }
}

/// Limits the time of a call that changes nothing. `responder` names what the call waits for.
pub(crate) async fn read_within<T, E: Describe>(
    limit: Duration,
    responder: &str,
    call: impl Future<Output = Result<T, E>>,
) -> Result<T, Error> {
    let Ok(result) = tokio::time::timeout(limit, call).await else {
        let message = format!("{responder} did not respond within {}", duration::format(limit));
        return Err(Error::new(Reason::RequestTimedOut, message));
    };
    result.map_err(|error| Error::of_read(&error))
}

/// The message of a failed call that changes nothing.
pub(crate) fn read_message(failure: &Failure) -> String {
    failure.message.replacen("outcome unknown: ", "", 1)
}

/// The value of the attribute `data-timeout`, which marks content that a reload may complete.
pub(crate) fn timeout_marker(failure: &Failure) -> Option<&'static str> {
    (failure.reason == Reason::RequestTimedOut).then_some("request")
}

impl Render for Error {
    fn render(&self) -> Markup {
        let body = html! {
            p data-timeout=[timeout_marker(&self.failure)] { (ui::text(&self.failure.message)) }
            p { (self.remedy()) }
        };
        ui::notice(Tone::Danger, self.title(), body)
    }
}

impl<E: Describe> From<E> for Error {
    fn from(error: E) -> Self {
        Self::of(error.describe())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_broker::forward;

    #[test]
    fn only_a_change_has_an_unknown_outcome() {
        let timeout = forward::Error::OutcomeUnknown("no response".to_owned());
        let read = Error::of_read(&timeout);
        assert_eq!((read.title(), read.failure.message.as_str()), ("Temporarily unavailable", "no response"));
        assert_eq!(Error::from(timeout).title(), "Outcome unknown");
    }
}
