//! Protobuf schemas. `protox-parse` parses text, and `prost-reflect` links descriptors and maps values to JSON.
//!
//! Clients send the same file as text or as a descriptor, so a schema is normalized by printing its descriptor. Validation
//! accepts unknown fields and enum numbers, which libraries preserve when they forward a message, but refuses a known field
//! with the wrong wire type.

mod common_types;
mod parse;
mod precheck;
mod print;
mod print_options;

mod any;
mod bundle;
mod compare;
mod convert;
mod numbers;
mod validate;

pub(crate) use bundle::bundle;
pub(crate) use compare::compare;
pub(crate) use convert::{decode, encode, unknown_types};
pub(crate) use parse::parse;

use crate::error::ValueError;
use base64::prelude::{BASE64_STANDARD, Engine};
use prost::encoding::string;
use prost_reflect::{DescriptorPool, FileDescriptor, Kind, MessageDescriptor};
use std::sync::OnceLock;
use validate::Layouts;

/// The field number of `FileDescriptorProto.name`.
const FILE_NAME_TAG: u32 = 1;
/// The messages that [`Message::better_match`] tries, each with a pass over the value.
const ALTERNATIVES_MAX: usize = 16;

pub(crate) struct Schema {
    pub file: FileDescriptor,
    layouts: Layouts,
    pool_with_any: OnceLock<DescriptorPool>,
}

/// One message of a schema.
#[derive(Clone, Copy)]
pub(crate) struct Message<'a> {
    layouts: &'a Layouts,
    id: usize,
}

impl Schema {
    pub fn message(&self, indexes: &[u32]) -> Result<Message<'_>, ValueError> {
        let (&first, nested) = indexes.split_first().unwrap_or((&0, &[]));
        let child = |id: usize, &index: &u32| self.layouts.messages[id].nested.get(index as usize).copied();
        let id = self.layouts.top_level.get(first as usize).and_then(|&id| nested.iter().try_fold(id, child));
        id.map(|id| Message { layouts: &self.layouts, id }).ok_or_else(|| match indexes {
            [] => ValueError::new("the schema has no message"),
            _ => ValueError::new(format!("the schema has no message with the indexes {indexes:?}")),
        })
    }

    pub fn message_by_name(&self, name: &str) -> Result<Message<'_>, ValueError> {
        let find = |name: &str| {
            let mut descriptors = self.layouts.messages.iter().map(|layout| &layout.descriptor);
            descriptors.position(|message| message.full_name() == name && message.parent_file() == self.file)
        };
        let id = find(name.trim_start_matches('.'))
            .or_else(|| find(&format!("{}.{name}", self.file.package_name())));
        id.map(|id| Message { layouts: &self.layouts, id }).ok_or_else(|| {
            let names = self.message_names();
            ValueError::new(format!("the schema has no message {name:?}; its messages are {names:?}"))
        })
    }

    pub fn message_names(&self) -> Vec<String> {
        self.file.messages().map(|message| message.name().to_owned()).collect()
    }

    /// The types of the schema, and `google.protobuf.Any` even if the schema does not import it.
    fn pool_with_any(&self) -> &DescriptorPool {
        self.pool_with_any.get_or_init(|| {
            let mut pool = self.file.parent_pool().clone();
            let any = DescriptorPool::global().get_message_by_name(any::ANY).expect("it is built in");
            // This fails only if the schema has its own type with that name.
            let _ = pool.add_file_descriptor_proto(any.parent_file_descriptor_proto().clone());
            pool
        })
    }

    pub fn descriptor(&self, file_name: &str) -> String {
        // Decoding with `prost-types` would drop custom options, so this replaces the name, which is encoded first.
        let name_bytes = string::encoded_len(FILE_NAME_TAG, &self.file.name().to_owned());
        let mut bytes = Vec::new();
        string::encode(FILE_NAME_TAG, &file_name.to_owned(), &mut bytes);
        bytes.extend(&self.file.encode_to_vec()[name_bytes..]);
        BASE64_STANDARD.encode(bytes)
    }
}

impl<'a> Message<'a> {
    pub fn descriptor(&self) -> &'a MessageDescriptor {
        &self.layouts.messages[self.id].descriptor
    }

    pub fn validate(&self, value: &[u8]) -> Result<(), ValueError> {
        self.layouts.validate(self.id, value)
    }

    pub fn better_match(&self, value: &[u8]) -> Option<Self> {
        let layouts = self.layouts;
        if layouts.top_level.len() < 2 || layouts.declares_all(self.id, value) {
            return None;
        }
        let mut others = layouts.top_level.iter().copied().filter(|&id| id != self.id).take(ALTERNATIVES_MAX);
        others.find(|&id| layouts.declares_all(id, value)).map(|id| Self { layouts, id })
    }

    /// A descriptor's path alternates between field numbers and indexes.
    pub fn indexes(&self) -> Vec<u32> {
        self.descriptor().path().iter().skip(1).step_by(2).map(|&index| index as u32).collect()
    }
}

/// The keyword of a scalar type, or the full name of a message or enum.
fn type_name(kind: &Kind) -> &str {
    match kind {
        Kind::Double => "double",
        Kind::Float => "float",
        Kind::Int32 => "int32",
        Kind::Int64 => "int64",
        Kind::Uint32 => "uint32",
        Kind::Uint64 => "uint64",
        Kind::Sint32 => "sint32",
        Kind::Sint64 => "sint64",
        Kind::Fixed32 => "fixed32",
        Kind::Fixed64 => "fixed64",
        Kind::Sfixed32 => "sfixed32",
        Kind::Sfixed64 => "sfixed64",
        Kind::Bool => "bool",
        Kind::String => "string",
        Kind::Bytes => "bytes",
        Kind::Message(message) => message.full_name(),
        Kind::Enum(enumeration) => enumeration.full_name(),
    }
}

/// Excludes the synthetic oneof of a proto3 `optional` field.
fn declared_oneof(field: &prost_reflect::FieldDescriptor) -> Option<prost_reflect::OneofDescriptor> {
    field.containing_oneof().filter(|_| !field.field_descriptor_proto().proto3_optional())
}
