//! The text of a schema and of its references.

use crate::{record_view, subject_page, ui};
use flotilla_broker::schemas::{Format, NewSchema};
use flotilla_types::SchemaVersion;
use flotilla_types::schema::SchemaReference;
use maud::Markup;

/// A longer definition is neither indented nor highlighted, which would multiply its size.
const FORMATTED_MAX_BYTES: usize = 64 << 10;
/// Selects the latest version in a reference.
const LATEST: SchemaVersion = SchemaVersion(0);

/// Keeps the author's layout, but indents JSON that is on one line, as serializers register it.
pub(super) fn readable(schema: &NewSchema) -> String {
    let text = schema.definition.trim_end();
    if is_protobuf(schema) || text.contains('\n') || text.len() > FORMATTED_MAX_BYTES {
        text.to_owned()
    } else {
        record_view::indent(text)
    }
}

pub(super) fn highlighted(schema: &NewSchema) -> Markup {
    let text = readable(schema);
    if schema.definition.len() > FORMATTED_MAX_BYTES {
        ui::code("Definition", &text)
    } else if is_protobuf(schema) {
        ui::protobuf("Definition", &text)
    } else {
        ui::json("Definition", &text)
    }
}

pub(super) fn format_reference(SchemaReference { name, subject, version }: &SchemaReference) -> String {
    if *version == LATEST {
        format!("{name}={subject}@latest")
    } else {
        format!("{name}={subject}@{version}")
    }
}

pub(super) fn parse_reference(line: &str) -> Result<SchemaReference, String> {
    let expected = "expected NAME=SUBJECT@VERSION on each line, such as money.proto=money@1";
    let (name, target) = line.trim().rsplit_once('=').ok_or(expected)?;
    let (subject, version) = target.split_once('@').ok_or(expected)?;
    let version = if version == "latest" { LATEST } else { subject_page::parse_version(version)? };
    Ok(SchemaReference { name: name.to_owned(), subject: subject.parse()?, version })
}

fn is_protobuf(schema: &NewSchema) -> bool {
    schema.format == Format::Protobuf.name()
}
