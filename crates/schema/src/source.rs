//! The definitions that a schema is parsed from, and the checks that all formats share.

use crate::error::{ParseError, Position, truncate};
use crate::limits::{NAME_MAX_BYTES, REFERENCES_MAX, SCHEMA_MAX_BYTES, TOTAL_MAX_BYTES};
use std::collections::BTreeMap;
use std::fmt::Display;

/// Another definition that a schema may use, in the same format.
#[derive(Clone, Copy, Debug)]
pub struct Reference<'a> {
    /// The path in a Protobuf `import`, the URI in a JSON Schema `$ref`, or the full name of an Avro type.
    pub name: &'a str,
    /// As for [`Schema::parse`](crate::Schema::parse).
    pub definition: &'a str,
}

/// The normalized form of each source that a schema uses, by index.
pub(crate) type Normalized = BTreeMap<usize, String>;

#[derive(Clone, Copy)]
pub(crate) struct Source<'a> {
    /// `None` for the schema itself.
    pub name: Option<&'a str>,
    pub text: &'a str,
}

impl<'a> Source<'a> {
    pub fn new(name: Option<&'a str>, text: &'a str) -> Self {
        Self { name, text: text.strip_prefix('\u{feff}').unwrap_or(text) }
    }

    /// The schema at index 0, followed by its references in order of name.
    pub fn collect(definition: &'a str, references: &[Reference<'a>]) -> Result<Vec<Self>, ParseError> {
        let root = Self::new(None, definition);
        let mut sources = vec![root];
        sources
            .extend(references.iter().map(|reference| Self::new(Some(reference.name), reference.definition)));
        sources.sort_by_key(|source| source.name);
        sources.dedup_by_key(|source| (source.name, source.text));
        if let Some(pair) = sources.windows(2).find(|pair| pair[0].name == pair[1].name) {
            return Err(pair[0].error("two different definitions have this name"));
        }
        let count = sources.len() - 1;
        if count > REFERENCES_MAX {
            return Err(root.error(format!("{count} references exceed the limit of {REFERENCES_MAX}")));
        }
        for source in &sources {
            source.check_size("schema", source.text.len())?;
            if source.text.trim().is_empty() {
                return Err(source.error("the schema is empty"));
            }
            if source.name.is_some_and(|name| name.is_empty() || name.len() > NAME_MAX_BYTES) {
                return Err(source.error(format!("the name must have 1 to {NAME_MAX_BYTES} bytes")));
            }
        }
        let total: usize = sources.iter().map(|source| source.text.len()).sum();
        if total > TOTAL_MAX_BYTES {
            return Err(root.error(format!("the schema and its references have {total} bytes, which exceeds the limit of {TOTAL_MAX_BYTES}")));
        }
        Ok(sources)
    }

    pub fn check_size(&self, what: &str, bytes: usize) -> Result<(), ParseError> {
        if bytes > SCHEMA_MAX_BYTES {
            return Err(self.error(format!("the {what} has {bytes} bytes, which exceeds the limit of {SCHEMA_MAX_BYTES}; move types to references")));
        }
        Ok(())
    }

    pub fn error(&self, message: impl Display) -> ParseError {
        ParseError { reference: self.name.map(truncate), position: None, message: truncate(message) }
    }

    pub fn error_at(&self, offset: usize, message: impl Display) -> ParseError {
        let before = &self.text[..self.text.floor_char_boundary(offset)];
        let column = before.chars().rev().take_while(|&c| c != '\n').count() + 1;
        let position = Position { line: before.matches('\n').count() + 1, column };
        ParseError { position: Some(position), ..self.error(message) }
    }

    /// The offset of a zero-based line and byte column.
    pub fn offset(&self, line: usize, column: usize) -> usize {
        self.text.split_inclusive('\n').take(line).map(str::len).sum::<usize>() + column
    }
}

pub(crate) fn unresolved(name: &str) -> String {
    format!("cannot resolve {name:?}: URLs and files are never fetched; add a reference with this name")
}

/// Protobuf and Avro have the same rule for identifiers.
pub(crate) fn check_identifier(name: &str) -> Result<(), String> {
    check_name_length(name)?;
    let is_valid = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if !is_valid {
        return Err(format!(
            "{name:?} is not a valid name; use letters, digits and underscores, and do not start with a digit"
        ));
    }
    Ok(())
}

pub(crate) fn check_full_name(name: &str) -> Result<(), String> {
    check_name_length(name)?;
    name.split('.').try_for_each(check_identifier)
}

pub(crate) fn check_name_length(name: &str) -> Result<(), String> {
    if name.len() > NAME_MAX_BYTES {
        return Err(format!("a name of {} bytes exceeds the limit of {NAME_MAX_BYTES}", name.len()));
    }
    Ok(())
}
