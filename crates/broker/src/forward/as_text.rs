//! Bytes in a message between nodes. For `#[serde(with = "crate::forward::as_text")]`.
//!
//! A field is base64, or the start and the end of its bytes in the message's payload. Serde passes no state to a field, so
//! the payload is thread-local while a message is encoded or decoded.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use std::cell::RefCell;

/// Shorter fields, such as IDs, stay text, so that they do not keep the whole payload in memory.
const RAW_MIN_BYTES: usize = 128;

thread_local! {
    /// The parts of the payload, and their size.
    static ENCODING: RefCell<Option<(Vec<Bytes>, usize)>> = const { RefCell::new(None) };
    static DECODING: RefCell<Bytes> = const { RefCell::new(Bytes::new()) };
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Field {
    Text(String),
    Raw(usize, usize),
}

/// Runs `encode`, and also returns the payload, which is empty unless `is_raw`.
pub(super) fn collect_payload<T>(is_raw: bool, encode: impl FnOnce() -> T) -> (T, Vec<Bytes>) {
    ENCODING.set(is_raw.then(Default::default));
    (encode(), ENCODING.take().unwrap_or_default().0)
}

pub(super) fn with_payload<T>(payload: Bytes, decode: impl FnOnce() -> T) -> T {
    DECODING.set(payload);
    let decoded = decode();
    DECODING.take();
    decoded
}

pub fn serialize<S: Serializer>(bytes: &Bytes, to: S) -> Result<S::Ok, S::Error> {
    let range = ENCODING.with_borrow_mut(|payload| {
        let (parts, size) = payload.as_mut().filter(|_| bytes.len() >= RAW_MIN_BYTES)?;
        parts.push(bytes.clone());
        *size += bytes.len();
        Some([*size - bytes.len(), *size])
    });
    match range {
        Some(range) => range.serialize(to),
        None => to.serialize_str(&STANDARD.encode(bytes)),
    }
}

pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Bytes, D::Error> {
    match Field::deserialize(from)? {
        Field::Text(text) => STANDARD.decode(text).map(Bytes::from).map_err(D::Error::custom),
        Field::Raw(start, end) => DECODING
            .with_borrow(|payload| payload.get(start..end).map(|field| payload.slice_ref(field)))
            .ok_or_else(|| D::Error::custom("a field is outside the payload")),
    }
}

/// The same for `Option<Bytes>`.
pub mod optional {
    use bytes::Bytes;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize, Deserialize)]
    struct Text(#[serde(with = "crate::forward::as_text")] Bytes);

    #[allow(clippy::ref_option, reason = "serde requires this signature")]
    pub fn serialize<S: Serializer>(bytes: &Option<Bytes>, to: S) -> Result<S::Ok, S::Error> {
        bytes.clone().map(Text).serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Bytes>, D::Error> {
        Ok(Option::<Text>::deserialize(from)?.map(|text| text.0))
    }
}
