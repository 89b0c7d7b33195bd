//! Reads schemas and their references from local files.

use crate::args::path;
use crate::exit::Failed;
use clap::ValueEnum;
use flotilla_schema::{Format, Reference, Schema};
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

/// `NAME=FILE`.
#[derive(Clone, Debug)]
pub(super) struct LocalReference {
    pub name: String,
    file: PathBuf,
}

pub(super) fn parse_reference(text: &str) -> Result<LocalReference, String> {
    let parts = text.split_once('=').filter(|(name, file)| !name.is_empty() && !file.is_empty());
    let (name, file) = parts.ok_or("expected NAME=FILE, such as money.proto=shared/money.proto")?;
    let has_version = file
        .rsplit_once('@')
        .is_some_and(|(_, version)| version == "latest" || version.parse::<u32>().is_ok());
    if has_version && !file.starts_with(['.', '/', '~']) {
        return Err(format!("SUBJECT@VERSION is reserved for a schema registry; for a file, write ./{file}"));
    }
    Ok(LocalReference { name: name.to_owned(), file: file.into() })
}

pub(super) fn detect_format(file: &Path) -> Option<Format> {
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

/// Errors start with `FILE:LINE:COLUMN`, which editors and CI systems turn into links.
pub(super) fn load(file: &Path, format: Format, references: &[LocalReference]) -> Result<Schema, Failed> {
    let definition = read(FileKind::SCHEMA, file)?;
    let texts =
        references.iter().map(|local| read(FileKind::SCHEMA, &local.file)).collect::<Result<Vec<_>, _>>()?;
    let resolved: Vec<_> = references
        .iter()
        .zip(&texts)
        .map(|(local, definition)| Reference { name: &local.name, definition })
        .collect();
    Schema::parse(format, &definition, &resolved).map_err(|error| {
        let reference = references.iter().find(|local| error.reference.as_ref() == Some(&local.name));
        let file = reference.map_or(file, |local| local.file.as_path());
        let position = error.position.map_or_else(String::new, |at| format!(":{}:{}", at.line, at.column));
        Failed::Input(format!("{}{position}: {}", file.display(), error.message))
    })
}

pub(super) fn read(kind: FileKind, file: &Path) -> Result<String, Failed> {
    kind.read_text(&path(file)).map_err(|error| Failed::Input(format!("{}: {error}", file.display())))
}
