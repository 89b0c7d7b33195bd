//! Validates example values, which are written in JSON for every schema format.

use super::files::{extension, read};
use crate::args::path;
use crate::exit::Failed;
use flotilla_schema::{Codec, ValueError};
use flotilla_types::file::FileKind;
use std::path::{Path, PathBuf};

/// Further invalid examples are only counted.
const LISTED_MAX: usize = 100;

#[derive(Debug, Default)]
pub(super) struct Examples {
    pub checked: usize,
    pub invalid: usize,
    /// Each error with its `FILE` or `FILE:LINE`.
    pub listed: Vec<(String, ValueError)>,
}

impl Examples {
    /// Fails if `source` contains no examples, so that a wrong path cannot pass a check.
    pub fn check(&mut self, codec: Codec<'_>, source: &Path) -> Result<(), Failed> {
        let before = self.checked;
        let files =
            list(&path(source)).map_err(|error| Failed::Input(format!("{}: {error}", source.display())))?;
        for file in files {
            let text = read(FileKind::EXAMPLES, &file)?;
            if has_lines(&file) {
                for (index, line) in text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
                    self.check_value(codec, line, format!("{}:{}", file.display(), index + 1));
                }
            } else {
                self.check_value(codec, &text, file.display().to_string());
            }
        }
        if self.checked == before {
            return Err(Failed::Input(format!(
                "{}: no examples found; expected values in .json, .jsonl or .ndjson files",
                source.display()
            )));
        }
        Ok(())
    }

    fn check_value(&mut self, codec: Codec<'_>, json: &str, location: String) {
        self.checked += 1;
        if let Err(error) = codec.encode(json.as_bytes()) {
            self.invalid += 1;
            if self.listed.len() < LISTED_MAX {
                self.listed.push((location, error));
            }
        }
    }
}

/// The file itself, or the JSON files below a directory. Links to directories are not followed, because they may form a cycle.
fn list(source: &Path) -> std::io::Result<Vec<PathBuf>> {
    if !source.is_dir() {
        return Ok(vec![source.to_owned()]);
    }
    let mut files = Vec::new();
    for entry in source.read_dir()? {
        let entry = entry?;
        let file = entry.path();
        if entry.file_type()?.is_dir() {
            files.extend(list(&file)?);
        } else if has_lines(&file) || extension(&file) == "json" {
            files.push(file);
        }
    }
    files.sort();
    Ok(files)
}

fn has_lines(file: &Path) -> bool {
    matches!(extension(file).as_str(), "jsonl" | "ndjson")
}
