//! Protobuf compatibility: the rules of buf's `WIRE` category for messages and enums.
//!
//! Rules on types and required fields depend on which schema reads. Rules on removals compare the old version with its
//! successor in either direction, because they prevent a later version from reusing a number.

use super::print_options::constant;
use super::{declared_oneof, type_name};
use crate::compatibility::Report;
use prost_reflect::{EnumDescriptor, FileDescriptor, Kind, MessageDescriptor, Value};
use prost_types::FieldDescriptorProto;
use prost_types::field_descriptor_proto::{Label, Type};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub(crate) fn compare(reader: &FileDescriptor, writer: &FileDescriptor, report: &mut Report<'_>) {
    if reader.package_name() != writer.package_name() {
        let [read, written] = [reader, writer].map(|file| format!("{:?}", file.package_name()));
        return report.changed("$", "package", read, written);
    }
    let (new, old) = report.orient(reader, writer);
    // The first message is the type of records without message indexes, so every reader needs it.
    let first = writer.messages().next().map(|message| (message, reader, report.roles().0));
    let declared = old
        .parent_pool()
        .all_messages()
        .filter(|message| message.parent_file() == *old && !message.is_map_entry());
    let is_successor = report.is_successor;
    for (message, file, role) in first
        .into_iter()
        .chain(declared.filter(|_| is_successor).map(|message| (message, new, "the new schema")))
    {
        if file.parent_pool().get_message_by_name(message.full_name()).is_none() {
            report.add(message.full_name(), format!("message is missing from {role}"));
        }
    }

    let mut comparison = Comparison { report, seen: BTreeSet::new(), pending: VecDeque::new() };
    for written in writer
        .parent_pool()
        .all_messages()
        .filter(|message| message.parent_file() == *writer && !message.is_map_entry())
    {
        if let Some(read) = reader.parent_pool().get_message_by_name(written.full_name()) {
            comparison.enqueue(&Kind::Message(read), &Kind::Message(written));
        }
    }
    for written in writer.parent_pool().all_enums().filter(|enumeration| enumeration.parent_file() == *writer)
    {
        if let Some(read) = reader.parent_pool().get_enum_by_name(written.full_name()) {
            comparison.enqueue(&Kind::Enum(read), &Kind::Enum(written));
        }
    }
    while let Some(pair) = comparison.pending.pop_front().filter(|_| !comparison.report.is_full()) {
        match pair {
            (Kind::Message(read), Kind::Message(written)) => comparison.messages(&read, &written),
            (Kind::Enum(read), Kind::Enum(written)) => comparison.enums(&read, &written),
            _ => {}
        }
    }
}

struct Comparison<'a, 'r> {
    report: &'a mut Report<'r>,
    seen: BTreeSet<(String, String)>,
    /// Pairs of a reader's and a writer's type.
    pending: VecDeque<(Kind, Kind)>,
}

/// A field or an extension.
struct Field {
    path: String,
    proto: FieldDescriptorProto,
    kind: Kind,
    default: Value,
    oneof: Option<String>,
}

/// The numbers that a message or enum uses and reserves.
struct Numbers {
    /// With the path of the field or value.
    used: BTreeMap<i64, String>,
    /// Inclusive ranges.
    reserved: BTreeSet<(i64, i64)>,
    reserved_names: BTreeSet<String>,
}

impl Comparison<'_, '_> {
    fn enqueue(&mut self, reader: &Kind, writer: &Kind) {
        if self.seen.insert((type_name(reader).to_owned(), type_name(writer).to_owned())) {
            self.pending.push_back((reader.clone(), writer.clone()));
        }
    }

    fn messages(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        let written = fields(writer);
        let (reader_role, writer_role) = self.report.roles();
        for (number, read) in fields(reader) {
            match written.get(&number) {
                Some(written) => self.fields(&read, written),
                None if read.proto.label() == Label::Required => self
                    .report
                    .add(&read.path, format!("required by {reader_role}, but missing from {writer_role}")),
                None => {}
            }
        }
        let numbers = |message: &MessageDescriptor| Numbers {
            used: message
                .fields()
                .map(|field| (field.number().into(), field.full_name().to_owned()))
                .collect(),
            reserved: message
                .reserved_ranges()
                .map(|range| (range.start.into(), i64::from(range.end) - 1))
                .collect(),
            reserved_names: message.reserved_names().map(str::to_owned).collect(),
        };
        self.removals(reader.full_name(), "field", numbers(reader), numbers(writer));
    }

