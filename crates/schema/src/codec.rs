//! Validation and conversion of record values.

use crate::error::ValueError;
use crate::{Schema, avro, json, protobuf, wire};
use std::collections::BTreeSet;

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

/// The options of [`Codec::decode_with`].
#[derive(Clone, Copy, Debug)]
pub struct Style<'a> {
    /// The notation of Avro's times.
    pub times: Times,
    /// Whether to write the Protobuf fields that have their default value and no presence.
    pub has_defaults: bool,
    /// Further schemas that declare the content of a `google.protobuf.Any`.
    pub types: &'a [Schema],
}

impl From<Times> for Style<'_> {
    fn from(times: Times) -> Self {
        Self { times, has_defaults: false, types: &[] }
    }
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
    /// Accepts the output of [`Self::decode`], unless an `Any` has a type that the schema does not declare. An Avro
    /// union may be written with or without the name of its branch.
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
    /// decimals, UUIDs and durations are not written as their bytes. An `Any` that cannot be converted has its
    /// content in `@value`, as base64.
    pub fn decode(&self, value: &[u8]) -> Result<String, ValueError> {
        self.decode_with(value, Times::Integers)
    }

    /// Like [`Self::decode`], with a choice of notation.
    pub fn decode_with<'s>(&self, value: &[u8], style: impl Into<Style<'s>>) -> Result<String, ValueError> {
        let style = style.into();
        let json = match self.0 {
            Target::Json(schema) => schema.validate(value).map(|()| value.to_vec())?,
            Target::Protobuf(message) => {
                message.validate(value)?;
                protobuf::decode(message.descriptor(), value, style)?
            }
            Target::Avro(schema) => avro::decode(schema, value, style.times)?,
        };
        String::from_utf8(json).map_err(ValueError::new)
    }

    /// The full names of the messages in the value's `Any` fields that neither this schema nor `types` declares.
    pub fn unknown_types(&self, value: &[u8], types: &[Schema]) -> BTreeSet<String> {
        let unknown =
            |message: protobuf::Message<'_>| protobuf::unknown_types(message.descriptor(), value, types);
        self.message().map(unknown).unwrap_or_default()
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
