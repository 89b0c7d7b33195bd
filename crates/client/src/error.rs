//! What a failed call means for its caller: retry, do not retry, or the outcome is unknown.

use crate::cluster_id::Closed;
use flotilla_proto::convert::errors::{self as wire, RemoteError};
use flotilla_proto::v1;
use flotilla_tls::{Cause, Trouble};
use flotilla_types::trace::TraceId;
use flotilla_types::{Action, LeaderHint, Reason};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;
use tonic_types::StatusExt;

/// The three answers to "may I try again?".
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Class {
    /// Nothing happened; the same call may work later.
    Retriable,
    /// Nothing happened, and the same call will fail again.
    Fatal,
    /// The call may have taken effect, or may still: look first, or accept a repeat.
    OutcomeUnknown,
}

impl Class {
    /// For programs: `retriable`, `fatal`, `outcome_unknown`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Retriable => "retriable",
            Self::Fatal => "fatal",
            Self::OutcomeUnknown => "outcome_unknown",
        }
    }
}

/// A failed call. Cheap to move; clones share nothing and cost a few strings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    remote: Box<RemoteError>,
    class: Class,
    /// The trace of the call that failed, if it was sampled.
    trace: Option<TraceId>,
}

/// Shorthand of this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    /// Whether to try again.
    pub fn class(&self) -> Class {
        self.class
    }

    /// Whether the call may have taken effect, or may yet.
    pub fn is_outcome_unknown(&self) -> bool {
        self.class == Class::OutcomeUnknown
    }

    /// What went wrong; `None` if the server is newer than this library and gave a reason it does not know.
    pub fn reason(&self) -> Option<Reason> {
        self.remote.reason
    }

    /// The reason as the contract spells it: `NOT_LEADER`.
    pub fn reason_name(&self) -> &str {
        &self.remote.reason_name
    }

    /// What to do about it.
    pub fn action(&self) -> Action {
        self.remote.action
    }

    /// The action as the contract spells it: `REFRESH_METADATA`.
    pub fn action_name(&self) -> &'static str {
        wire::action_name(self.remote.action)
    }

    /// Human-readable: lowercase, names the thing and its value.
    pub fn message(&self) -> &str {
        &self.remote.message
    }

    /// Not before this has passed.
    pub fn retry_after(&self) -> Option<Duration> {
        self.remote.retry_after
    }

    /// The leader to ask instead.
    pub fn leader(&self) -> Option<&LeaderHint> {
        self.remote.leader.as_ref()
    }

    /// Facts for programs, by name.
    pub fn metadata(&self) -> &BTreeMap<String, String> {
        &self.remote.metadata
    }

    /// Whether the cluster does not know who calls, or does not allow it, so that a token or an access rule has to
    /// change.
    pub fn is_about_access(&self) -> bool {
        matches!(self.reason(), Some(Reason::Unauthenticated | Reason::PermissionDenied))
            && !self.is_about_tls()
    }

    /// Whether the client and the cluster do not agree on TLS or on a certificate, so that it helps to change one of
    /// them. The metadata has the cause under `tls`: `no_tls`, `tls_wanted`, `not_trusted`, `bad_certificate`,
    /// `certificate_wanted`, `certificate_refused` or `other`.
    pub fn is_about_tls(&self) -> bool {
        self.remote.metadata.contains_key(Cause::KEY)
    }

    /// Whether an address led to another cluster than the one that the client reached first. The metadata has
    /// `address`, `cluster_id` and `expected_cluster_id`.
    pub fn is_wrong_cluster(&self) -> bool {
        self.remote.metadata.contains_key(flotilla_proto::cluster_id::EXPECTED)
    }

    /// The trace of what failed, if it was sampled: what to look for in the collector, or with
    /// `Cluster.GetTrace` at the nodes.
    pub fn trace_id(&self) -> Option<TraceId> {
        self.trace
    }

    /// Whether the node has no such gRPC method. A node that knows the method adds metadata to this reason.
    pub(crate) fn is_unknown_call(&self) -> bool {
        self.reason() == Some(Reason::UnsupportedVersion) && self.remote.metadata.is_empty()
    }

    /// As an item of a stream or an answer said it.
    pub(crate) fn from_wire(error: v1::Error) -> Self {
        Self::from_remote(wire::from_wire(error))
    }

    /// As the status of a call said it. Statuses that no server of ours made (transport, proxies) leave
    /// the outcome unknown: the request may have been on its way.
    pub(crate) fn from_status(status: &tonic::Status) -> Self {
        if Closed::caused(status) {
            return Self::retriable(Reason::LeaderNotAvailable, Closed.to_string());
        }
        let details = status.get_error_details();
        if let Some(info) = details.error_info().filter(|info| info.domain == wire::DOMAIN) {
            let pause = details.retry_info().and_then(|retry| retry.retry_delay);
            return Self::from_remote(wire::from_details(
                &info.reason,
                info.metadata.clone().into_iter().collect(),
                pause,
                status.message(),
            ));
        }
        let message = match status.message() {
            "" => format!("{:?}", status.code()),
            text => format!("{:?}: {text}", status.code()),
        };
        match status.code() {
            tonic::Code::Unimplemented => Self::fatal(Reason::UnsupportedVersion, message),
            tonic::Code::Unauthenticated => Self::fatal(Reason::Unauthenticated, message),
            tonic::Code::PermissionDenied => Self::fatal(Reason::PermissionDenied, message),
            tonic::Code::InvalidArgument => Self::fatal(Reason::InvalidArgument, message),
            _ => Self::outcome_unknown(message),
        }
    }

    /// As the server reported it: its action and outcome decide the class, also for reasons that are newer.
    pub(crate) fn from_remote(remote: RemoteError) -> Self {
        let class = match remote.action {
            _ if remote.outcome_unknown => Class::OutcomeUnknown,
            Action::Fail | Action::AbortTransaction => Class::Fatal,
            Action::Retry
            | Action::RefreshMetadata
            | Action::Rejoin
            | Action::RefreshMember
            | Action::ReinitProducer => Class::Retriable,
        };
        Self { remote: Box::new(remote), class, trace: None }
    }

    pub(crate) fn own(class: Class, reason: Reason, action: Action, message: impl Into<String>) -> Self {
        let remote = RemoteError {
            reason: Some(reason),
            reason_name: reason.name().to_owned(),
            action,
            message: message.into(),
            retry_after: None,
            leader: None,
            metadata: BTreeMap::new(),
            outcome_unknown: class == Class::OutcomeUnknown,
        };
        Self { remote: Box::new(remote), class, trace: None }
    }

    /// Nothing was sent, or nothing was done.
    pub(crate) fn retriable(reason: Reason, message: impl Into<String>) -> Self {
        Self::own(Class::Retriable, reason, Action::Retry, message)
    }

    /// Nothing was done, and trying again will not help.
    pub(crate) fn fatal(reason: Reason, message: impl Into<String>) -> Self {
        Self::own(Class::Fatal, reason, Action::Fail, message)
    }

    /// The request was on its way and no answer came.
    pub(crate) fn outcome_unknown(message: impl Into<String>) -> Self {
        Self::own(Class::OutcomeUnknown, Reason::RequestTimedOut, Action::Retry, message)
    }

    /// Nothing was sent, because the client and a node do not agree on TLS. A node may be about to change, so that what
    /// works already goes on trying.
    pub(crate) fn of_tls(trouble: &Trouble, before: impl fmt::Display) -> Self {
        Self::retriable(Reason::Unauthenticated, format!("{before}: {trouble}"))
            .with(Cause::KEY, trouble.cause.name())
    }

    /// The caller passed an invalid argument.
    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::fatal(Reason::InvalidArgument, message)
    }

    /// The same facts, after an attempt whose outcome is unknown: what is refused now may have been done then.
    pub(crate) fn with_outcome_unknown(mut self) -> Self {
        self.class = Class::OutcomeUnknown;
        self.remote.outcome_unknown = true;
        self
    }

    /// Of a call whose trace is sampled. The first trace stays: it is the innermost.
    pub(crate) fn traced(mut self, trace: Option<TraceId>) -> Self {
        self.trace = self.trace.or(trace);
        self
    }

    /// With more context in front of the message.
    pub(crate) fn context(mut self, before: impl fmt::Display) -> Self {
        self.remote.message = format!("{before}: {}", self.remote.message);
        self
    }

    /// With a fact for programs.
    pub(crate) fn with(mut self, key: &str, value: impl fmt::Display) -> Self {
        self.remote.metadata.insert(key.to_owned(), value.to_string());
        self
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.remote.reason_name, self.remote.message)?;
        if self.is_outcome_unknown() { f.write_str(" (outcome unknown)") } else { Ok(()) }
    }
}

impl std::error::Error for Error {}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::Failure;

    #[test]
    fn action_and_outcome_decide_the_class() {
        let class = |failure: Failure| Error::from_wire(wire::to_wire(&failure)).class();
        assert_eq!(class(Failure::new(Reason::NotLeader, "")), Class::Retriable);
        assert_eq!(class(Failure::new(Reason::BatchTooLarge, "")), Class::Fatal);
        assert_eq!(class(Failure::new(Reason::RequestTimedOut, "").outcome_unknown()), Class::OutcomeUnknown);
        assert_eq!(class(Failure::new(Reason::BatchTooLarge, "").outcome_unknown()), Class::OutcomeUnknown);
    }

    #[test]
    fn a_status_without_details_leaves_the_outcome_open() {
        for code in [tonic::Code::Unavailable, tonic::Code::Internal, tonic::Code::Cancelled] {
            let error = Error::from_status(&tonic::Status::new(code, "broken pipe"));
            assert_eq!(error.class(), Class::OutcomeUnknown, "{code:?}");
        }
        let error = Error::from_status(&tonic::Status::unimplemented("no"));
        assert_eq!(error.class(), Class::Fatal);
    }
}
