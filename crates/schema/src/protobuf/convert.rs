//! Converts between Protobuf's binary encoding and its canonical JSON mapping.

use super::numbers::prepare;
use crate::error::ValueError;
use crate::exact::Json;
use crate::limits::{DEPTH_MAX, JSON_MAX_BYTES};
use prost::Message;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, ReflectMessage, Value};
use serde_path_to_error::{Deserializer, Path, Segment, Track};
use std::io;

pub(crate) fn encode(descriptor: &MessageDescriptor, json: &[u8]) -> Result<Vec<u8>, ValueError> {
    let value = prepare(&Json::parse(json)?, &Kind::Message(descriptor.clone()))?;
    let mut track = Track::new();
    let message = DynamicMessage::deserialize(descriptor.clone(), Deserializer::new(value, &mut track));
    Ok(message.map_err(|error| locate(&error, &track.path()))?.encode_to_vec())
}

pub(crate) fn decode(descriptor: &MessageDescriptor, value: &[u8]) -> Result<Vec<u8>, ValueError> {
    let message = DynamicMessage::decode(descriptor.clone(), value).map_err(ValueError::new)?;
    check_depth(&message, 0)?;
    let mut output = BoundedOutput(Vec::new());
    match serde_path_to_error::serialize(&message, &mut serde_json::Serializer::new(&mut output)) {
        Ok(()) => Ok(output.0),
        Err(error) if error.inner().is_io() => Err(ValueError::json_too_large()),
        Err(error) => Err(locate(error.inner(), error.path())),
    }
}

/// Validation treats the content of an `Any` as bytes, but the JSON mapping expands it, with no limit of its own.
fn check_depth(message: &DynamicMessage, depth: usize) -> Result<(), ValueError> {
    fn check_value(value: &Value, depth: usize) -> Result<(), ValueError> {
        match value {
            Value::Message(message) => check_depth(message, depth + 1),
            Value::List(items) => items.iter().try_for_each(|item| check_value(item, depth)),
            Value::Map(entries) => entries.values().try_for_each(|item| check_value(item, depth)),
            _ => Ok(()),
        }
    }
    if depth == DEPTH_MAX {
        return Err(ValueError::too_deep());
    }
    if let Some(content) = unpack_any(message) {
        return check_depth(&content, depth + 1);
    }
    message.fields().try_for_each(|(_, value)| check_value(value, depth))?;
    message.extensions().try_for_each(|(_, value)| check_value(value, depth))
}

fn unpack_any(message: &DynamicMessage) -> Option<DynamicMessage> {
    let descriptor =
        Some(message.descriptor()).filter(|descriptor| descriptor.full_name() == "google.protobuf.Any")?;
    let any: prost_types::Any = message.transcode_to().ok()?;
    let content = descriptor.parent_pool().get_message_by_name(any.type_url.rsplit('/').next()?)?;
    DynamicMessage::decode(content, any.value.as_slice()).ok()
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
