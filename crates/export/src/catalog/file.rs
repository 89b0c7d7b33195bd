//! The catalog as a file, with the same bytes as the output of `flotilla catalog`.

use super::Entry;
use super::asyncapi::{Payloads, document};
use crate::{rows, yaml};
use serde_json::json;

/// The format of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileFormat {
    /// `--asyncapi`
    AsyncApiYaml,
    /// `--asyncapi -o json`
    AsyncApiJson,
    /// `-o csv`
    Csv,
    /// `-o json`
    Json,
    /// `-o jsonl`
    JsonLines,
    /// `-o yaml`
    Yaml,
}

impl FileFormat {
    /// Whether the file contains the schemas.
    pub fn has_payloads(self) -> bool {
        matches!(self, Self::AsyncApiYaml | Self::AsyncApiJson)
    }

    /// The content of the file.
    pub fn write(self, entries: &[Entry], payloads: Payloads) -> Result<String, serde_yaml_ng::Error> {
        Ok(match self {
            Self::AsyncApiYaml => yaml::to_string(&document(entries, payloads))?,
            Self::AsyncApiJson => rows::json(&document(entries, payloads)),
            Self::Csv => rows::csv(
                &Entry::FIELDS,
                &entries.iter().map(|entry| entry.flat_row(true)).collect::<Vec<_>>(),
            ),
            Self::Json => rows::json(&json!(entries)),
            Self::JsonLines => {
                rows::json_lines(&entries.iter().map(|entry| json!(entry)).collect::<Vec<_>>())
            }
            Self::Yaml => yaml::to_string(&json!(entries))?,
        })
    }
}
