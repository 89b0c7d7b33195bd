//! Refuses Protobuf input on which the libraries would panic, overflow the stack or use too much memory.

use crate::document::closing_quote;
use crate::error::too_deep;
use crate::limits::DEPTH_MAX;
use crate::source::{check_full_name, check_identifier};
use prost_reflect::{DynamicMessage, ReflectMessage, Value};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto};

pub(super) const EDITIONS: &str =
    "Protobuf editions are not supported; use syntax = \"proto2\" or \"proto3\"";

/// Each part of an option's name nests its value once more. Together with `DEPTH_MAX`, this stays below the 100 levels
/// that prost decodes.
const NAME_PARTS_MAX: usize = 32;
/// The linker compares each field or enum value with each range, and reports every conflict.
const RANGES_MAX: usize = 256;

/// A message, and the path of the element in the `FileDescriptorProto`: pairs of a field number and an index.
type Checked = Result<(), (Vec<i32>, String)>;

/// Bounds the nesting of option values, which the parser does not limit. Errors have a byte offset.
pub(super) fn text(text: &str) -> Result<(), (usize, String)> {
    let (mut offset, mut depth, mut dots) = (0, 0_usize, 0);
    let end_of = |start: usize, end: &str| {
        text[start..].find(end).map_or(text.len(), |found| start + found + end.len() - 1)
    };
    while offset < text.len() {
        match text.as_bytes()[offset..] {
            [b'"' | b'\'', ..] => offset = closing_quote(text.as_bytes(), offset),
            [b'#', ..] | [b'/', b'/', ..] => offset = end_of(offset, "\n"),
            [b'/', b'*', ..] => offset = end_of(offset + 2, "*/"),
            [b'{' | b'<' | b'[', ..] => (depth, dots) = (depth + 1, 0),
            [b'}' | b'>' | b']', ..] => depth = depth.saturating_sub(1),
            [b'=' | b';' | b',' | b':', ..] => dots = 0,
            [b'.', ..] => dots += 1,
            _ => {}
        }
        if depth > DEPTH_MAX {
            return Err((offset, too_deep()));
        } else if dots >= NAME_PARTS_MAX {
            return Err((offset, format!("a name exceeds the limit of {NAME_PARTS_MAX} parts")));
        }
        offset += 1;
    }
    Ok(())
}

/// Refuses uninterpreted options in a descriptor. They contain text that [`text`] has not checked.
pub(super) fn encoded(bytes: &[u8]) -> Result<(), String> {
    fn is_uninterpreted(value: &Value) -> bool {
        match value {
            Value::Message(message) => message
                .fields()
                .any(|(field, value)| field.name() == "uninterpreted_option" || is_uninterpreted(value)),
            Value::List(items) => items.iter().any(is_uninterpreted),
            _ => false,
        }
    }
    let file = DynamicMessage::decode(FileDescriptorProto::default().descriptor(), bytes)
        .map_err(|error| error.to_string())?;
    if is_uninterpreted(&Value::Message(file)) {
        return Err(
            "the descriptor has uninterpreted options; use a compiled descriptor or the text of the file"
                .to_owned(),
        );
    }
    Ok(())
}

pub(super) fn descriptor(file: &FileDescriptorProto) -> Checked {
    ensure(file.syntax() != "editions", EDITIONS)?;
    let scope = file.package();
    if !scope.is_empty() {
        check_full_name(scope).map_err(|message| (vec![2], message))?;
    }
    let mut imports = file.public_dependency.iter().chain(&file.weak_dependency);
    ensure(
        imports.all(|&index| (index as usize) < file.dependency.len()),
        "invalid index of a public or weak import",
    )?;
    each(4, &file.message_type, |item| message(scope, item))?;
    each(5, &file.enum_type, |item| enumeration(scope, item))?;
    each(6, &file.service, |service| {
        name(scope, service.name())?;
        each(2, &service.method, |method| name("", method.name()).map(drop))
    })?;
    each(7, &file.extension, extension)
}

