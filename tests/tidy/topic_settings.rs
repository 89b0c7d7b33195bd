//! `admin.proto` and the manual agree with the table of topic settings in `crates/types/src/topic.rs`.

use crate::repository::Repository;
use flotilla_types::topic::{Kind, SETTINGS};
use prost::Message;
use prost_types::field_descriptor_proto::Type;
use prost_types::{FieldDescriptorProto, FileDescriptorSet};

const PAGE: &str = "docs/using/topics.md";
/// Fields of the protobuf message that are reserved for features that are not implemented.
const NOT_IMPLEMENTED: [&str; 1] = ["flush"];

/// Reports each field that differs from the table, and an outdated table in the manual.
pub fn check(repository: &Repository) -> Vec<String> {
    let mut found = check_fields(&fields());
    let table = table();
    if !repository.text(PAGE).unwrap_or_default().contains(&format!("\n\n{table}\n")) {
        found.push(format!("the settings table in {PAGE} is outdated; replace it with:\n{table}"));
    }
    found
}

fn fields() -> Vec<FieldDescriptorProto> {
    let set =
        FileDescriptorSet::decode(flotilla_proto::FILE_DESCRIPTOR_SET).expect("the descriptors are valid");
    let mut messages = set.file.into_iter().flat_map(|file| file.message_type);
    messages.find(|message| message.name() == "TopicConfig").expect("admin.proto declares TopicConfig").field
}

fn check_fields(fields: &[FieldDescriptorProto]) -> Vec<String> {
    let mut found = Vec::new();
    for setting in SETTINGS {
        let (name, expected) = (setting.name, proto_type(setting.kind));
        if !fields.iter().any(|field| field.name() == name && type_of(field) == expected) {
            found.push(format!("TopicConfig in admin.proto needs the field `{expected} {name}`"));
        }
    }
    for name in fields.iter().map(FieldDescriptorProto::name) {
        if SETTINGS.iter().any(|setting| setting.name == name) == NOT_IMPLEMENTED.contains(&name) {
            found.push(format!(
                "TopicConfig.{name} in admin.proto must be either in the table of topic settings or in NOT_IMPLEMENTED"
            ));
        }
    }
    found
}

fn proto_type(kind: Kind) -> &'static str {
    match kind {
        Kind::Retention | Kind::Duration => "google.protobuf.Duration",
        Kind::SizeLimit | Kind::CountLimit => "int64",
        Kind::Size => "int32",
        Kind::Ratio => "double",
        Kind::Bool => "bool",
        Kind::Subject | Kind::Message | Kind::Subjects => "string",
        Kind::SchemaFraming => "flotilla.v1.TopicConfig.SchemaFraming",
        Kind::KeyHash => "flotilla.v1.TopicConfig.Partitioner",
        Kind::SchemaCheck => "flotilla.v1.TopicConfig.SchemaCheck",
        Kind::Cleanup => "flotilla.v1.TopicConfig.Cleanup",
    }
}

/// Returns a field's type as it is written in a `.proto` file.
fn type_of(field: &FieldDescriptorProto) -> String {
    match field.r#type() {
        Type::Message | Type::Enum => field.type_name().trim_start_matches('.').to_owned(),
        scalar => scalar.as_str_name().trim_start_matches("TYPE_").to_lowercase(),
    }
}

fn table() -> String {
    let mut table =
        "| Setting | Flag | Default | Values | Description |\n| --- | --- | --- | --- | --- |\n".to_owned();
    for setting in SETTINGS {
        let unset = match setting.kind {
            Kind::SizeLimit | Kind::CountLimit => "`unlimited`",
            Kind::Subject | Kind::Message | Kind::Subjects => "none",
            Kind::SchemaFraming => "`any`",
            Kind::SchemaCheck => "`body`",
            _ => "`0`",
        };
        let default = setting.default.map_or(unset.to_owned(), |value| format!("`{value}`"));
        let (name, flag, values, help) = (setting.name, setting.flag(), setting.valid_values(), setting.help);
        table += &format!("| `{name}` | `--{flag}` | {default} | {values} | {help} |\n");
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repository::{accepted, rejected};

    #[test]
    fn an_outdated_page_is_reported_with_its_replacement() {
        let page = format!("## Settings\n\n{}\nText\n", table());
        accepted(check, &[(PAGE, page.as_str())]);
        for outdated in [page.replace("`7d`", "`8d`"), page.replace("\nText", "| `removed` |\n\nText")] {
            assert!(rejected(check, &[(PAGE, outdated.as_str())]).ends_with(&table()));
        }
    }

    #[test]
    fn a_missing_mistyped_or_unknown_field_is_reported() {
        let mut fields = fields();
        fields[0].name = Some("renamed".to_owned());
        fields[1].set_type(Type::Uint64);
        let found = check_fields(&fields).join("\n");
        for expected in
            ["`google.protobuf.Duration retention`", "`int64 retention_bytes`", "TopicConfig.renamed"]
        {
            assert!(found.contains(expected), "{found}");
        }
    }
}
