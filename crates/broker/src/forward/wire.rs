//! The bytes of requests and responses: a version byte, then compact JSON.
//!
//! Each value is tagged like a variant of a serde enum: `{"Name":value}`, or `"Name"` for a unit type. A response is
//! wrapped in `Ok` or `Err`. Some requests have a second, outer tag, the envelope:
//!
//! | Envelope | Request | Response |
//! | --- | --- | --- |
//! | none | `{"Trim":…}` | `{"Ok":{"Trimmed":…}}` |
//! | `Group` | `{"Group":{"Seek":…}}` | `{"Ok":{"Group":{"Sought":…}}}` |
//! | `Transaction` | `{"Transaction":[{"End":…},milliseconds left]}` | `{"Ok":{"Transaction":{"Producer":…}}}` |
//! | `Queue` | `{"Queue":{"Take":…}}` | `{"Ok":{"Taken":…}}` |
//!
//! A message may end with a tab, which compact JSON never contains, and a payload of raw bytes. That is the declared payload
//! of a request or the larger byte fields of any message.

use super::error::OUTCOME_UNKNOWN_PREFIX;
use super::failure::FailureDto;
use super::{Error, PeerError, Request, as_text};
use bytes::Bytes;
use flotilla_types::{Failure, Reason};
use serde::de::DeserializeOwned;
use serde::{Serialize, Serializer};
use std::fmt;
use std::time::Duration;

/// Starts the error message for a request that the receiver cannot decode. Senders detect an older node by it, so it never
/// changes.
const UNREADABLE_REQUEST: &str = "forwarded call cannot be read";

const VERSION: u8 = 1;
const PAYLOAD_SEPARATOR: u8 = b'\t';
const GROUP: &str = "Group";
const TRANSACTION: &str = "Transaction";
const QUEUE: &str = "Queue";

/// The tags of a request and of its response. They never change once they are released.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Wire {
    pub name: Name<'static>,
    response: &'static str,
}

/// The tags that identify a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Name<'a> {
    pub envelope: Option<&'a str>,
    pub tag: &'a str,
}

impl Wire {
    pub const fn new(tag: &'static str, response: &'static str) -> Self {
        Self { name: Name { envelope: None, tag }, response }
    }

    pub const fn group(tag: &'static str, response: &'static str) -> Self {
        Self { name: Name { envelope: Some(GROUP), tag }, response }
    }

    pub const fn transaction(tag: &'static str, response: &'static str) -> Self {
        Self { name: Name { envelope: Some(TRANSACTION), tag }, response }
    }

    pub const fn queue(tag: &'static str, response: &'static str) -> Self {
        Self { name: Name { envelope: Some(QUEUE), tag }, response }
    }

    fn response_envelope(self) -> Option<&'static str> {
        self.name.envelope.filter(|envelope| *envelope != QUEUE)
    }
}

/// `Trim`, or `Group.Seek`.
impl fmt::Display for Name<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.envelope {
            Some(envelope) => write!(f, "{envelope}.{}", self.tag),
            None => f.write_str(self.tag),
        }
    }
}

/// A received request whose body is not decoded yet.
#[derive(Debug)]
pub(crate) struct Message<'a> {
    pub name: Name<'a>,
    /// The sender's remaining time; zero outside the `Transaction` envelope.
    pub time_left: Duration,
    body: &'a str,
    payload: &'a [u8],
}

impl<'a> Message<'a> {
    pub fn parse(bytes: &'a [u8]) -> Result<Self, String> {
        let (json, payload) = split_payload(bytes);
        let (outer, body) = split_tag(json_of(json)?)?;
        let (envelope, (tag, body), millis) = match outer {
            GROUP | QUEUE => (Some(outer), split_tag(body)?, 0),
            TRANSACTION => {
                let pair = body.strip_prefix('[').and_then(|pair| pair.strip_suffix(']')?.rsplit_once(','));
                let (inner, millis) = pair.ok_or("expected a request and its remaining time")?;
                (Some(outer), split_tag(inner)?, decode::<u64>(millis)?)
            }
            _ => (None, (outer, body), 0),
        };
        Ok(Self { name: Name { envelope, tag }, time_left: Duration::from_millis(millis), body, payload })
    }

    pub fn decode<R: Request>(&self) -> Result<R, String> {
        let payload = Bytes::copy_from_slice(self.payload);
        let mut request: R = as_text::with_payload(payload.clone(), || decode(self.body))?;
        request.set_payload(payload);
        Ok(request)
    }
}

pub(crate) fn encode_request<R: Request>(request: &R, time_left: Duration) -> Bytes {
    let (payload, request) = (request.payload(), Tagged(R::WIRE.name.tag, request));
    let (json, fields) = as_text::collect_payload(payload.is_empty(), || match R::WIRE.name.envelope {
        None => encode(&request),
        Some(TRANSACTION) => encode(&Tagged(TRANSACTION, &(request, time_left.as_millis() as u64))),
        Some(envelope) => encode(&Tagged(envelope, &request)),
    });
    append_payload(json, payload, &fields)
}

