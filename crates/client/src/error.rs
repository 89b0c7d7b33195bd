//! Errors and their classification as retriable, fatal or of unknown outcome.

use crate::cluster_id::Closed;
use flotilla_proto::convert::errors::{self as wire, RemoteError};
use flotilla_proto::v1;
use flotilla_tls::{Cause, TlsError, probe};
use flotilla_types::trace::TraceId;
use flotilla_types::{Action, LeaderHint, Reason, SchemaReason};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;
use tonic_types::StatusExt;

const WRONG_PORT: &str = "wrong_port";
const UNREACHABLE: &str = "unreachable";
const ACCEPTED: &str = "connection_accepted";

/// Whether a failed call can be retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Class {
    /// The call had no effect and may succeed if retried.
    Retriable,
    /// The call had no effect and will fail again if retried.
    Fatal,
    /// The call may have taken effect or may still do so. Check the result before retrying, or accept a
    /// duplicate.
    OutcomeUnknown,
}

impl Class {
    /// Returns the machine-readable name: `retriable`, `fatal` or `outcome_unknown`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Retriable => "retriable",
            Self::Fatal => "fatal",
            Self::OutcomeUnknown => "outcome_unknown",
        }
    }
}

/// The error of a failed call. It is cheap to move. Cloning it copies a few strings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    remote: Box<RemoteError>,
    class: Class,
    /// The trace of the call that failed, if it was sampled.
    trace: Option<TraceId>,
}

