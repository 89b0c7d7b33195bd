//! Classifies failed export requests as the OTLP specification requires, and describes them with a remedy.

use crate::grpc::code_name;
use crate::headers::Headers;
use flotilla_tls::probe::Protocol;
use flotilla_tls::{Cause, TlsError};
use http::StatusCode;
use std::time::Duration;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

const QUOTE_MAX_CHARS: usize = 300;
/// How gRPC servers in Go and C++, Java, .NET and Rust describe an oversized request. It has no status code of its own.
const TOO_LARGE: [&str; 4] = ["larger than", "exceeds maximum size", "exceeds the maximum", "too large"];
const NOT_GRPC: &str = "the server does not speak gRPC: is this the port for OTLP/HTTP? Use the collector's gRPC port, \
                        usually 4317";
const CHECK_CREDENTIALS: &str = "; check the credentials in the export headers";

/// A failed request.
#[derive(Debug)]
pub(crate) struct Failure {
    pub kind: Kind,
    /// A summary, and details after the first colon.
    pub message: String,
}

/// Determines whether and when a request is repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// There was no response. Retried with backoff, except during shutdown.
    Connection,
    /// Retried with backoff.
    Retryable,
    /// Retried after the collector's delay.
    Throttled(Duration),
    /// Split into smaller requests.
    TooLarge,
    /// Never retried.
    Permanent,
}

impl Failure {
    pub fn connection(message: impl Into<String>) -> Self {
        Self { kind: Kind::Connection, message: message.into() }
    }

    pub fn retryable(message: impl Into<String>) -> Self {
        Self { kind: Kind::Retryable, message: message.into() }
    }

    pub fn permanent(message: impl Into<String>) -> Self {
        Self { kind: Kind::Permanent, message: message.into() }
    }

    pub fn from_status(status: &Status, headers: &Headers) -> Self {
        let delay = status.get_details_retry_info().map(|info| info.retry_delay.unwrap_or_default());
        let is_too_large = delay.is_none() && TOO_LARGE.iter().any(|text| status.message().contains(text));
        let kind = match status.code() {
            Code::ResourceExhausted | Code::OutOfRange if is_too_large => Kind::TooLarge,
            Code::ResourceExhausted => delay.map_or(Kind::Permanent, Kind::Throttled),
            Code::Cancelled
            | Code::DeadlineExceeded
            | Code::Aborted
            | Code::OutOfRange
            | Code::Unavailable
            | Code::DataLoss => delay.map_or(Kind::Retryable, Kind::Throttled),
            _ => Kind::Permanent,
        };
        let hint = match (kind, status.code()) {
            (Kind::Throttled(delay), _) => format!("; it requested a delay of {delay:?}"),
            (_, Code::Unauthenticated | Code::PermissionDenied) => CHECK_CREDENTIALS.to_owned(),
            (_, Code::Unimplemented) => "; check that it has an OTLP receiver for this signal".to_owned(),
            _ => String::new(),
        };
        let (code, text) = (code_name(status.code()), quote(status.message(), headers));
        Self { kind, message: format!("the collector returned {code}: {text}{hint}") }
    }

    /// A response without a gRPC status, from a proxy or an HTTP server.
    pub fn from_http(status: StatusCode) -> Self {
        let (kind, hint) = match status.as_u16() {
            429 | 502..=504 => (Kind::Retryable, ""),
            413 => (Kind::TooLarge, ""),
            401 | 403 => (Kind::Permanent, CHECK_CREDENTIALS),
            500.. => (Kind::Permanent, ""),
            _ => return Self::permanent(format!("{NOT_GRPC} (it returned HTTP {status})")),
        };
        Self { kind, message: format!("the server returned HTTP {status}{hint}") }
    }

    pub fn from_tls(error: &TlsError) -> Self {
        Self::connection(match error.cause {
            Cause::NoTls => format!("{error}; use http:// for a plaintext collector"),
            Cause::NotTrusted => format!("{error}; set the CA file, for example in OTEL_EXPORTER_OTLP_CERTIFICATE"),
            Cause::CertificateWanted => "the collector requires a client certificate: set one, for example in \
                                         OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and OTEL_EXPORTER_OTLP_CLIENT_KEY"
                .to_owned(),
            _ if error.message.contains("ALPN") => NOT_GRPC.to_owned(),
            _ => error.to_string(),
        })
    }

    /// Identifies a server by the first bytes of its response to the HTTP/2 preface. `None` if it speaks HTTP/2.
    pub fn from_preface(protocol: Protocol, is_tls: bool) -> Option<Self> {
        Some(match protocol {
            Protocol::Http2 => return None,
            Protocol::Tls => Self::connection("the collector requires TLS: use https://"),
            Protocol::Closed => {
                let hint =
                    if is_tls { "check the client certificate" } else { "use https:// if it requires TLS" };
                Self::connection(format!(
                    "the server closed the connection without a response: {hint}, and check that this is the \
                     collector's gRPC port (usually 4317), not the port for OTLP/HTTP"
                ))
            }
            Protocol::Http1 | Protocol::Other => Self::connection(NOT_GRPC),
        })
    }
}

/// A collector's text, made safe for logs and terminals.
pub(crate) fn quote(text: &str, headers: &Headers) -> String {
    format!("{:?}", headers.redact(text).chars().take(QUOTE_MAX_CHARS).collect::<String>())
}
