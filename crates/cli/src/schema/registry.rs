//! Fetches schemas and their references from the registry.

use crate::exit::{Failed, is_not_found};
use crate::warnings::briefly;
use flotilla_client::Admin;
use flotilla_client::admin::{RegisteredSchema, SchemaFormat};
use flotilla_schema::{Bundle, Format, ParseError, Reference, Schema};
use flotilla_types::SubjectName;
use flotilla_types::topic::TopicSettings;
use std::collections::BTreeSet;
use std::str::FromStr;

/// `SUBJECT`, `SUBJECT@latest` or `SUBJECT@VERSION`.
#[derive(Clone, Debug)]
pub struct VersionName {
    pub(super) subject: SubjectName,
    pub(super) version: Option<i32>,
}

impl FromStr for VersionName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (subject, number) = text.split_once('@').unwrap_or((text, "latest"));
        let version = number.parse::<i32>().ok().filter(|version| *version > 0);
        if version.is_none() && number != "latest" {
            return Err(format!("{number:?} is not a version; expected 1 to {}, or latest", i32::MAX));
        }
        Ok(Self { subject: subject.parse()?, version })
    }
}

impl VersionName {
    pub(super) async fn fetch(&self, admin: &Admin) -> Result<RegisteredSchema, Failed> {
        Ok(admin.schema(self.subject.as_str(), self.version).await?)
    }
}

pub(super) fn name_of(schema: &RegisteredSchema) -> String {
    format!("{}@{}", schema.subject, schema.version)
}

/// The definition of a reference.
pub(super) struct Source {
    pub name: String,
    /// A file or `SUBJECT@VERSION`.
    pub origin: String,
    pub definition: String,
}

pub(super) fn parse(
    origin: &str,
    format: Format,
    definition: &str,
    sources: &[Source],
) -> Result<Schema, Failed> {
    with_references(origin, sources, |references| Schema::parse(format, definition, references))
}

fn with_references<T>(
    origin: &str,
    sources: &[Source],
    parse: impl FnOnce(&[Reference<'_>]) -> Result<T, ParseError>,
) -> Result<T, Failed> {
    let references: Vec<_> = sources
        .iter()
        .map(|source| Reference { name: &source.name, definition: &source.definition })
        .collect();
    parse(&references).map_err(|error| {
        let source = sources.iter().find(|source| error.reference.as_ref() == Some(&source.name));
        located(source.map_or(origin, |source| source.origin.as_str()), &error)
    })
}

/// The error starts with `ORIGIN:LINE:COLUMN`, which editors and CI systems turn into links.
pub(super) fn located(origin: &str, error: &ParseError) -> Failed {
    let position = error.position.map_or_else(String::new, |at| format!(":{}:{}", at.line, at.column));
    Failed::Input(format!("{origin}{position}: {}", error.message))
}

/// Fetches the references of a schema and parses it.
pub(super) async fn compile(admin: &Admin, schema: &RegisteredSchema) -> Result<Schema, Failed> {
    parse(&name_of(schema), format_of(schema)?, &schema.definition, &references(admin, schema).await?)
}

/// `None` if the id is not registered or not readable.
pub(super) async fn compile_by_id(admin: &Admin, id: i32) -> Result<Option<Schema>, Failed> {
    match admin.schema_by_id(id).await {
        Ok(version) => compile(admin, &version).await.map(Some),
        Err(error) if is_not_found(&error) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Fetches the references of a schema and merges them into it. See [`Bundle::new`].
pub(crate) async fn bundle(
    admin: &Admin,
    schema: &RegisteredSchema,
    location: &str,
) -> Result<Bundle, Failed> {
    let (format, sources) = (format_of(schema)?, references(admin, schema).await?);
    with_references(&name_of(schema), &sources, |references| {
        Bundle::new(format, &schema.definition, references, location)
    })
}

fn format_of(schema: &RegisteredSchema) -> Result<Format, Failed> {
    [Format::JsonSchema, Format::Protobuf, Format::Avro]
        .into_iter()
        .find(|format| api_format(*format) == schema.format)
        .ok_or_else(|| {
            Failed::Other(format!("{} has an unknown format; upgrade the flotilla command", name_of(schema)))
        })
}

/// The direct and indirect references of a schema.
pub(super) async fn references(admin: &Admin, schema: &RegisteredSchema) -> Result<Vec<Source>, Failed> {
    let (mut pending, mut seen, mut sources) = (schema.references.clone(), BTreeSet::new(), Vec::new());
    while let Some(next) = pending.pop() {
        if seen.insert((next.name.clone(), next.subject.clone(), next.version)) {
            let found = admin.schema(&next.subject, Some(next.version)).await?;
            sources.push(Source { name: next.name, origin: name_of(&found), definition: found.definition });
            pending.extend(found.references);
        }
    }
    Ok(sources)
}

/// The settings of a topic. A failure is at most a warning, because the topic may have no schema.
pub(super) async fn probe_settings(admin: &Admin, topic: &str) -> TopicSettings {
    let mut settings = TopicSettings::default();
    briefly("the topic's schema", async {
        settings = admin.describe_topic(topic).await?.settings;
        Ok(())
    })
    .await;
    settings
}

pub(crate) fn api_format(format: Format) -> SchemaFormat {
    match format {
        Format::JsonSchema => SchemaFormat::JsonSchema,
        Format::Protobuf => SchemaFormat::Protobuf,
        Format::Avro => SchemaFormat::Avro,
    }
}
