//! Counts the list elements of a request before it is decoded. An empty element takes two bytes on the wire, but a whole
//! struct in memory.

use crate::FILE_DESCRIPTOR_SET;
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FileDescriptorSet};
use std::collections::HashMap;
use std::sync::LazyLock;
use tonic::Status;

/// Ten times the longest list that any call accepts.
const ELEMENTS_MAX: usize = 100_000;
/// A packed list counts one element for this many bytes, because numbers take little memory.
const PACKED_BYTES: usize = 8;
/// No message of the API is nested this deeply.
const DEPTH_MAX: usize = 16;

#[derive(Default)]
struct Schema {
    /// By full name.
    messages: HashMap<String, DescriptorProto>,
    /// The full names of the requests, by the paths of their Rust types.
    requests: HashMap<String, String>,
}

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let mut schema = Schema::default();
    for file in FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).expect("the descriptors are generated").file {
        for method in file.service.iter().flat_map(|service| &service.method) {
            let path = method.input_type().replace(".flotilla.v1.", "flotilla_proto::v1::");
            schema.requests.insert(path, method.input_type().to_owned());
        }
        schema.add(&format!(".{}", file.package()), &file.message_type);
    }
    // The code treats a batch's records as bytes, and the broker limits their number.
    if let Some(batch) = schema.messages.get_mut(".flotilla.v1.RecordBatch") {
        batch.field.retain(|field| field.name() != "records");
    }
    schema
});

/// `type_name` is the path of the message's Rust type. Malformed bytes are left to the decoder.
pub(super) fn check(type_name: &str, bytes: &[u8]) -> Result<(), Status> {
    if bytes.len() <= 2 * ELEMENTS_MAX {
        return Ok(());
    }
    let mut count = 0;
    if let Some(name) = SCHEMA.requests.get(type_name) {
        SCHEMA.count(name, bytes, 0, &mut count);
    }
    if count > ELEMENTS_MAX {
        let message =
            format!("the request has more than {ELEMENTS_MAX} list elements; split it into several requests");
        return Err(Status::invalid_argument(message));
    }
    Ok(())
}

impl Schema {
    fn add(&mut self, scope: &str, messages: &[DescriptorProto]) {
        for message in messages {
            let name = format!("{scope}.{}", message.name());
            self.add(&name, &message.nested_type);
            self.messages.insert(name, message.clone());
        }
    }

    /// Adds to `count` until that exceeds the limit. Returns `None` for malformed bytes.
    fn count(&self, name: &str, mut bytes: &[u8], depth: usize, count: &mut usize) -> Option<()> {
        let message = self.messages.get(name).filter(|_| depth < DEPTH_MAX)?;
        while !bytes.is_empty() && *count <= ELEMENTS_MAX {
            let (number, wire_type) = decode_key(&mut bytes).ok()?;
            let field = message.field.iter().find(|field| field.number() as u32 == number);
            let is_list = field.is_some_and(|field| field.label() == Label::Repeated);
            *count += usize::from(is_list);
            let Some(field) = field.filter(|_| wire_type == WireType::LengthDelimited) else {
                skip_field(wire_type, number, &mut bytes, DecodeContext::default()).ok()?;
                continue;
            };
            let len = usize::try_from(decode_varint(&mut bytes).ok()?).ok()?;
            let (value, rest) = bytes.split_at_checked(len)?;
            bytes = rest;
            match field.r#type() {
                Type::Message => _ = self.count(field.type_name(), value, depth + 1, count),
                Type::String | Type::Bytes => {}
                _ => *count += len / PACKED_BYTES,
            }
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1;
    use std::any::type_name;

    fn accepts<T: Message>(message: &T) -> bool {
        check(type_name::<T>(), &message.encode_to_vec()).is_ok()
    }

    #[test]
    fn only_requests_are_limited_and_nested_lists_count() {
        let partitions = |count| vec![v1::FetchPartition::default(); count];
        let fetch = |count| v1::FetchRequest { partitions: partitions(count), ..Default::default() };
        assert!(accepts(&fetch(ELEMENTS_MAX)) && !accepts(&fetch(ELEMENTS_MAX + 1)));
        let open =
            v1::consume_request::Open { partitions: partitions(2 * ELEMENTS_MAX), ..Default::default() };
        assert!(!accepts(&v1::ConsumeRequest { request: Some(v1::consume_request::Request::Open(open)) }));
        let partitions = vec![v1::FetchedPartition::default(); 2 * ELEMENTS_MAX];
        assert!(accepts(&v1::FetchResponse { partitions, ..Default::default() }));
    }

    #[test]
    fn every_request_has_a_descriptor_and_a_name_that_rust_keeps() {
        for (path, name) in &SCHEMA.requests {
            let has_acronym = path.as_bytes().windows(2).any(|pair| pair.iter().all(u8::is_ascii_uppercase));
            assert!(SCHEMA.messages.contains_key(name) && !has_acronym && !path.contains('.'), "{name}");
        }
    }
}
