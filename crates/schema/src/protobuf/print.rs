//! Prints a Protobuf descriptor as text, which is the normalized form.
//!
//! Messages keep their order, including the implicit messages of maps and groups, because records refer to them by index.

use super::print_options::{constant, options, quote};
use super::{declared_oneof, type_name};
use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind,
    MessageDescriptor, ServiceDescriptor, Syntax, Value,
};
use prost_types::FieldDescriptorProto;
use prost_types::field_descriptor_proto::Label;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Display;

type Result<T = ()> = std::result::Result<T, String>;

const FIELD_NUMBER_MAX: u32 = (1 << 29) - 1;

pub(super) fn file(file: &FileDescriptor) -> Result<String> {
    let mut printer = Printer::new(file.syntax(), file.package_name(), None);
    let proto = file.file_descriptor_proto();
    for (name, index) in proto.dependency.iter().zip(0..).collect::<BTreeSet<_>>() {
        let modifiers = [("public ", &proto.public_dependency), ("weak ", &proto.weak_dependency)];
        let modifier =
            modifiers.iter().find(|(_, indexes)| indexes.contains(&index)).map_or("", |(word, _)| word);
        printer.line(format!("import {modifier}{};", quote(name)));
    }
    printer.options(&file.options())?;
    file.messages().try_for_each(|message| printer.message(&message))?;
    file.enums().try_for_each(|enumeration| printer.enumeration(&enumeration))?;
    file.extensions().try_for_each(|extension| printer.extension(&extension))?;
    file.services().try_for_each(|service| printer.service(&service))?;
    Ok(printer.text)
}

/// By file name and descriptor path.
pub(super) type Comments = BTreeMap<(String, Vec<i32>), String>;

/// Settings for printing the types of several files as one. Extensions and custom options are then omitted.
pub(super) struct Merge {
    /// By file name, the full name of the message that replaces the file's package.
    pub scopes: BTreeMap<String, String>,
    pub comments: Comments,
}

pub(super) struct Printer {
    pub text: String,
    depth: usize,
    syntax: Syntax,
    merge: Option<Merge>,
    /// Printed above the next line that is not empty.
    comment: Option<String>,
}

impl Printer {
    pub fn new(syntax: Syntax, package: &str, merge: Option<Merge>) -> Self {
        let mut printer = Self { text: String::new(), depth: 0, syntax, merge, comment: None };
        printer.line(format!("syntax = \"proto{}\";", if syntax == Syntax::Proto2 { 2 } else { 3 }));
        if !package.is_empty() {
            printer.line(format!("package {package};"));
        }
        printer
    }

    pub fn message(&mut self, message: &MessageDescriptor) -> Result {
        self.select_comment(&message.parent_file(), message.path());
        self.block(format!("message {}", message.name()), |printer| printer.body(message))
    }

    fn body(&mut self, message: &MessageDescriptor) -> Result {
        self.options(&message.options())?;
        let mut fields: Vec<_> = message.fields().collect();
        fields.sort_by(|a, b| a.path().cmp(b.path()));
        let mut nested: VecDeque<_> = message.child_messages().collect();
        for run in
            fields.chunk_by(|a, b| declared_oneof(a).is_some() && declared_oneof(a) == declared_oneof(b))
        {
            let implicit = run.iter().find_map(implicit_message);
            let preceding = implicit.and_then(|implicit| nested.iter().position(|child| *child == implicit));
            nested.drain(..preceding.unwrap_or(0)).try_for_each(|child| self.message(&child))?;
            match declared_oneof(&run[0]) {
                Some(oneof) => self.block(format!("oneof {}", oneof.name()), |printer| {
                    printer.options(&oneof.options())?;
                    run.iter().try_for_each(|field| printer.field(field, &mut nested))
                })?,
                None => self.field(&run[0], &mut nested)?,
            }
        }
        nested.iter().try_for_each(|child| self.message(child))?;
        message.child_enums().try_for_each(|child| self.enumeration(&child))?;
        if self.merge.is_none() {
            message.child_extensions().try_for_each(|child| self.extension(&child))?;
        }
        let numbers = |numbers: std::ops::Range<u32>| range(numbers.start, numbers.end - 1, FIELD_NUMBER_MAX);
        self.list("extensions", message.extension_ranges().map(numbers));
        self.list("reserved", message.reserved_ranges().map(numbers));
        self.list("reserved", message.reserved_names().map(quote));
        Ok(())
    }

