//! Converts the registry's results to protobuf messages.

use flotilla_broker::admin::AccessPage;
use flotilla_broker::schemas::{Compatibility, CompatibilityReport, Format, SchemaInfo, SubjectInfo};
use flotilla_proto::convert::timestamp_to_wire;
use flotilla_proto::v1;
use flotilla_proto::v1::subject::Compatibility as WireLevel;
use flotilla_types::SchemaVersion;
use std::collections::BTreeSet;

pub(super) const FORMATS: [(Format, v1::SchemaFormat); 3] = [
    (Format::Protobuf, v1::SchemaFormat::Protobuf),
    (Format::JsonSchema, v1::SchemaFormat::JsonSchema),
    (Format::Avro, v1::SchemaFormat::Avro),
];

pub(super) fn schema(info: SchemaInfo) -> v1::Schema {
    let references = info.schema.references.into_iter().map(|to| v1::SchemaReference {
        name: to.name,
        subject: to.subject.into(),
        version: to.version.get() as i32,
    });
    v1::Schema {
        schema_id: info.id.get() as i32,
        subject: info.schema.subject.into(),
        version: info.version.get() as i32,
        format: format(&info.schema.format),
        definition: info.schema.definition,
        labels: info.schema.labels.into_iter().collect(),
        create_time: Some(timestamp_to_wire(info.created_at)),
        references: references.collect(),
        deleted: info.is_deleted,
    }
}

pub(super) fn schemas(page: AccessPage<SchemaInfo>) -> v1::ListSchemasResponse {
    v1::ListSchemasResponse {
        schemas: page.items.into_iter().map(schema).collect(),
        next_page_token: page.next_page_token,
    }
}

pub(super) fn subject(info: SubjectInfo) -> v1::Subject {
    let (compatibility, transitive) = info.compatibility.map(level).unwrap_or_default();
    let (effective_compatibility, effective_transitive) = level(info.effective_compatibility);
    let (version, id, format_name) = info.latest.unwrap_or_default();
    v1::Subject {
        subject: info.name.map(String::from).unwrap_or_default(),
        compatibility,
        transitive,
        owner: info.owner,
        description: info.description,
        effective_compatibility,
        effective_transitive,
        latest_version: version.get() as i32,
        latest_schema_id: id.get() as i32,
        format: format(&format_name),
        version_count: info.version_count as i32,
        topics: info.topics.into_iter().map(String::from).collect(),
    }
}

pub(super) fn subjects(page: AccessPage<SubjectInfo>) -> v1::ListSubjectsResponse {
    v1::ListSubjectsResponse {
        subjects: page.items.into_iter().map(subject).collect(),
        next_page_token: page.next_page_token,
    }
}

pub(super) fn report(report: CompatibilityReport) -> v1::CheckCompatibilityResponse {
    let (problems, (compatibility, transitive)) = (report.problems(), level(report.level));
    let changes = report.changes.into_iter().map(|(version, change)| v1::BreakingChange {
        version: version.get() as i32,
        direction: change.direction.name().to_owned(),
        path: change.path,
        message: change.message,
    });
    v1::CheckCompatibilityResponse {
        compatible: problems.is_empty(),
        problems,
        breaking_changes: changes.collect(),
        compatibility,
        transitive,
        latest_version: report.latest.unwrap_or_default().get() as i32,
    }
}

pub(super) fn deleted(versions: BTreeSet<SchemaVersion>) -> v1::DeleteSchemaResponse {
    v1::DeleteSchemaResponse { versions: versions.into_iter().map(|version| version.get() as i32).collect() }
}

/// The fields `compatibility` and `transitive`.
pub(super) fn level(level: Compatibility) -> (i32, bool) {
    let wire = match level {
        Compatibility::None => WireLevel::None,
        Compatibility::Backward | Compatibility::BackwardTransitive => WireLevel::Backward,
        Compatibility::Forward | Compatibility::ForwardTransitive => WireLevel::Forward,
        Compatibility::Full | Compatibility::FullTransitive => WireLevel::Full,
        _ => WireLevel::Unspecified,
    };
    (wire.into(), level.is_transitive())
}

fn format(name: &str) -> i32 {
    FORMATS.into_iter().find(|(format, _)| format.name() == name).map_or(0, |(_, wire)| wire.into())
}
