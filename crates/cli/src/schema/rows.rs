//! The output of subjects and versions.

use crate::output::{Column, Shape, timestamp};
use flotilla_client::admin::{RegisteredSchema, SchemaFormat, Subject};
use serde_json::{Value, json};

pub(crate) const SUBJECT: Shape = Shape {
    what: "a subject",
    columns: &[
        Column::new("subject", "subject name"),
        Column::new("latest_version", "latest version; empty if all are soft-deleted"),
        Column::new("format", "format of the latest version"),
        Column::new("compatibility", "compatibility level that applies to new versions"),
        Column::new("owner", "responsible team or person"),
        Column::new("topics", "topics that require this subject"),
        Column::wide("latest_schema_id", "schema id of the latest version"),
        Column::wide("version_count", "number of versions that are not deleted"),
        Column::wide("inherits_compatibility", "whether the subject follows the global level"),
        Column::wide("description", "description of the subject"),
    ],
};

pub(crate) const GLOBAL: Shape = Shape {
    what: "the settings of the registry",
    columns: &[Column::new("compatibility", "compatibility level of the subjects that do not set one")],
};

pub(crate) const VERSION: Shape = Shape {
    what: "a version of a subject",
    columns: &[
        Column::new("subject", "subject name"),
        Column::new("version", "version number; empty for a new version in a dry run"),
        Column::new("schema_id", "id that is stored with records"),
        Column::new("format", "json-schema, protobuf or avro"),
        Column::new("deleted", "whether the version is soft-deleted"),
        Column::new("create_time", "registration time"),
        Column::wide("references", "name, subject and version of each direct reference"),
        Column::wide("labels", "user-defined labels"),
        Column::wide("definition", "text of the schema; empty in a list"),
    ],
};

pub(super) fn subject_row(subject: &Subject) -> Value {
    json!({
        "subject": subject.subject,
        "latest_version": subject.latest_version,
        "format": subject.format.map(SchemaFormat::name),
        "compatibility": subject.compatibility.name(),
        "owner": subject.owner,
        "topics": subject.topics,
        "latest_schema_id": subject.latest_schema_id,
        "version_count": subject.version_count,
        "inherits_compatibility": subject.inherits_compatibility,
        "description": subject.description,
    })
}

pub(super) fn version_row(schema: &RegisteredSchema) -> Value {
    let assigned = |number: i32| (number > 0).then_some(number);
    let references: Value = schema
        .references
        .iter()
        .map(|to| json!({ "name": to.name, "subject": to.subject, "version": to.version }))
        .collect();
    json!({
        "subject": schema.subject,
        "version": assigned(schema.version),
        "schema_id": assigned(schema.schema_id),
        "format": schema.format.name(),
        "deleted": schema.deleted,
        "create_time": timestamp(schema.create_time),
        "references": references,
        "labels": schema.labels,
        "definition": schema.definition,
    })
}