pub(crate) fn encode_response<R: Request>(response: &R::Response) -> Bytes {
    let response = Tagged(R::WIRE.response, response);
    let (json, fields) = as_text::collect_payload(true, || match R::WIRE.response_envelope() {
        None => encode(&Tagged("Ok", &response)),
        Some(envelope) => encode(&Tagged("Ok", &Tagged(envelope, &response))),
    });
    append_payload(json, &[], &fields)
}

fn append_payload(json: Bytes, declared: &[u8], fields: &[Bytes]) -> Bytes {
    if declared.is_empty() && fields.is_empty() {
        return json;
    }
    let mut parts = vec![&json[..], &[PAYLOAD_SEPARATOR], declared];
    parts.extend(fields.iter().map(|field| &field[..]));
    parts.concat().into()
}

fn split_payload(bytes: &[u8]) -> (&[u8], &[u8]) {
    let mut parts = bytes.splitn(2, |byte| *byte == PAYLOAD_SEPARATOR);
    (parts.next().unwrap_or_default(), parts.next().unwrap_or_default())
}

pub(crate) fn encode_failure(failure: &Failure) -> Bytes {
    encode(&Tagged("Err", &FailureDto::from(failure)))
}

/// The response to a request that cannot be decoded. The sender receives it as [`Error::Unsupported`].
pub(crate) fn unreadable_request(why: &str) -> Failure {
    Failure::new(Reason::InvalidArgument, format!("{UNREADABLE_REQUEST}: {why}"))
}

pub(crate) fn decode_response<R: Request>(bytes: &Bytes) -> Result<R::Response, PeerError> {
    let (json, payload) = split_payload(bytes);
    let json = response_json(R::WIRE, json)?;
    as_text::with_payload(bytes.slice_ref(payload), || decode(json))
        .map_err(|why| PeerError::Failed(undecodable_response(&why)))
}

/// The JSON of a successful response, without its tags.
fn response_json(wire: Wire, bytes: &[u8]) -> Result<&str, PeerError> {
    let error = match split_result(wire, bytes) {
        Ok(Ok(json)) => return Ok(json),
        Ok(Err(failure)) if failure.reason == Reason::RequestTimedOut && failure.outcome_unknown => {
            let why = failure.message.strip_prefix(OUTCOME_UNKNOWN_PREFIX).unwrap_or(&failure.message);
            Error::OutcomeUnknown(why.to_owned())
        }
        Ok(Err(failure)) if failure.message.starts_with(UNREADABLE_REQUEST) => Error::Unsupported(failure),
        Ok(Err(failure)) => Error::Remote(failure),
        Err(why) => undecodable_response(&why),
    };
    Err(PeerError::Failed(error))
}

fn undecodable_response(why: &str) -> Error {
    Error::OutcomeUnknown(format!("the response cannot be decoded: {why}"))
}

fn split_result(wire: Wire, bytes: &[u8]) -> Result<Result<&str, Box<Failure>>, String> {
    let mut json = json_of(bytes)?;
    if let ("Err", failure) = split_tag(json)? {
        return Ok(Err(Box::new(Failure::from(&decode::<FailureDto>(failure)?))));
    }
    for expected in [Some("Ok"), wire.response_envelope(), Some(wire.response)].into_iter().flatten() {
        let (tag, value) = split_tag(json)?;
        if tag != expected {
            return Err(format!("expected {expected}, found {tag:.80}"));
        }
        json = value;
    }
    Ok(Ok(json))
}

/// A value with its tag.
struct Tagged<'a, T>(&'static str, &'a T);

impl<T: Serialize> Serialize for Tagged<'_, T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        // Decided by type, not by value: `None` is also `null` in JSON, and keeps its place.
        if size_of::<T>() == 0 { to.serialize_str(self.0) } else { to.collect_map([(self.0, self.1)]) }
    }
}

/// Splits the JSON of a [`Tagged`] into the tag and the JSON of the value.
fn split_tag(json: &str) -> Result<(&str, &str), String> {
    let split = match json.strip_prefix("{\"") {
        Some(object) => object.strip_suffix('}').and_then(|entry| entry.split_once("\":")),
        None => json.strip_prefix('"').and_then(|unit| Some((unit.strip_suffix('"')?, "null"))),
    };
    split.ok_or_else(|| "expected a tagged value".to_owned())
}

fn encode<T: Serialize>(value: &T) -> Bytes {
    let mut out = vec![VERSION];
    serde_json::to_writer(&mut out, value).expect("these types have string keys only");
    out.into()
}

fn decode<T: DeserializeOwned>(json: &str) -> Result<T, String> {
    serde_json::from_str(json).map_err(|error| error.to_string())
}

fn json_of(bytes: &[u8]) -> Result<&str, String> {
    match bytes.split_first() {
        Some((&VERSION, json)) => std::str::from_utf8(json).map_err(|error| error.to_string()),
        Some((version, _)) => Err(format!("version {version} is unknown")),
        None => Err("it is empty".to_owned()),
    }
}
