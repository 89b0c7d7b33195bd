//! Prepares the `google.protobuf.Any` fields of a message for the JSON mapping, which fails for a type that the message's
//! own files do not declare.
//!
//! The serializer uses the descriptor of each nested message, so an `Any` can be replaced with one from another pool.

use crate::Schema;
use crate::error::ValueError;
use crate::limits::DEPTH_MAX;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, ReflectMessage, Value};
use std::collections::BTreeSet;
use std::sync::LazyLock;

pub(super) const ANY: &str = "google.protobuf.Any";

/// The fields of an `Any`, with the names that Protobuf's C# library prints for an unknown type.
static OPAQUE: LazyLock<MessageDescriptor> = LazyLock::new(|| {
    let text = "syntax = 'proto3';
        message Opaque { string type_url = 1 [json_name = '@type']; bytes value = 2 [json_name = '@value']; }";
    let mut pool = DescriptorPool::new();
    let file = protox_parse::parse("opaque.proto", text).expect("the file is valid");
    pool.add_file_descriptor_proto(file).expect("the file has no imports");
    pool.get_message_by_name("Opaque").expect("the file declares it")
});

pub(super) struct Resolver<'a> {
    others: &'a [Schema],
    /// The types that no schema declares.
    pub unknown: BTreeSet<String>,
}

impl<'a> Resolver<'a> {
    pub fn new(others: &'a [Schema]) -> Self {
        Self { others, unknown: BTreeSet::new() }
    }

    /// Returns whether anything was replaced. It also limits the depth, because validation treats the content of an `Any`
    /// as bytes, and the JSON mapping expands it with no limit of its own.
    pub fn message(&mut self, message: &mut DynamicMessage, depth: usize) -> Result<bool, ValueError> {
        if depth == DEPTH_MAX {
            return Err(ValueError::too_deep());
        }
        if message.descriptor().full_name() == ANY {
            return self.any(message, depth);
        }
        let in_fields = self.values(message.fields_mut().map(|(_, value)| value), depth)?;
        Ok(self.values(message.extensions_mut().map(|(_, value)| value), depth)? || in_fields)
    }

    fn values<'v>(
        &mut self,
        values: impl Iterator<Item = &'v mut Value>,
        depth: usize,
    ) -> Result<bool, ValueError> {
        let mut is_replaced = false;
        for value in values {
            is_replaced |= match value {
                Value::Message(message) => self.message(message, depth + 1)?,
                Value::List(items) => self.values(items.iter_mut(), depth)?,
                Value::Map(entries) => self.values(entries.values_mut(), depth)?,
                _ => false,
            };
        }
        Ok(is_replaced)
    }

    fn any(&mut self, message: &mut DynamicMessage, depth: usize) -> Result<bool, ValueError> {
        let any: prost_types::Any = message.transcode_to().map_err(ValueError::new)?;
        let name = any.type_url.rsplit('/').next().unwrap_or_default();
        let own = message.descriptor().parent_pool().clone();
        let others = self.others.iter().filter(|schema| schema.has_message(name));
        let others = others.filter_map(|schema| Some(schema.protobuf()?.pool_with_any().clone()));
        let mut pools = [own, DescriptorPool::global()].into_iter().chain(others);
        let found = pools.find_map(|pool| pool.get_message_by_name(name).zip(pool.get_message_by_name(ANY)));
        let mut replacement = OPAQUE.clone();
        match found.map(|(content, wrapper)| (DynamicMessage::decode(content, any.value.as_slice()), wrapper))
        {
            // The serializer decodes the content again, so a replacement inside it would be lost.
            Some((Ok(mut content), wrapper)) => {
                if !self.message(&mut content, depth + 1)? {
                    replacement = wrapper;
                }
            }
            Some((Err(_), _)) => {}
            None => self.unknown.extend((!name.is_empty()).then(|| name.to_owned())),
        }
        if replacement == message.descriptor() {
            return Ok(false);
        }
        *message = DynamicMessage::new(replacement);
        message.transcode_from(&any).map_err(ValueError::new)?;
        Ok(true)
    }
}
