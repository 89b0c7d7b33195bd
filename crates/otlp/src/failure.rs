//! Classifies failed export requests as the OTLP specification requires, and describes them with a remedy.

use crate::config::Protocol;
use crate::grpc::code_name;
use crate::headers::Headers;
use flotilla_tls::probe;
use flotilla_tls::{Cause, TlsError};
use http::HeaderMap;
use http::header::{DATE, RETRY_AFTER};
use http::response::Parts;
use std::time::Duration;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

const QUOTE_MAX_CHARS: usize = 300;
/// How gRPC servers in Go and C++, Java, .NET and Rust describe an oversized request. It has no status code of its own.
const TOO_LARGE: [&str; 4] = ["larger than", "exceeds maximum size", "exceeds the maximum", "too large"];
const NOT_GRPC: &str = "the server does not speak gRPC: is this the port for OTLP/HTTP? Use the collector's gRPC port, \
                        usually 4317, or the protocol http/protobuf";
const NOT_HTTP: &str = "the server does not speak HTTP/1.1: is this the port for gRPC? Use the collector's port for \
                        OTLP/HTTP, usually 4318, or the protocol grpc";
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

    /// An HTTP error, with the explanation from its body.
    pub fn from_http(head: &Parts, message: &str, headers: &Headers) -> Self {
        let (kind, hint) = match (head.status.as_u16(), retry_after(&head.headers)) {
            (429 | 502..=504, Some(delay)) => {
                (Kind::Throttled(delay), format!("; it requested a delay of {delay:?}"))
            }
            (429 | 502..=504, None) => (Kind::Retryable, String::new()),
            (413, _) => (Kind::TooLarge, String::new()),
            (400, _) if TOO_LARGE.iter().any(|text| message.contains(text)) => {
                (Kind::TooLarge, String::new())
            }
            (401 | 403, _) => (Kind::Permanent, CHECK_CREDENTIALS.to_owned()),
            (300..=399, _) => {
                (Kind::Permanent, "; redirects are not followed, so use the final URL".to_owned())
            }
            (404 | 405, _) => {
                (Kind::Permanent, "; check the path, and that the collector accepts this signal".to_owned())
            }
            _ => (Kind::Permanent, String::new()),
        };
        let text = if message.is_empty() { String::new() } else { format!(": {}", quote(message, headers)) };
        Self { kind, message: format!("the server returned HTTP {}{text}{hint}", head.status) }
    }

    /// The response of a proxy or an HTTP server to a gRPC request.
    pub fn without_grpc_status(head: &Parts, headers: &Headers) -> Self {
        match head.status.as_u16() {
            401 | 403 | 413 | 429 | 500.. => Self::from_http(head, "", headers),
            _ => Self::permanent(format!("{NOT_GRPC} (it returned HTTP {})", head.status)),
        }
    }

    pub fn from_tls(error: &TlsError, protocol: Protocol) -> Self {
        Self::connection(match error.cause {
            Cause::NoTls => format!("{error}; use http:// for a plaintext collector"),
            Cause::NotTrusted => format!("{error}; set the CA file, for example in OTEL_EXPORTER_OTLP_CERTIFICATE"),
            Cause::CertificateWanted => "the collector requires a client certificate: set one, for example in \
                                         OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and OTEL_EXPORTER_OTLP_CLIENT_KEY"
                .to_owned(),
            _ if error.message.contains("ALPN") => mismatch(protocol).to_owned(),
            _ => error.to_string(),
        })
    }

    /// Identifies a server by the first bytes of its response to the HTTP/2 preface. `None` if it speaks `expected`.
    pub fn from_preface(found: probe::Protocol, expected: Protocol, is_tls: bool) -> Option<Self> {
        Some(match (found, expected) {
            (probe::Protocol::Http2, Protocol::Grpc) | (probe::Protocol::Http1, Protocol::HttpProtobuf) => {
                return None;
            }
            (probe::Protocol::Tls, _) => Self::connection("the collector requires TLS: use https://"),
            (probe::Protocol::Closed, _) => {
                let hint =
                    if is_tls { "check the client certificate" } else { "use https:// if it requires TLS" };
                Self::connection(format!(
                    "the server closed the connection without a response: {hint}, and check the port, which is \
                     usually 4317 for gRPC and 4318 for OTLP/HTTP"
                ))
            }
            _ => Self::connection(mismatch(expected)),
        })
    }
}

fn mismatch(expected: Protocol) -> &'static str {
    match expected {
        Protocol::Grpc => NOT_GRPC,
        Protocol::HttpProtobuf => NOT_HTTP,
    }
}

/// The delay in `Retry-After`. A date is compared with the response's `Date`, so the clocks need not agree.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name| headers.get(name)?.to_str().ok();
    if let Ok(seconds) = text(RETRY_AFTER)?.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = |name| httpdate::parse_http_date(text(name)?).ok();
    date(RETRY_AFTER)?.duration_since(date(DATE)?).ok()
}

/// A collector's text, made safe for logs and terminals.
pub(crate) fn quote(text: &str, headers: &Headers) -> String {
    format!("{:?}", headers.redact(text).chars().take(QUOTE_MAX_CHARS).collect::<String>())
}
