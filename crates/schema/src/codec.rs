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

impl Codec<'_> {
    /// Checks a value without building it in memory, and reports the first mismatch.
    ///
    /// Protobuf values may contain unknown fields and enum numbers. Avro logical types are checked as their underlying
    /// types.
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

    /// Validates a value and converts it to JSON.
    ///
    /// Protobuf uses its canonical JSON mapping, which omits unknown fields. Avro uses its JSON encoding, except that a
    /// union with only one branch besides `null` is written without the name of the branch.
    pub fn decode(&self, value: &[u8]) -> Result<String, ValueError> {
        self.validate(value)?;
        let json = match self.0 {
            Target::Json(_) => value.to_vec(),
            Target::Protobuf(message) => protobuf::decode(message.descriptor(), value)?,
            Target::Avro(schema) => avro::decode(schema, value)?,
        };
        String::from_utf8(json).map_err(ValueError::new)
    }

    /// The [`wire`] prefix for these values, including the message indexes for Protobuf.
    pub fn prefix(&self, schema_id: i32) -> Vec<u8> {
        match self.0 {
            Target::Protobuf(message) => wire::prefix(schema_id, Some(&message.indexes())),
            Target::Json(_) | Target::Avro(_) => wire::prefix(schema_id, None),
        }
    }
}
