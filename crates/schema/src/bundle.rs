//! Merges a schema and its references into one definition, for tools that have no access to the registry.

use crate::error::ParseError;
use crate::schema::Format;
use crate::source::{Reference, Source};
use crate::{avro, json, protobuf};
use serde_json::Value;

/// A definition without external references.
#[derive(Debug)]
pub enum Bundle {
    /// A schema of draft 7, which ignores `minContains` and `maxContains`.
    JsonSchema(Value),
    /// A schema that defines each named type at its first use.
    Avro(Value),
    /// One file with the same wire format and message indexes. It imports only well-known types, and has no services,
    /// extensions or custom options.
    Protobuf {
        /// The content of the file.
        text: String,
        /// 2 if any of its types is declared in `proto2`, and otherwise 3.
        syntax: u8,
    },
}

impl Bundle {
    /// Takes the arguments of [`Schema::parse`](crate::Schema::parse). `location` is the URI fragment at which a JSON
    /// Schema will be embedded, such as `#/schemas/order`, or `#` for a document of its own.
    pub fn new(
        format: Format,
        definition: &str,
        references: &[Reference<'_>],
        location: &str,
    ) -> Result<Self, ParseError> {
        let sources = Source::collect(definition, references)?;
        match format {
            Format::JsonSchema => json::bundle(&sources, location).map(Self::JsonSchema),
            Format::Avro => avro::bundle(&sources).map(Self::Avro),
            Format::Protobuf => {
                protobuf::bundle(&sources).map(|(text, syntax)| Self::Protobuf { text, syntax })
            }
        }
    }
}
