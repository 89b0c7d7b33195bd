//! The wire format of a unary gRPC call: message framing, gzip and the status.

use crate::config::Compression;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use bytes::Bytes;
use flate2::read::{GzDecoder, GzEncoder};
use http::{HeaderMap, HeaderValue};
use std::io::Read as _;
use tonic::{Code, Status};

/// The compression flag and the message length.
const PREFIX_BYTES: usize = 5;

/// The body that carries `message`.
pub(crate) fn frame(message: &[u8], compression: Compression) -> Bytes {
    let mut body = vec![0; PREFIX_BYTES];
    match compression {
        Compression::None => body.extend_from_slice(message),
        Compression::Gzip => {
            body[0] = 1;
            let mut encoder = GzEncoder::new(message, flate2::Compression::fast());
            encoder.read_to_end(&mut body).expect("reading from memory cannot fail");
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
    let mut plain = Vec::new();
    GzDecoder::new(message).take((max_bytes as u64).saturating_add(1)).read_to_end(&mut plain).ok()?;
    (plain.len() <= max_bytes).then(|| plain.into())
}

/// The status in the headers or trailers of a response. `Status::from_header_map` would panic on malformed details,
/// which would let a collector stop a node.
pub(crate) fn status(headers: &HeaderMap) -> Option<Status> {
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