fn message(scope: &str, item: &DescriptorProto) -> Checked {
    let scope = &name(scope, item.name())?;
    ensure(scope.split('.').count() <= DEPTH_MAX, &too_deep())?;
    ensure(
        !(scope.starts_with("google.protobuf.") && scope.ends_with("Options")),
        "this message is built in; import \"google/protobuf/descriptor.proto\"",
    )?;
    let reserved = item.reserved_range.iter().map(|range| (range.start(), range.end()));
    let all: Vec<_> =
        reserved.chain(item.extension_range.iter().map(|range| (range.start(), range.end()))).collect();
    ensure(all.iter().all(|&(start, end)| start > 0 && end > 0), "field numbers must be positive")?;
    ranges(all.into_iter().map(|(start, end)| (start, end - 1)).collect())?;
    if let Some(options) = &item.options {
        let mut written = options
            .uninterpreted_option
            .iter()
            .filter(|option| option.identifier_value() == "true")
            .filter_map(|option| option.name.first());
        let is_entry =
            options.map_entry() || written.any(|part| !part.is_extension && part.name_part == "map_entry");
        ensure(
            !is_entry || is_valid_entry(item),
            "a map entry must have only an integer, bool or string `key = 1` and a `value = 2`",
        )?;
    }
    each(2, &item.field, field)?;
    each(3, &item.nested_type, |item| message(scope, item))?;
    each(4, &item.enum_type, |item| enumeration(scope, item))?;
    each(6, &item.extension, extension)?;
    each(8, &item.oneof_decl, |oneof| name("", oneof.name()).map(drop))
}

fn is_valid_entry(entry: &DescriptorProto) -> bool {
    let [key, value] = &entry.field[..] else { return false };
    (key.name(), key.number(), value.name(), value.number()) == ("key", 1, "value", 2)
        && key.type_name().is_empty()
        && !matches!(key.r#type(), Type::Double | Type::Float | Type::Bytes)
        && entry.field.iter().all(|field| field.label() == Label::Optional && field.r#type() != Type::Group)
        && entry.nested_type.is_empty()
}

fn enumeration(scope: &str, item: &EnumDescriptorProto) -> Checked {
    name(scope, item.name())?;
    ranges(item.reserved_range.iter().map(|range| (range.start(), range.end())).collect())?;
    each(2, &item.value, |value| name("", value.name()).map(drop))
}

fn extension(item: &FieldDescriptorProto) -> Checked {
    ensure(item.r#type() != Type::Group, "groups are not supported as extensions; use a message")?;
    field(item)
}

fn field(item: &FieldDescriptorProto) -> Checked {
    name("", item.name()).map(drop)
}

/// Both ends are inclusive.
fn ranges(mut ranges: Vec<(i32, i32)>) -> Checked {
    ensure(
        ranges.len() <= RANGES_MAX,
        &format!(
            "{} reserved and extension ranges exceed the limit of {RANGES_MAX}; merge adjacent ones",
            ranges.len()
        ),
    )?;
    ensure(ranges.iter().all(|(start, end)| start <= end), "a range ends before it starts")?;
    ranges.sort_unstable();
    ensure(ranges.windows(2).all(|pair| pair[0].1 < pair[1].0), "reserved or extension ranges overlap")
}

/// Returns the full name.
fn name(scope: &str, name: &str) -> Result<String, (Vec<i32>, String)> {
    let full_name = if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") };
    check_identifier(name)
        .and_then(|()| check_full_name(&full_name))
        .map_err(|message| (vec![1], message))?;
    Ok(full_name)
}

fn each<T>(field_number: i32, items: &[T], check: impl Fn(&T) -> Checked) -> Checked {
    items.iter().enumerate().try_for_each(|(index, item)| {
        check(item).map_err(|(path, message)| ([&[field_number, index as i32], &path[..]].concat(), message))
    })
}

fn ensure(condition: bool, message: &str) -> Checked {
    if condition { Ok(()) } else { Err((Vec::new(), message.to_owned())) }
}
