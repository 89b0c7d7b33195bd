//! Decodes a frame into a header and the handler of its API.

use crate::api::{self, Api, UnsupportedApiVersions};
use crate::call::DynHandler;
use crate::connection_error::ConnectionError;
use crate::guard::{Field, Guard};
use crate::output::Output;
use bytes::{Buf, BufMut, Bytes};
use flotilla_types::quota::CLIENT_ID_MAX_BYTES;
use kafka_protocol::messages::{ApiKey, SaslAuthenticateRequest};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The size of the API key, the version and the correlation id.
const FIXED_HEADER_BYTES: usize = 8;

/// The header of a request.
pub(crate) struct Header {
    pub api: &'static Api,
    pub version: i16,
    pub client_id: Arc<str>,
    /// The elements of all arrays in the request.
    pub elements: usize,
    /// `None` for a raw SASL message, whose response has no header either.
    correlation_id: Option<i32>,
}

impl Header {
    /// Appends the response frame with this body.
    pub fn frame_response(&self, body: Output, output: &mut Output) {
        if let Some(correlation_id) = self.correlation_id {
            let tag_bytes = usize::from(self.api.key.response_header_version(self.version) >= 1);
            output.tail.put_u32((size_of::<i32>() + tag_bytes + body.remaining()) as u32);
            output.tail.put_i32(correlation_id);
            output.tail.put_bytes(0, tag_bytes);
        } else {
            output.tail.put_u32(body.remaining() as u32);
        }
        output.append(body);
    }
}

/// Checks and decodes a frame, given without its size prefix, but does not execute it. This is the entry point for fuzzing.
pub fn validate_request(frame: Bytes) -> Result<(), ConnectionError> {
    decode(frame).map(|_| ())
}

/// The requests of a supported API.
pub struct RequestLayout {
    pub key: ApiKey,
    /// The API's name.
    pub name: &'static str,
    /// The supported versions.
    pub versions: RangeInclusive<i16>,
    /// The fields of the body.
    pub fields: &'static [Field],
}

/// The layouts from which fuzz targets build requests.
pub fn request_layouts() -> impl Iterator<Item = RequestLayout> {
    api::APIS.iter().map(|api| RequestLayout {
        key: api.key,
        name: api.name,
        versions: api.versions.clone(),
        fields: api.layout,
    })
}

/// Wraps a SASL message that has no Kafka header.
pub(crate) fn raw_sasl(message: Bytes) -> (Header, Box<dyn DynHandler>) {
    let api =
        api::APIS.iter().find(|api| api.key == ApiKey::SaslAuthenticate).expect("the table has this API");
    let header = Header { api, version: 0, client_id: Arc::default(), elements: 0, correlation_id: None };
    (header, Box::new(SaslAuthenticateRequest::default().with_auth_bytes(message)))
}

pub(crate) fn decode(mut frame: Bytes) -> Result<(Header, Box<dyn DynHandler>), ConnectionError> {
    if frame.len() < FIXED_HEADER_BYTES {
        return Err(ConnectionError::Malformed(format!("{} bytes are too few for a header", frame.len())));
    }
    let (key, version, correlation_id) = (frame.get_i16(), frame.get_i16(), Some(frame.get_i32()));
    let api = match api::APIS.iter().find(|api| api.key as i16 == key) {
        Some(api) if api.versions.contains(&version) => api,
        Some(api) if api.key == ApiKey::ApiVersions => {
            let header = Header { api, version: 0, client_id: Arc::default(), elements: 0, correlation_id };
            return Ok((header, Box::new(UnsupportedApiVersions(version))));
        }
        api => return Err(unsupported(api, key, version, &frame)),
    };
    let (client_id, body, elements) =
        Guard::new(&frame, version, api.is_flexible(version)).check(api.layout)?;
    let client_id = printable(client_id);
    let mut body = frame.slice_ref(body);
    let handler = (api.decode)(&mut body, version)?;
    if !body.is_empty() {
        return Err(ConnectionError::Internal(format!(
            "the layout of {} {version} differs from its decoder",
            api.name
        )));
    }
    Ok((Header { api, version, client_id: client_id.into(), elements, correlation_id }, handler))
}

/// `rest` starts with the client id, which all versions of the header encode alike.
fn unsupported(known: Option<&Api>, key: i16, version: i16, rest: &[u8]) -> ConnectionError {
    let client_id = Guard::new(rest, 0, false).check(&[]).map_or(&[][..], |(client_id, ..)| client_id);
    let remedy = match known.map(|api| &api.versions) {
        Some(versions) if version < *versions.start() => {
            format!(
                "upgrade the client, or configure it for a newer Kafka, so that it uses version {} or later",
                versions.start()
            )
        }
        _ => "use an API and a version that ApiVersions reports".to_owned(),
    };
    let api = ApiKey::try_from(key).map_or_else(|()| format!("API key {key}"), |key| format!("{key:?}"));
    ConnectionError::Unsupported { api, version, client_id: printable(client_id), remedy }
}

fn printable(client_id: &[u8]) -> String {
    String::from_utf8_lossy(&client_id[..client_id.len().min(CLIENT_ID_MAX_BYTES)])
        .replace(char::is_control, "\u{fffd}")
}
