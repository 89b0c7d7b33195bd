//! Validation and conversion of record values.

use crate::error::ValueError;
use crate::{avro, json, protobuf, wire};

/// Validates and converts the values of a schema, or of one message of a Protobuf schema.
///
/// Values do not include the [`wire`] prefix.
#[derive(Clone, Copy)]
pub struct Codec<'a>(pub(crate) Target<'a>);

#[derive(Clone, Copy)]
pub(crate) enum Target<'a> {
    Json(&'a json::Schema),
    Protobuf(protobuf::Message<'a>),
    Avro(&'a avro::Schema),
}

/// How [`Codec::decode_with`] writes Avro's dates, times and timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Times {
    /// As their underlying integers, like Avro's JSON encoding.
    Integers,
    /// In the notation of RFC 3339, unless the year does not have four digits.
    Text,
}

impl<'a> Codec<'a> {
    /// Checks a value without building it in memory, and reports the first mismatch.
    ///
    /// Protobuf values may contain unknown fields and enum numbers. Avro values must be valid for their logical types.
    pub fn validate(&self, value: &[u8]) -> Result<(), ValueError> {
        match self.0 {
            Target::Json(schema) => schema.validate(value),
            Target::Protobuf(message) => message.validate(value),
            Target::Avro(schema) => avro::validate(schema, value),
        }
    }

    /// Converts JSON to a valid value. Protobuf and Avro refuse unknown fields, and JSON Schema returns its input.
    ///
    /// Accepts the output of [`Self::decode`]. An Avro union may be written with or without the name of its branch.
    pub fn encode(&self, json: &[u8]) -> Result<Vec<u8>, ValueError> {
        let value = match self.0 {
            Target::Json(_) => json.to_vec(),
            Target::Protobuf(message) => protobuf::encode(message.descriptor(), json)?,
            Target::Avro(schema) => avro::encode(schema, json)?,
        };
        self.validate(&value)?;
        Ok(value)
    }

    /// Converts a value to JSON. It must be valid, except that it may exceed the limits of an Avro logical type.
    ///
    /// Protobuf uses its canonical JSON mapping, which omits unknown fields. Avro uses its JSON encoding, except that a
    /// union with only one branch besides `null` is written without the name of the branch, and that
    /// decimals, UUIDs and durations are not written as their bytes.
    pub fn decode(&self, value: &[u8]) -> Result<String, ValueError> {
        self.decode_with(value, Times::Integers)
    }

    /// Like [`Self::decode`], with a choice of notation.
    pub fn decode_with(&self, value: &[u8], times: Times) -> Result<String, ValueError> {
        let json = match self.0 {
            Target::Json(schema) => schema.validate(value).map(|()| value.to_vec())?,
            Target::Protobuf(message) => {
                message.validate(value)?;
                protobuf::decode(message.descriptor(), value)?
            }
            Target::Avro(schema) => avro::decode(schema, value, times)?,
        };
        String::from_utf8(json).map_err(ValueError::new)
    }

    /// The full name of the Protobuf message, or `None` for the other formats.
    pub fn message_name(&self) -> Option<&'a str> {
        self.message().map(|message| message.descriptor().full_name())
    }

    /// The argument of [`Schema::codec`](crate::Schema::codec) that selects this codec.
    pub fn indexes(&self) -> Vec<u32> {
        self.message().map(|message| message.indexes()).unwrap_or_default()
    }

    /// Another top-level message of the Protobuf file that declares every field of the value, if this message does not.
    pub fn better_message(&self, value: &[u8]) -> Option<Self> {
        self.message()?.better_match(value).map(|message| Self(Target::Protobuf(message)))
    }

    /// The [`wire`] prefix for these values, including the message indexes for Protobuf.
    pub fn prefix(&self, schema_id: i32) -> Vec<u8> {
        match self.0 {
            Target::Protobuf(message) => wire::prefix(schema_id, Some(&message.indexes())),
            Target::Json(_) | Target::Avro(_) => wire::prefix(schema_id, None),
        }
    }

    fn message(&self) -> Option<protobuf::Message<'a>> {
        match self.0 {
            Target::Protobuf(message) => Some(message),
            Target::Json(_) | Target::Avro(_) => None,
        }
    }
}
