//! Validates Protobuf bytes in one pass, with tables that are built when the schema is parsed.

use super::type_name;
use crate::cursor::{Cursor, check_utf8};
use crate::error::ValueError;
use crate::limits::DEPTH_MAX;
use prost::encoding::WireType;
use prost_reflect::{FileDescriptor, Kind, MessageDescriptor};
use std::collections::BTreeMap;

type Result<T = ()> = std::result::Result<T, ValueError>;

pub(super) struct Layouts {
    /// The messages of the file and its imports.
    pub messages: Vec<Layout>,
    pub top_level: Vec<usize>,
}

pub(super) struct Layout {
    pub descriptor: MessageDescriptor,
    pub nested: Vec<usize>,
    /// Including extensions, ordered by number.
    fields: Vec<Field>,
    required: usize,
}

struct Field {
    number: u32,
    wire_type: WireType,
    content: Content,
    is_repeated: bool,
    /// Its index among the message's required fields.
    required: Option<usize>,
    name: String,
    kind: Kind,
}

#[derive(Clone, Copy)]
enum Content {
    Number,
    String,
    Bytes,
    Message(usize),
    Group(usize),
}

impl Layouts {
    pub fn new(file: &FileDescriptor) -> Self {
        let descriptors: Vec<_> = file.parent_pool().all_messages().collect();
        let ids: BTreeMap<_, _> = descriptors.iter().map(MessageDescriptor::full_name).zip(0..).collect();
        Self {
            messages: descriptors.iter().map(|message| Layout::new(message, &ids)).collect(),
            top_level: file.messages().map(|message| ids[message.full_name()]).collect(),
        }
    }

    pub fn validate(&self, id: usize, value: &[u8]) -> Result {
        self.message::<false>(id, &mut Cursor(value), None, 0)
    }

    /// Whether the value is valid and has no unknown field.
    pub fn declares_all(&self, id: usize, value: &[u8]) -> bool {
        self.message::<true>(id, &mut Cursor(value), None, 0).is_ok()
    }

    /// Reads to the end of the input, or to the end of the group with the given field number. `STRICT` refuses unknown
    /// fields.
    fn message<const STRICT: bool>(
        &self,
        id: usize,
        input: &mut Cursor<'_>,
        group: Option<u32>,
        depth: usize,
    ) -> Result {
        if depth == DEPTH_MAX {
            return Err(ValueError::too_deep());
        }
        let (layout, start) = (&self.messages[id], input.0);
        let (mut inline, mut spilled) = ([false; 32], Vec::new());
        let seen = inline.get_mut(..layout.required).unwrap_or_else(|| {
            spilled.resize(layout.required, false);
            &mut spilled
        });
        loop {
            let offset = start.len() - input.0.len();
            let Some((number, wire_type)) = next_tag(input, group)? else { break };
            let Some(field) = layout.field(number) else {
                if STRICT {
                    return Err(ValueError::new("unknown field"));
                }
                skip(input, number, wire_type, depth)?;
                continue;
            };
            self.field::<STRICT>(field, wire_type, input, depth)
                .map_err(|error| field.locate(error, &start[..offset]))?;
            if let Some(index) = field.required {
                seen[index] = true;
            }
        }
        let missing = seen
            .iter()
            .position(|seen| !seen)
            .and_then(|index| layout.fields.iter().find(|field| field.required == Some(index)));
        missing.map_or(Ok(()), |field| Err(ValueError::missing(&field.name)))
    }

    #[inline]
    fn field<const STRICT: bool>(
        &self,
        field: &Field,
        wire_type: WireType,
        input: &mut Cursor<'_>,
        depth: usize,
    ) -> Result {
        match field.content {
            Content::Number if field.is_repeated && wire_type == WireType::LengthDelimited => {
                let mut packed = Cursor(delimited(input)?);
                while !packed.0.is_empty() {
                    skip(&mut packed, field.number, field.wire_type, depth)?;
                }
                Ok(())
            }
            _ if wire_type != field.wire_type => Err(field.mismatch(wire_type)),
            Content::Number | Content::Bytes => skip(input, field.number, wire_type, depth),
            Content::String => check_utf8(delimited(input)?),
            Content::Message(id) => {
                self.message::<STRICT>(id, &mut Cursor(delimited(input)?), None, depth + 1)
            }
            Content::Group(id) => self.message::<STRICT>(id, input, Some(field.number), depth + 1),
        }
    }
}

