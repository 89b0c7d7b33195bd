//! Counts the list elements of an encoded message. An element of two bytes can take hundreds when it is decoded.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FileDescriptorProto};
use std::collections::{BTreeMap, HashMap};

/// prost refuses deeper messages.
const DEPTH_MAX: u32 = 100;
/// This many bytes of a packed list count as one element.
const PACKED_BYTES: usize = 16;

/// The fields of each message type.
pub(super) struct Shapes {
    indexes: HashMap<String, usize>,
    fields: Vec<BTreeMap<u32, Field>>,
}

#[derive(Clone, Copy)]
struct Field {
    is_repeated: bool,
    is_number: bool,
    /// The index of its type, if that is a message.
    nested: Option<usize>,
}

impl Shapes {
    pub fn new(files: &[FileDescriptorProto]) -> Self {
        let mut types: Vec<(String, &DescriptorProto)> = Vec::new();
        for file in files {
            types.extend(
                file.message_type.iter().map(|of| (format!(".{}.{}", file.package(), of.name()), of)),
            );
        }
        let mut next = 0;
        while let Some((name, outer)) = types.get(next).cloned() {
            types.extend(outer.nested_type.iter().map(|of| (format!("{name}.{}", of.name()), of)));
            next += 1;
        }
        let indexes: HashMap<String, usize> = types.iter().map(|(name, _)| name.clone()).zip(0..).collect();
        let fields = types.iter().map(|(_, message)| {
            let fields = message.field.iter().map(|field| {
                let is_repeated = field.label() == Label::Repeated;
                let is_number = !matches!(field.r#type(), Type::Message | Type::String | Type::Bytes);
                let nested = indexes.get(field.type_name()).copied();
                (field.number() as u32, Field { is_repeated, is_number, nested })
            });
            fields.collect()
        });
        Self { fields: fields.collect(), indexes }
    }

    /// `name` starts with a dot.
    pub fn index(&self, name: &str) -> Option<usize> {
        self.indexes.get(name).copied()
    }

    /// Stops above `max`, and where the decoder will fail.
    pub fn count(&self, shape: usize, message: &[u8], max: usize) -> usize {
        let mut count = 0;
        self.walk(shape, message, DEPTH_MAX, (&mut count, max));
        count
    }

    fn walk(
        &self,
        shape: usize,
        mut rest: &[u8],
        depth: u32,
        (count, max): (&mut usize, usize),
    ) -> Option<()> {
        while !rest.is_empty() && *count <= max {
            let (number, wire_type) = decode_key(&mut rest).ok()?;
            let field = self.fields[shape].get(&number);
            *count += usize::from(field.is_some_and(|field| field.is_repeated));
            let Some(field) = field.filter(|_| wire_type == WireType::LengthDelimited) else {
                skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?;
                continue;
            };
            let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
            let value = rest.split_off(..length)?;
            if let Some(nested) = field.nested {
                self.walk(nested, value, depth.checked_sub(1)?, (&mut *count, max))?;
            } else if field.is_number {
                *count += length / PACKED_BYTES;
            }
        }
        Some(())
    }
}
