//! Selects the schema of a stored value, and converts the value to JSON.

use crate::{Codec, Schema, ValueError, wire};

/// A value and the id of its schema.
#[derive(Clone, Copy, Debug)]
pub struct Encoded<'a> {
    /// The schema id.
    pub id: i32,
    /// Whether the id is in a [`wire`] prefix.
    pub is_prefixed: bool,
    /// The value, after the id if that is in a prefix.
    bytes: &'a [u8],
}

impl<'a> Encoded<'a> {
    /// As in a node's validation, the id of the batch takes precedence over a prefix.
    pub fn split(value: &'a [u8], batch_id: Option<i32>) -> Option<Self> {
        let (id, bytes) = batch_id.map(|id| (id, value)).or_else(|| wire::split_id(value))?;
        (id > 0).then_some(Self { id, is_prefixed: batch_id.is_none(), bytes })
    }

    /// The codec, and the value without any prefix.
    pub fn codec<'s>(&self, schema: &'s Schema) -> Result<(Codec<'s>, &'a [u8]), ValueError> {
        if self.is_prefixed {
            schema.split_codec(self.bytes)
        } else {
            schema.codec(&[]).map(|codec| (codec, self.bytes))
        }
    }

    /// The value as JSON.
    pub fn decode(&self, schema: &Schema) -> Result<String, String> {
        self.codec(schema)
            .and_then(|(codec, value)| codec.decode(value))
            .map_err(|error| format!("schema id {}: {error}", self.id))
    }
}

/// The error for an id that cannot be resolved. It does not reveal whether the schema exists.
pub fn unknown_id(id: i32) -> String {
    format!("schema id {id} is unknown, or this principal may not read its subject")
}

/// Falls back to the latest version of the topic's subject if a value has no id or cannot be decoded by it, because an Avro
/// value without a prefix can also start with a zero byte. `None` if neither applies.
pub fn or_latest<T>(
    by_id: Option<Result<T, String>>,
    as_latest: impl FnOnce() -> Option<Result<T, String>>,
) -> Option<Result<T, String>> {
    match by_id {
        Some(Err(cause)) => Some(as_latest().and_then(Result::ok).ok_or(cause)),
        Some(decoded) => Some(decoded),
        None => as_latest(),
    }
}
