//! Reads schemas and their references from the command line.

use super::registry::{self, Source, VersionName};
use crate::args::path;
use crate::exit::Failed;
use clap::ValueEnum;
use flotilla_client::Admin;
use flotilla_client::admin::NewSchema;
use flotilla_schema::{Format, Schema};
use flotilla_types::SubjectName;
use flotilla_types::file::FileKind;
use std::path::{Path, PathBuf};

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum FormatName {
    JsonSchema,
    Protobuf,
    Avro,
}

impl From<FormatName> for Format {
    fn from(name: FormatName) -> Self {
        match name {
            FormatName::JsonSchema => Self::JsonSchema,
            FormatName::Protobuf => Self::Protobuf,
            FormatName::Avro => Self::Avro,
        }
    }
}

/// `NAME=FILE` or `NAME=SUBJECT@VERSION`.
#[derive(Clone, Debug)]
pub(super) struct ReferenceArgument {
    pub name: String,
    target: Target,
}

#[derive(Clone, Debug)]
enum Target {
    File(PathBuf),
    Registered(VersionName),
}

impl ReferenceArgument {
    pub fn is_local(&self) -> bool {
        matches!(self.target, Target::File(_))
    }
}

pub(super) fn parse_reference(text: &str) -> Result<ReferenceArgument, String> {
    let parts = text.split_once('=').filter(|(name, target)| !name.is_empty() && !target.is_empty());
    let (name, target) =
        parts.ok_or("expected NAME=SUBJECT@VERSION or NAME=FILE, such as money.proto=money@1")?;
    let has_version = target
        .rsplit_once('@')
        .is_some_and(|(_, version)| version == "latest" || version.parse::<i64>().is_ok());
    let is_registered = has_version && !target.starts_with(['.', '/', '~']);
    let target =
        if is_registered { Target::Registered(target.parse()?) } else { Target::File(target.into()) };
    Ok(ReferenceArgument { name: name.to_owned(), target })
}

pub(super) fn require_format(name: Option<FormatName>, file: &Path) -> Result<Format, Failed> {
    name.map(Format::from).or_else(|| detect_format(file)).ok_or_else(|| {
        Failed::Usage(format!(
            "{}: the extension is not .json, .proto or .avsc; specify --format",
            file.display()
        ))
    })
}

/// A shell pattern that matches two schemas would otherwise turn the first one into a subject.
pub(super) fn reject_file_as_subject(subject: &Path, file: &Path) -> Result<(), Failed> {
    if !file.ends_with(subject) && detect_format(subject).is_some() && subject.is_file() {
        return Err(Failed::Usage(format!(
            "{} is a file, not a subject; specify one schema at a time",
            subject.display()
        )));
    }
    Ok(())
}

pub(crate) fn detect_format(file: &Path) -> Option<Format> {
    match extension(file).as_str() {
        "json" => Some(Format::JsonSchema),
        "proto" => Some(Format::Protobuf),
        "avsc" => Some(Format::Avro),
        _ => None,
    }
}

/// In lowercase. Empty if the file has none.
pub(super) fn extension(file: &Path) -> String {
    file.extension().unwrap_or_default().to_string_lossy().to_lowercase()
}

/// Reads or fetches the definitions. `admin` is required unless all references are local.
pub(super) async fn resolve(
    admin: Option<&Admin>,
    references: &[ReferenceArgument],
) -> Result<Vec<Source>, Failed> {
    let mut sources = Vec::new();
    for ReferenceArgument { name, target } in references {
        let (origin, definition) = match target {
            Target::File(file) => (file.display().to_string(), read(FileKind::SCHEMA, file)?),
            Target::Registered(version) => {
                let admin = admin.expect("the command connects if a reference is not local");
                let found = version.fetch(admin).await?;
                sources.extend(registry::references(admin, &found).await?);
                (registry::name_of(&found), found.definition)
            }
        };
        sources.push(Source { name: name.clone(), origin, definition });
    }
    Ok(sources)
}

/// A schema for the registry, which accepts only registered references.
pub(super) fn new_schema(
    subject: &SubjectName,
    format: Format,
    definition: &str,
    references: &[ReferenceArgument],
) -> Result<NewSchema, Failed> {
    let mut new = NewSchema::new(subject.as_str(), registry::api_format(format), definition);
    for ReferenceArgument { name, target } in references {
        let Target::Registered(VersionName { subject, version }) = target else {
            return Err(Failed::Usage(format!(
                "--reference {name}: the registry cannot use a file; register it, and specify {name}=SUBJECT@VERSION or {name}=SUBJECT@latest"
            )));
        };
        new = new.reference(name, subject.as_str(), *version);
    }
    Ok(new)
}

pub(super) fn lint(file: &Path, schema: &Schema, definition: &str) -> Vec<String> {
    schema.warnings(definition).iter().map(|warning| format!("{}: {warning}", file.display())).collect()
}

pub(super) fn read(kind: FileKind, file: &Path) -> Result<String, Failed> {
    kind.read_text(&path(file)).map_err(|error| Failed::Input(format!("{}: {error}", file.display())))
}