    /// `nested` has the messages that are not printed yet. A map or group declares the first of them.
    fn field(&mut self, field: &FieldDescriptor, nested: &mut VecDeque<MessageDescriptor>) -> Result {
        let proto = field.field_descriptor_proto();
        let label = self.label(proto);
        let mut options = self.assignments(&field.options())?;
        // Packing is the default only in proto3.
        if field.is_packed()
            && field.parent_file().syntax() != self.syntax
            && !field.options().has_field_by_name("packed")
        {
            options.push("packed = true".to_owned());
        }
        let suffix = field_suffix(proto, &field.kind(), &field.default_value(), options)?;
        self.select_comment(&field.parent_file(), field.path());
        match implicit_message(field).and_then(|implicit| nested.pop_front_if(|next| *next == implicit)) {
            Some(group) if field.is_group() => {
                self.block(format!("{label}group {}{suffix}", group.name()), |printer| printer.body(&group))?;
            }
            Some(entry) => {
                let [key, value] = [entry.map_entry_key_field(), entry.map_entry_value_field()]
                    .map(|field| self.absolute(&field.kind()));
                self.line(format!("map<{key}, {value}> {}{suffix};", field.name()));
            }
            None if field.is_group() => {
                return Err(format!("the message of group {} is not declared with it", field.full_name()));
            }
            None => self.line(format!("{label}{} {}{suffix};", self.absolute(&field.kind()), field.name())),
        }
        Ok(())
    }

    fn extension(&mut self, field: &ExtensionDescriptor) -> Result {
        let proto = field.field_descriptor_proto();
        self.block(format!("extend .{}", field.containing_message().full_name()), |printer| {
            let suffix =
                field_suffix(proto, &field.kind(), &field.default_value(), options(&field.options())?)?;
            printer.line(format!(
                "{}{} {}{suffix};",
                printer.label(proto),
                printer.absolute(&field.kind()),
                field.name()
            ));
            Ok(())
        })
    }

