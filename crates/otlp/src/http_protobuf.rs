//! The wire format of OTLP/HTTP with binary protobuf.

use crate::config::{Compression, Config, Signal};
use crate::endpoint::Endpoint;
use crate::failure::Failure;
use crate::gzip;
use crate::headers::Headers;
use bytes::Bytes;
use http::Request;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE, HOST};
use http::response::Parts;
use prost::Message as _;

const PROTOBUF: &str = "application/x-protobuf";

/// The request that carries `message`.
pub(crate) fn request(
    endpoint: &Endpoint,
    signal: Signal,
    config: &Config,
    message: &[u8],
) -> http::Result<Request<Bytes>> {
    let builder = Request::post(endpoint.target(signal))
        .header(HOST, &endpoint.authority)
        .header(CONTENT_TYPE, PROTOBUF);
    match config.compression {
        Compression::None => builder.body(Bytes::copy_from_slice(message)),
        Compression::Gzip => {
            let mut body = Vec::new();
            gzip::compress(message, &mut body);
            builder.header(CONTENT_ENCODING, "gzip").body(body.into())
        }
    }
}

/// The message of a successful response. `headers` are those of the request.
pub(crate) fn response(head: &Parts, body: Bytes, headers: &Headers) -> Result<Bytes, Failure> {
    let has_type = |name: &str| {
        head.headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(name.as_bytes()))
    };
    if !head.status.is_success() {
        let message = match has_type(PROTOBUF) {
            true => tonic_types::Status::decode(body).unwrap_or_default().message,
            false => String::from_utf8_lossy(&body).trim().to_owned(),
        };
        return Err(Failure::from_http(head, &message, headers));
    }
    if has_type("text/html") {
        return Err(Failure::permanent(
            "the server returned a web page: use the collector's port for OTLP/HTTP",
        ));
    }
    // Some backends acknowledge with JSON or plain text.
    Ok(if has_type(PROTOBUF) { body } else { Bytes::new() })
}
