//! Errors for invalid schemas and invalid values.

use crate::limits::{DEPTH_MAX, JSON_MAX_BYTES};
use std::fmt;

/// Messages and paths quote input, which can have any size.
const TEXT_MAX_BYTES: usize = 512;

/// A position in a definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// Starts at 1.
    pub line: usize,
    /// In characters, starting at 1.
    pub column: usize,
}

/// Why a schema was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct ParseError {
    /// The name of the reference that contains the error, or `None` for the schema itself.
    pub reference: Option<String>,
    /// `None` if the error concerns the whole definition, or if the definition is a Protobuf descriptor.
    pub position: Option<Position>,
    /// The problem, without its location.
    pub message: String,
}

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(name) = &self.reference {
            write!(f, "reference {name:?}: ")?;
        }
        if let Some(Position { line, column }) = self.position {
            write!(f, "line {line}, column {column}: ")?;
        }
        f.write_str(&self.message)
    }
}

/// Why a value does not match its schema.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {}", self.path(), self.message())]
pub struct ValueError(Box<Mismatch>);

/// Boxed, so that the results on the validation path fit in registers.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Mismatch {
    /// Innermost first.
    segments: Vec<String>,
    message: String,
}

impl ValueError {
    /// The path of the field, such as `$.items[2].price`. `$` is the whole value.
    pub fn path(&self) -> String {
        truncate(self.0.segments.iter().rev().fold("$".to_owned(), |path, segment| path + segment))
    }

    /// The problem, without the path.
    pub fn message(&self) -> &str {
        &self.0.message
    }

    #[cold]
    pub(crate) fn new(message: impl fmt::Display) -> Self {
        Self(Box::new(Mismatch { segments: Vec::new(), message: truncate(message) }))
    }

    pub(crate) fn too_deep() -> Self {
        Self::new(too_deep())
    }

    pub(crate) fn json_too_large() -> Self {
        Self::new(format!("the value exceeds the limit of {JSON_MAX_BYTES} bytes as JSON"))
    }

    pub(crate) fn missing(field: &str) -> Self {
        Self::new("required field is missing").in_field(field)
    }

    #[cold]
    pub(crate) fn in_field(mut self, name: &str) -> Self {
        self.0.segments.push(field_segment(name));
        self
    }

    #[cold]
    pub(crate) fn in_item(mut self, index: usize) -> Self {
        self.0.segments.push(format!("[{index}]"));
        self
    }

    pub(crate) fn depth(&self) -> usize {
        self.0.segments.len()
    }
}

pub(crate) fn too_deep() -> String {
    format!("nesting exceeds the limit of {DEPTH_MAX} levels")
}

/// `.name`, or `["name"]` if the name needs quotes.
pub(crate) fn field_segment(name: &str) -> String {
    let name = &name[..name.floor_char_boundary(TEXT_MAX_BYTES)];
    let is_plain = !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || c == '_');
    if is_plain { format!(".{name}") } else { format!("[{name:?}]") }
}

pub(crate) fn truncate(text: impl fmt::Display) -> String {
    let text = text.to_string();
    if text.len() <= TEXT_MAX_BYTES {
        return text;
    }
    let head = text.floor_char_boundary(TEXT_MAX_BYTES / 2);
    let tail = text.ceil_char_boundary(text.len() - TEXT_MAX_BYTES / 2);
    format!("{}...{}", &text[..head], &text[tail..])
}