    fn label(&self, field: &FieldDescriptorProto) -> &'static str {
        match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if field.proto3_optional() => "optional ",
            Label::Optional if self.syntax == Syntax::Proto2 && field.oneof_index.is_none() => "optional ",
            Label::Optional => "",
        }
    }

    pub fn enumeration(&mut self, enumeration: &EnumDescriptor) -> Result {
        self.select_comment(&enumeration.parent_file(), enumeration.path());
        self.block(format!("enum {}", enumeration.name()), |printer| {
            printer.options(&enumeration.options())?;
            let declared = enumeration.enum_descriptor_proto().value.iter();
            for value in declared.filter_map(|value| enumeration.get_value_by_name(value.name())) {
                printer.select_comment(&value.parent_file(), value.path());
                printer.line(format!(
                    "{} = {}{};",
                    value.name(),
                    value.number(),
                    bracketed(&printer.assignments(&value.options())?)
                ));
            }
            printer.list(
                "reserved",
                enumeration
                    .reserved_ranges()
                    .map(|numbers| range(*numbers.start(), *numbers.end(), i32::MAX)),
            );
            printer.list("reserved", enumeration.reserved_names().map(quote));
            Ok(())
        })
    }

    fn service(&mut self, service: &ServiceDescriptor) -> Result {
        let argument = |is_stream, message: MessageDescriptor| {
            format!("({}.{})", if is_stream { "stream " } else { "" }, message.full_name())
        };
        self.block(format!("service {}", service.name()), |printer| {
            printer.options(&service.options())?;
            service.methods().try_for_each(|method| {
                let input = argument(method.is_client_streaming(), method.input());
                let output = argument(method.is_server_streaming(), method.output());
                printer.block(format!("rpc {}{input} returns {output}", method.name()), |printer| {
                    printer.options(&method.options())
                })
            })
        })
    }

    fn options(&mut self, message: &DynamicMessage) -> Result {
        self.assignments(message)?.iter().for_each(|option| self.line(format!("option {option};")));
        Ok(())
    }

    fn assignments(&self, message: &DynamicMessage) -> Result<Vec<String>> {
        let mut all = options(message)?;
        all.retain(|option| self.merge.is_none() || !option.starts_with('('));
        Ok(all)
    }

    fn absolute(&self, kind: &Kind) -> String {
        let name = type_name(kind);
        let file = match kind {
            Kind::Message(message) => message.parent_file(),
            Kind::Enum(enumeration) => enumeration.parent_file(),
            _ => return name.to_owned(),
        };
        match self.merge.as_ref().and_then(|merge| merge.scopes.get(file.name())) {
            Some(scope) => format!(".{scope}.{}", name[file.package_name().len()..].trim_start_matches('.')),
            None => format!(".{name}"),
        }
    }

    fn select_comment(&mut self, file: &FileDescriptor, path: &[i32]) {
        self.comment = self
            .merge
            .as_mut()
            .and_then(|merge| merge.comments.remove(&(file.name().to_owned(), path.to_vec())));
    }

    fn list(&mut self, keyword: &str, items: impl ExactSizeIterator<Item = String>) {
        if items.len() > 0 {
            self.line(format!("{keyword} {};", items.collect::<Vec<_>>().join(", ")));
        }
    }

    pub fn block(&mut self, header: String, body: impl FnOnce(&mut Self) -> Result) -> Result {
        if self.depth == 0 {
            self.text.push('\n');
        }
        self.line(header + " {");
        self.depth += 1;
        body(self)?;
        self.depth -= 1;
        self.line("}");
        Ok(())
    }

    pub fn line(&mut self, line: impl Display) {
        for comment in self.comment.take().unwrap_or_default().trim().lines() {
            self.text += &format!("{}// {}\n", "  ".repeat(self.depth), comment.trim());
        }
        self.text += &format!("{}{line}\n", "  ".repeat(self.depth));
    }
}

/// The message that the syntax of a map or group would declare.
fn implicit_message(field: &FieldDescriptor) -> Option<MessageDescriptor> {
    let Kind::Message(message) = field.kind() else { return None };
    let is_map = field.is_map() && message.name() == camel_case(&format!("_{}_entry", field.name()));
    (is_map || field.is_group()).then_some(message)
}

/// The number and the options.
fn field_suffix(
    field: &FieldDescriptorProto,
    kind: &Kind,
    default: &Value,
    others: Vec<String>,
) -> Result<String> {
    let mut all = Vec::new();
    if field.default_value.is_some() {
        all.push(format!("default = {}", constant(default, kind)?));
    }
    if let Some(name) = field.json_name.as_ref().filter(|name| **name != camel_case(field.name())) {
        all.push(format!("json_name = {}", quote(name)));
    }
    all.extend(others);
    Ok(format!(" = {}{}", field.number(), bracketed(&all)))
}

fn bracketed(options: &[String]) -> String {
    if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) }
}

fn range<T: Display + PartialOrd>(first: T, last: T, max: T) -> String {
    if first == last {
        first.to_string()
    } else if last >= max {
        format!("{first} to max")
    } else {
        format!("{first} to {last}")
    }
}

fn camel_case(name: &str) -> String {
    let previous = [' '].into_iter().chain(name.chars());
    let letters = previous.zip(name.chars()).filter(|&(_, c)| c != '_');
    letters.map(|(previous, c)| if previous == '_' { c.to_ascii_uppercase() } else { c }).collect()
}