    fn fields(&mut self, reader: &Field, writer: &Field) {
        let path = &self.report.orient(reader, writer).0.path;
        let labels = (reader.proto.label(), writer.proto.label());
        if labels.0 != labels.1 && labels != (Label::Optional, Label::Required) {
            self.report.changed(path, "label", reader.label(), writer.label());
        }
        if reader.oneof != writer.oneof {
            let [read, written] = [reader, writer]
                .map(|field| field.oneof.as_ref().map_or("none".to_owned(), |name| format!("{name:?}")));
            self.report.changed(path, "oneof", read, written);
        }
        if reader.is_group() != writer.is_group() || !can_read(&reader.kind, &writer.kind) {
            return self.report.changed(path, "type", reader.type_name(), writer.type_name());
        }
        self.enqueue(&reader.kind, &writer.kind);
        if let (Some(read), Some(written)) = (reader.default(), writer.default())
            && read != written
        {
            self.report.changed(path, "default", read, written);
        }
    }

    fn enums(&mut self, reader: &EnumDescriptor, writer: &EnumDescriptor) {
        let numbers = |item: &EnumDescriptor| Numbers {
            used: item
                .values()
                .map(|value| (value.number().into(), format!("{}.{}", item.full_name(), value.name())))
                .collect(),
            reserved: item
                .reserved_ranges()
                .map(|range| ((*range.start()).into(), (*range.end()).into()))
                .collect(),
            reserved_names: item.reserved_names().map(str::to_owned).collect(),
        };
        self.removals(reader.full_name(), "enum value", numbers(reader), numbers(writer));
    }

    fn removals(&mut self, path: &str, what: &str, reader: Numbers, writer: Numbers) {
        if !self.report.is_successor {
            return;
        }
        let (new, old) = self.report.orient(reader, writer);
        for (&number, path) in &old.used {
            if !new.used.contains_key(&number) && new.first_unreserved(number) == number {
                self.report.add(
                    path,
                    format!("{what} was removed without reserving its number; add `reserved {number};`"),
                );
            }
        }
        for &(first, last) in &old.reserved {
            let number = new.first_unreserved(first);
            if number <= last {
                self.report.add(path, format!("number {number} is no longer reserved"));
            }
        }
        for name in old.reserved_names.difference(&new.reserved_names) {
            self.report.add(path, format!("name {name:?} is no longer reserved"));
        }
    }
}

impl Numbers {
    fn first_unreserved(&self, from: i64) -> i64 {
        self.reserved.iter().fold(
            from,
            |number, &(first, last)| if (first..=last).contains(&number) { last + 1 } else { number },
        )
    }
}

impl Field {
    fn is_group(&self) -> bool {
        self.proto.r#type() == Type::Group
    }

    fn label(&self) -> &'static str {
        match self.proto.label() {
            Label::Optional => "optional",
            Label::Required => "required",
            Label::Repeated => "repeated",
        }
    }

    fn type_name(&self) -> String {
        format!("{}{}", if self.is_group() { "group " } else { "" }, type_name(&self.kind))
    }

    /// In a form that is equal across compatible types. `None` for repeated fields.
    fn default(&self) -> Option<String> {
        match self.default {
            Value::Bool(flag) => Some(u8::from(flag).to_string()),
            Value::EnumNumber(number) => Some(number.to_string()),
            _ => constant(&self.default, &self.kind).ok(),
        }
    }
}

fn fields(message: &MessageDescriptor) -> BTreeMap<i32, Field> {
    let fields = message.fields().map(|field| Field {
        path: field.full_name().to_owned(),
        proto: field.field_descriptor_proto().clone(),
        kind: field.kind(),
        default: field.default_value(),
        oneof: declared_oneof(&field).map(|oneof| oneof.name().to_owned()),
    });
    let extensions = message.extensions().map(|field| Field {
        path: field.full_name().to_owned(),
        proto: field.field_descriptor_proto().clone(),
        kind: field.kind(),
        default: field.default_value(),
        oneof: None,
    });
    fields.chain(extensions).map(|field| (field.proto.number(), field)).collect()
}

fn can_read(reader: &Kind, writer: &Kind) -> bool {
    use Kind::{Bool, Fixed32, Fixed64, Int32, Int64, Sfixed32, Sfixed64, Sint32, Sint64, Uint32, Uint64};
    match (reader, writer) {
        (Int32 | Int64 | Uint32 | Uint64 | Bool, Int32 | Int64 | Uint32 | Uint64 | Bool)
        | (Sint32 | Sint64, Sint32 | Sint64)
        | (Fixed32 | Sfixed32, Fixed32 | Sfixed32)
        | (Fixed64 | Sfixed64, Fixed64 | Sfixed64)
        | (Kind::Bytes, Kind::String) => true,
        // Renaming a map field also renames its entry.
        (Kind::Message(read), Kind::Message(written)) => {
            read.full_name() == written.full_name() || (read.is_map_entry() && written.is_map_entry())
        }
        // An enum may move to another scope if it keeps its values.
        (Kind::Enum(read), Kind::Enum(written)) if read.full_name() != written.full_name() => {
            read.name() == written.name()
                && written.values().all(|value| {
                    read.get_value_by_name(value.name()).is_some_and(|kept| kept.number() == value.number())
                })
        }
        _ => std::mem::discriminant(reader) == std::mem::discriminant(writer),
    }
}