impl Layout {
    fn new(message: &MessageDescriptor, ids: &BTreeMap<&str, usize>) -> Self {
        use prost_types::field_descriptor_proto::{Label, Type};
        let mut required = 0..;
        let mut layout = |proto: &prost_types::FieldDescriptorProto, kind: Kind| {
            let content = match &kind {
                Kind::String => Content::String,
                Kind::Bytes => Content::Bytes,
                Kind::Message(group) if proto.r#type() == Type::Group => {
                    Content::Group(ids[group.full_name()])
                }
                Kind::Message(message) => Content::Message(ids[message.full_name()]),
                _ => Content::Number,
            };
            Field {
                number: proto.number() as u32,
                wire_type: if matches!(content, Content::Group(_)) {
                    WireType::StartGroup
                } else {
                    kind.wire_type()
                },
                content,
                is_repeated: proto.label() == Label::Repeated,
                required: if proto.label() == Label::Required { required.next() } else { None },
                name: proto.name().to_owned(),
                kind,
            }
        };
        let mut fields: Vec<_> =
            message.fields().map(|field| layout(field.field_descriptor_proto(), field.kind())).collect();
        fields.extend(message.extensions().map(|field| layout(field.field_descriptor_proto(), field.kind())));
        fields.sort_by_key(|field| field.number);
        let nested = message.child_messages().map(|child| ids[child.full_name()]).collect();
        Self { descriptor: message.clone(), nested, fields, required: required.start }
    }

    #[inline]
    fn field(&self, number: u32) -> Option<&Field> {
        // Most messages number their fields from 1 without gaps.
        let direct = self.fields.get(number as usize - 1).filter(|field| field.number == number);
        direct.or_else(|| {
            self.fields.get(self.fields.binary_search_by_key(&number, |field| field.number).ok()?)
        })
    }
}

impl Field {
    #[cold]
    fn mismatch(&self, wire_type: WireType) -> ValueError {
        let found = ["VARINT", "I64", "LEN", "SGROUP", "EGROUP", "I32"][wire_type as usize];
        ValueError::new(format!("expected {}, found wire type {found}", type_name(&self.kind)))
    }

    /// Adds this field to the path. The index of an item is counted only now, in the preceding bytes of the message.
    #[cold]
    fn locate(&self, mut error: ValueError, preceding: &[u8]) -> ValueError {
        if self.is_repeated && !matches!(self.content, Content::Number) {
            let (mut input, mut index) = (Cursor(preceding), 0);
            while let Ok(Some((number, wire_type))) = next_tag(&mut input, None)
                && skip(&mut input, number, wire_type, 0).is_ok()
            {
                index += usize::from(number == self.number);
            }
            error = error.in_item(index);
        }
        error.in_field(&self.name)
    }
}

/// `None` at the end of the message or group.
#[inline]
fn next_tag(input: &mut Cursor<'_>, group: Option<u32>) -> Result<Option<(u32, WireType)>> {
    if input.0.is_empty() && group.is_none() {
        return Ok(None);
    }
    let tag = input.varint()?;
    match (u32::try_from(tag).map(|tag| tag >> 3), WireType::try_from(tag & 7)) {
        (Ok(number), Ok(WireType::EndGroup)) if group == Some(number) => Ok(None),
        (Ok(number @ 1..), Ok(wire_type)) => Ok(Some((number, wire_type))),
        _ => Err(ValueError::new("invalid Protobuf field tag")),
    }
}

#[inline]
fn delimited<'a>(input: &mut Cursor<'a>) -> Result<&'a [u8]> {
    let length = input.varint()?;
    input.take(length)
}

#[inline]
fn skip(input: &mut Cursor<'_>, number: u32, wire_type: WireType, depth: usize) -> Result {
    match wire_type {
        WireType::Varint => input.varint().map(drop),
        WireType::SixtyFourBit => input.take(8).map(drop),
        WireType::ThirtyTwoBit => input.take(4).map(drop),
        WireType::LengthDelimited => delimited(input).map(drop),
        WireType::StartGroup => skip_group(input, number, depth + 1),
        WireType::EndGroup => Err(ValueError::new("unexpected end of a Protobuf group")),
    }
}

#[cold]
fn skip_group(input: &mut Cursor<'_>, group: u32, depth: usize) -> Result {
    if depth == DEPTH_MAX {
        return Err(ValueError::too_deep());
    }
    while let Some((number, wire_type)) = next_tag(input, Some(group))? {
        skip(input, number, wire_type, depth)?;
    }
    Ok(())
}
