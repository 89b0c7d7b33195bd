//! Finds the schema id of a stored value, and converts the value to JSON.

use crate::decimal::Decimal;
use crate::exact::{Json, nearest_number};
use crate::{Codec, Format, Schema, Style, ValueError, wire};
use serde_json::Value;

/// Where a record has its schema id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// In its batch. For Protobuf, this selects the first message of the file.
    Batch,
    /// In a [`wire`] prefix that is the content of a header.
    Header,
    /// In a [`wire`] prefix of the value.
    Prefix,
}

/// A value and the id of its schema.
#[derive(Clone, Copy, Debug)]
pub struct Encoded<'a> {
    /// The schema id.
    pub id: i32,
    /// Where the id was found.
    pub place: Place,
    /// The bytes after the id, if that is in a header or a prefix.
    after_id: &'a [u8],
    value: &'a [u8],
}

/// A value with its schema id, ready to be produced. Either `batch_id`, `header` or `value` has the id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Framed {
    /// The value of the record.
    pub value: Vec<u8>,
    /// The schema id of its batch.
    pub batch_id: Option<i32>,
    /// The content of its schema id header.
    pub header: Option<Vec<u8>>,
}

impl<'a> Encoded<'a> {
    /// A value whose batch has the id.
    pub fn in_batch(value: &'a [u8], id: i32) -> Self {
        Self { id, place: Place::Batch, after_id: &[], value }
    }

    /// `None` if the header does not contain a prefix.
    pub fn in_header(value: &'a [u8], header: &'a [u8]) -> Option<Self> {
        wire::split_id(header).map(|(id, after_id)| Self { id, place: Place::Header, after_id, value })
    }

    /// `None` if the value does not start with a prefix.
    pub fn in_prefix(value: &'a [u8]) -> Option<Self> {
        wire::split_id(value).map(|(id, after_id)| Self { id, place: Place::Prefix, after_id, value })
    }

    /// The ways to read a record, in the order in which a node's validation tries them. The id of the batch excludes the
    /// others. A header does not, because applications forward the headers of the records that they transform.
    pub fn candidates(
        value: &'a [u8],
        batch_id: Option<i32>,
        header: Option<&'a [u8]>,
    ) -> impl Iterator<Item = Self> + use<'a> {
        let candidates = match batch_id {
            Some(id) => [Some(Self::in_batch(value, id)), None],
            None => [header.and_then(|header| Self::in_header(value, header)), Self::in_prefix(value)],
        };
        candidates.into_iter().flatten().filter(|candidate| candidate.id > 0)
    }

    /// The codec, and the value without any prefix.
    pub fn codec<'s>(&self, schema: &'s Schema) -> Result<(Codec<'s>, &'a [u8]), ValueError> {
        match self.place {
            Place::Batch => schema.codec(&[]).map(|codec| (codec, self.value)),
            Place::Header => schema.split_codec(self.after_id).map(|(codec, _)| (codec, self.value)),
            Place::Prefix => schema.split_codec(self.after_id),
        }
    }

    /// The value as JSON.
    pub fn decode<'s>(&self, schema: &Schema, style: impl Into<Style<'s>>) -> Result<String, String> {
        self.codec(schema)
            .and_then(|(codec, value)| codec.decode_with(value, style))
            .map_err(|error| format!("schema id {}: {error}", self.id))
    }
}

impl Place {
    /// The place for the values of `codec`: the `wanted` one, or by default the batch. A batch can select only the first
    /// Protobuf message, so another message uses the header, or by default the prefix.
    pub fn select(wanted: Option<Self>, codec: &Codec<'_>) -> Self {
        let is_first_message = matches!(codec.indexes()[..], [] | [0]);
        match wanted {
            None | Some(Self::Batch) if is_first_message => Self::Batch,
            Some(Self::Batch | Self::Header) => Self::Header,
            None | Some(Self::Prefix) => Self::Prefix,
        }
    }

    /// Combines a value of `codec` with its schema id.
    pub fn frame(self, codec: &Codec<'_>, id: i32, value: Vec<u8>) -> Framed {
        match self {
            Self::Batch => Framed { value, batch_id: Some(id), header: None },
            Self::Header => Framed { value, batch_id: None, header: Some(codec.prefix(id)) },
            Self::Prefix => {
                Framed { value: [codec.prefix(id), value].concat(), batch_id: None, header: None }
            }
        }
    }
}

/// The error for an id that cannot be resolved. It does not reveal whether the schema exists.
pub fn unknown_id(id: i32) -> String {
    format!("schema id {id} is unknown, or this principal may not read its subject")
}

/// Fails unless a stored value without an id can be read with the latest version of its subject. Avro has no field names
/// or numbers, so even a compatible version can read other values from the same bytes.
pub fn check_latest(format: Format, latest_version: u32) -> Result<(), String> {
    if format == Format::Avro && latest_version > 1 {
        return Err("the value has no schema id, and its Avro subject has several versions".to_owned());
    }
    Ok(())
}

/// The first success, or else the first error. `None` if there is no attempt.
///
/// The attempts are the [`Encoded::candidates`] and then the latest version of the topic's subject, because an Avro value
/// without a prefix can also start with a zero byte.
pub fn first_success<T, E>(mut attempts: impl Iterator<Item = Result<T, E>>) -> Option<Result<T, E>> {
    Some(attempts.next()?.or_else(|error| attempts.find_map(Result::ok).ok_or(error)))
}

/// Parses the result of [`Codec::decode`]. An Avro decimal that a [`Value`] would round becomes a string, which
/// [`Codec::encode`] accepts as well.
pub fn parse_decoded(json: &str, format: Format) -> Option<Value> {
    let is_exact = |text: &str, number: &Value| {
        let both = Decimal::parse(text).zip(Decimal::parse(&number.to_string()));
        both.is_some_and(|(written, parsed)| written.has_value_of(&parsed))
    };
    let number = |text: &str| match nearest_number(text) {
        Some(number) if format != Format::Avro || is_exact(text, &number) => Some(number),
        _ => Some(text.into()),
    };
    match Json::parse(json.as_bytes()) {
        Ok(parsed) => parsed.to_value(&number).ok(),
        // A value of a JSON Schema may have duplicate keys.
        Err(_) => serde_json::from_str(json).ok(),
    }
}