/// The result type of this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    /// Returns whether the call can be retried.
    pub fn class(&self) -> Class {
        self.class
    }

    /// Returns whether the call may have taken effect or may still do so.
    pub fn is_outcome_unknown(&self) -> bool {
        self.class == Class::OutcomeUnknown
    }

    /// Returns whether a record or its batch failed the topic's schema check.
    pub fn is_schema_refusal(&self) -> bool {
        // The registry's own errors can name a subject too, but with another `schema_error`.
        matches!(self.reason(), Some(Reason::InvalidArgument | Reason::InvalidRecord))
            && self.metadata().contains_key("subject")
            && self.metadata().get(SchemaReason::KEY).is_none_or(|name| name == SchemaReason::Unknown.name())
    }

    /// Returns the error reason, or `None` if a newer server sent a reason that this library does not know.
    pub fn reason(&self) -> Option<Reason> {
        self.remote.reason
    }

    /// Returns the API name of the reason, such as `NOT_LEADER`.
    pub fn reason_name(&self) -> &str {
        &self.remote.reason_name
    }

    /// Returns the action that the caller should take.
    pub fn action(&self) -> Action {
        self.remote.action
    }

    /// Returns the API name of the action, such as `REFRESH_METADATA`.
    pub fn action_name(&self) -> &'static str {
        wire::action_name(self.remote.action)
    }

    /// Returns the human-readable message.
    pub fn message(&self) -> &str {
        &self.remote.message
    }

    /// Returns the minimum time to wait before retrying.
    pub fn retry_after(&self) -> Option<Duration> {
        self.remote.retry_after
    }

    /// Returns the leader on which to retry.
    pub fn leader(&self) -> Option<&LeaderHint> {
        self.remote.leader.as_ref()
    }

    /// Returns machine-readable details as key-value pairs.
    pub fn metadata(&self) -> &BTreeMap<String, String> {
        &self.remote.metadata
    }

    /// Returns whether authentication or authorization failed. Resolving it requires a different token or
    /// ACL.
    pub fn is_about_access(&self) -> bool {
        matches!(self.reason(), Some(Reason::Unauthenticated | Reason::PermissionDenied))
            && !self.is_about_tls()
    }

    /// Returns whether the error was caused by the TLS configuration or a certificate of the client or the
    /// cluster. The metadata entry `tls` contains the cause: `no_tls`, `tls_wanted`, `not_trusted`,
    /// `bad_certificate`, `certificate_wanted`, `certificate_refused` or `other`.
    pub fn is_about_tls(&self) -> bool {
        self.remote.metadata.contains_key(Cause::KEY)
    }

    /// Returns whether an address belongs to a different cluster than the one that the client first connected
    /// to. The metadata contains `address`, `cluster_id` and `expected_cluster_id`.
    pub fn is_wrong_cluster(&self) -> bool {
        self.remote.metadata.contains_key(flotilla_proto::cluster_id::EXPECTED)
    }

    /// Returns whether an address is not the client port of a node. The metadata contains `address`, and in
    /// `wrong_port` what listens there: `http`, `peer`, `grpc` or `other`.
    pub fn is_wrong_port(&self) -> bool {
        self.remote.metadata.contains_key(WRONG_PORT)
    }

    /// Returns whether no connection could be established, as opposed to a node responding with an error. If
    /// the address comes from the cluster, the metadata entry `advertised_by` contains its node.
    pub fn is_unreachable(&self) -> bool {
        self.remote.metadata.contains_key(UNREACHABLE)
    }

    /// Ranks the errors of several endpoints. A node's response explains the most, and an endpoint that may
    /// recover outranks a misconfigured one, so that the call is retried.
    pub(crate) fn relevance(&self) -> usize {
        let ranks = [self.is_wrong_port(), self.is_about_tls(), self.is_unreachable()];
        ranks.iter().take_while(|applies| !**applies).count()
    }

    /// Returns the trace ID of the failed request, if it was sampled. Use it to find the trace in the
    /// collector or with `Cluster.GetTrace`.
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
        if has_oversized_headers(status) {
            // The token is the only header of variable size.
            let message = "token is too large: the request headers exceed the node's limits.header_list_bytes \
                (default 16KiB) or the limit of a proxy";
            return Self::fatal(Reason::Unauthenticated, message).with("token", "too_large");
        }
        let message = match (std::error::Error::source(status), http_status(status), status.message()) {
            (Some(source), ..) => probe::describe(source),
            (_, Some(code), _) => {
                format!("the server or a proxy returned HTTP {code} instead of a gRPC response")
            }
            (.., "") => status.code().description().to_lowercase(),
            (.., text) => text.to_owned(),
        };
        match status.code() {
            tonic::Code::Unimplemented => Self::fatal(Reason::UnsupportedVersion, message),
            tonic::Code::Unauthenticated => Self::fatal(Reason::Unauthenticated, message),
            tonic::Code::PermissionDenied => Self::fatal(Reason::PermissionDenied, message),
            tonic::Code::InvalidArgument => Self::fatal(Reason::InvalidArgument, message),
            // Only the node's refusal of a request has headers. A response that is too large here has the same code.
            tonic::Code::OutOfRange if status.metadata().contains_key("content-type") => {
                Self::fatal(Reason::InvalidArgument, format!("{message}; split the request"))
            }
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
    #[doc(hidden)]
    pub fn fatal(reason: Reason, message: impl Into<String>) -> Self {
        Self::own(Class::Fatal, reason, Action::Fail, message)
    }

    /// The request was on its way and no answer came.
    pub(crate) fn outcome_unknown(message: impl Into<String>) -> Self {
        Self::own(Class::OutcomeUnknown, Reason::RequestTimedOut, Action::Retry, message)
    }

    /// Nothing was sent, because the client and a node do not agree on TLS. A node may be about to change, so that what
    /// works already goes on trying.
    pub(crate) fn of_tls(trouble: &TlsError, before: impl fmt::Display) -> Self {
        Self::retriable(Reason::Unauthenticated, format!("{before}: {trouble}"))
            .with(Cause::KEY, trouble.cause.name())
    }

    /// No node has responded at `address`, and nothing was sent.
    pub(crate) fn unreachable(address: &str, cause: &probe::Cause) -> Self {
        let hint = match cause {
            probe::Cause::Closed => {
                " without a response (the node is starting or at its limits.connections or \
                 limits.connections_per_address, or this is not its client port)"
            }
            _ => "",
        };
        let message = format!("cannot connect to node at {address}: {cause}{hint}");
        let error = Self::retriable(Reason::LeaderNotAvailable, message).with(UNREACHABLE, true);
        if matches!(cause, probe::Cause::Other(_)) { error } else { error.with(ACCEPTED, true) }
    }

    /// Whether a server accepted the connection, but did not respond as a node does.
    pub(crate) fn was_accepted(&self) -> bool {
        self.remote.metadata.contains_key(ACCEPTED)
    }

    /// The error for `server` at `address`, unless it is a client port. Retriable, because other addresses may work.
    pub(crate) fn wrong_port(address: &str, server: probe::Server) -> Option<Self> {
        if server == probe::Server::Tls {
            return Some(Self::of_tls(
                &TlsError::tls_wanted(),
                format!("cannot connect to node at {address}"),
            ));
        }
        let message = server.mismatch(address, flotilla_tls::Port::Client)?;
        Some(Self::retriable(Reason::LeaderNotAvailable, message).with(WRONG_PORT, server.name()))
    }

    /// The same message and metadata, as a mistake of the caller.
    pub(crate) fn into_invalid(self) -> Self {
        let mut invalid = Self::invalid(self.message());
        invalid.remote.metadata = self.remote.metadata;
        invalid
    }

    /// Appends an explanation to the message.
    pub(crate) fn note(mut self, after: impl fmt::Display) -> Self {
        self.remote.message = format!("{}; {after}", self.remote.message);
        self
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

    /// Returns the same error with more context in front of its message.
    #[must_use]
    pub fn context(mut self, before: impl fmt::Display) -> Self {
        self.remote.message = format!("{before}: {}", self.remote.message);
        self
    }

    /// With a fact for programs.
    pub(crate) fn with(mut self, key: &str, value: impl fmt::Display) -> Self {
        self.remote.metadata.insert(key.to_owned(), value.to_string());
        self
    }
}

/// The HTTP status of a response that is not gRPC. tonic exposes it only as text.
pub(crate) fn http_status(status: &tonic::Status) -> Option<u16> {
    let prefixes = ["mapped from HTTP status code ", "while receiving response with status: "];
    prefixes.iter().find_map(|prefix| status.message().split_once(prefix)?.1.get(..3)?.parse().ok())
}

/// A node responds to oversized headers with status 431, and to those far above its limit with a GOAWAY frame. tonic
/// exposes both only as text.
fn has_oversized_headers(status: &tonic::Status) -> bool {
    let text = flotilla_types::error::with_causes(status);
    ["HTTP status code 431", "header_list_way_too_large", "too_many_continuations"]
        .iter()
        .any(|sign| text.contains(sign))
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
    fn only_a_failed_schema_check_is_a_schema_refusal() {
        for (failure, expected) in [
            (Failure::new(Reason::InvalidRecord, ""), true),
            (Failure::new(Reason::InvalidArgument, ""), true),
            (SchemaReason::Unknown.failure(""), true),
            (SchemaReason::Incompatible.failure(""), false),
            (Failure::new(Reason::NotFound, ""), false),
        ] {
            let is_refusal = |failure: &Failure| Error::from_wire(wire::to_wire(failure)).is_schema_refusal();
            assert!(!is_refusal(&failure));
            assert_eq!(is_refusal(&failure.with("subject", "orders")), expected);
        }
    }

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
