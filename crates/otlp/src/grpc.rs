//! The wire format of a unary gRPC call: message framing, gzip and the status.
//!
//! Calls are sent directly over HTTP/2 instead of through `tonic`, because the HTTP status identifies proxies and OTLP/HTTP
//! ports.

use crate::config::{Compression, Config, Signal};
use crate::endpoint::Endpoint;
use crate::failure::Failure;
use crate::gzip;
use crate::headers::Headers;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use bytes::Bytes;
use http::header::{CONTENT_TYPE, TE};
use http::response::Parts;
use http::{HeaderMap, HeaderValue, Request};
use http_body_util::Collected;
use tonic::{Code, Status};

/// The compression flag and the message length.
const PREFIX_BYTES: usize = 5;

/// The request that carries `message`.
pub(crate) fn request(
    endpoint: &Endpoint,
    signal: Signal,
    config: &Config,
    message: &[u8],
) -> http::Result<Request<Bytes>> {
    let service = match signal {
        Signal::Traces => "trace.v1.TraceService",
        Signal::Metrics => "metrics.v1.MetricsService",
    };
    let mut builder = Request::post(format!("{endpoint}/opentelemetry.proto.collector.{service}/Export"))
        .header(CONTENT_TYPE, "application/grpc")
        .header(TE, "trailers")
        .header("grpc-accept-encoding", "gzip")
        .header("grpc-timeout", format!("{}m", config.timeout.as_millis()));
    if config.compression == Compression::Gzip {
        builder = builder.header("grpc-encoding", "gzip");
    }
    builder.body(frame(message, config.compression))
}

/// The framed message of a successful response. `headers` are those of the request.
pub(crate) fn response(head: &Parts, body: Collected<Bytes>, headers: &Headers) -> Result<Bytes, Failure> {
    let is_grpc =
        head.headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
    match body.trailers().and_then(status).or_else(|| status(&head.headers)) {
        Some(status) if status.code() == Code::Ok => Ok(body.to_bytes()),
        Some(status) => Err(Failure::from_status(&status, headers)),
        None if is_grpc && head.status.is_success() => {
            Err(Failure::retryable("the response ended without a gRPC status"))
        }
        None => Err(Failure::without_grpc_status(head, headers)),
    }
}

/// The body that carries `message`.
pub(crate) fn frame(message: &[u8], compression: Compression) -> Bytes {
    let mut body = vec![0; PREFIX_BYTES];
    match compression {
        Compression::None => body.extend_from_slice(message),
        Compression::Gzip => {
            body[0] = 1;
            gzip::compress(message, &mut body);
        }
    }
    let length = (body.len() - PREFIX_BYTES) as u32;
    body[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    body.into()
}

/// The message in `body`. `None` if it is malformed or decompresses to more than `max_bytes`.
pub(crate) fn unframe(body: &Bytes, max_bytes: usize) -> Option<Bytes> {
    let ([is_compressed, length @ ..], message) = body.split_first_chunk::<PREFIX_BYTES>()?;
    if u32::from_be_bytes(*length) as usize != message.len() {
        return None;
    }
    if *is_compressed == 0 || message.is_empty() {
        return Some(body.slice(PREFIX_BYTES..));
    }
    gzip::decompress(message, max_bytes)
}

/// The status in the headers or trailers of a response. `Status::from_header_map` would panic on malformed details,
/// which would let a collector stop a node.
fn status(headers: &HeaderMap) -> Option<Status> {
    let field = |name: &str| headers.get(name).map(HeaderValue::as_bytes);
    let code = Code::from_bytes(field("grpc-status")?);
    let message =
        percent_encoding::percent_decode(field("grpc-message").unwrap_or_default()).decode_utf8_lossy();
    let details = String::from_utf8_lossy(field("grpc-status-details-bin").unwrap_or_default());
    let details = STANDARD_NO_PAD.decode(details.trim_end_matches('=')).unwrap_or_default();
    Some(Status::with_details(code, message, details.into()))
}

/// The name of a status code in the gRPC specification.
pub const fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}
