//! Converts between Protobuf's binary encoding and its canonical JSON mapping.

use super::any::{ANY, Resolver};
use super::numbers::prepare;
use crate::error::ValueError;
use crate::exact::Json;
use crate::limits::JSON_MAX_BYTES;
use crate::{Schema, Style};
use prost::Message;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, SerializeOptions};
use serde_path_to_error::{Deserializer, Path, Segment, Track};
use std::collections::BTreeSet;
use std::io;

pub(crate) fn encode(descriptor: &MessageDescriptor, json: &[u8]) -> Result<Vec<u8>, ValueError> {
    let value = prepare(&Json::parse(json)?, &Kind::Message(descriptor.clone()))?;
    let mut track = Track::new();
    let message = DynamicMessage::deserialize(descriptor.clone(), Deserializer::new(value, &mut track));
    Ok(message.map_err(|error| locate(&error, &track.path()))?.encode_to_vec())
}

pub(crate) fn decode(
    descriptor: &MessageDescriptor,
    value: &[u8],
    style: Style<'_>,
) -> Result<Vec<u8>, ValueError> {
    let mut message = DynamicMessage::decode(descriptor.clone(), value).map_err(ValueError::new)?;
    Resolver::new(style.types).message(&mut message, 0)?;
    let (mut output, mut track) = (BoundedOutput(Vec::new()), Track::new());
    let result = message.serialize_with_options(
        serde_path_to_error::Serializer::new(&mut serde_json::Serializer::new(&mut output), &mut track),
        &SerializeOptions::new().skip_default_fields(!style.has_defaults),
    );
    match result {
        Ok(()) => Ok(output.0),
        Err(error) if error.is_io() => Err(ValueError::json_too_large()),
        Err(error) => Err(locate(&error, &track.path())),
    }
}

pub(crate) fn unknown_types(
    descriptor: &MessageDescriptor,
    value: &[u8],
    others: &[Schema],
) -> BTreeSet<String> {
    let mut resolver = Resolver::new(others);
    if descriptor.parent_pool().get_message_by_name(ANY).is_some()
        && let Ok(mut message) = DynamicMessage::decode(descriptor.clone(), value)
    {
        // Decoding reports the error.
        let _ = resolver.message(&mut message, 0);
    }
    resolver.unknown
}

fn locate(error: &serde_json::Error, path: &Path) -> ValueError {
    path.iter().rev().fold(ValueError::new(error), |error, segment| match segment {
        Segment::Seq { index } => error.in_item(*index),
        Segment::Map { key } => error.in_field(key),
        Segment::Enum { .. } | Segment::Unknown => error,
    })
}

struct BoundedOutput(Vec<u8>);

impl io::Write for BoundedOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > JSON_MAX_BYTES {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
