//! Errors in a filter, with their position.

use flotilla_types::error::Describe;
use flotilla_types::{Failure, Reason, text};

/// A filter or routing pattern is malformed, exceeds a limit or has a probable mistake.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    message: String,
    line: usize,
    column: usize,
}

impl Error {
    pub(crate) fn new(subject: &str, source: &str, syntax: Syntax) -> Self {
        let before = &source[..source.floor_char_boundary(syntax.at)];
        let line = before.split('\n').count();
        let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
        let position =
            if line == 1 { format!("column {column}") } else { format!("line {line}, column {column}") };
        Self { message: format!("invalid {subject} at {position}: {}", syntax.message), line, column }
    }

    /// An error of the filter as a whole.
    pub(crate) fn mistake(message: &str) -> Self {
        Self { message: format!("invalid filter: {message}"), line: 1, column: 1 }
    }

    /// The line of the error, from 1.
    pub fn line(&self) -> usize {
        self.line
    }

    /// The column of the error, in characters from 1.
    pub fn column(&self) -> usize {
        self.column
    }
}

impl Describe for Error {
    fn describe(&self) -> Failure {
        Failure::new(Reason::InvalidArgument, self.to_string())
            .with("field", "filter")
            .with("line", self.line)
            .with("column", self.column)
    }
}

/// An error at a byte offset of the source.
#[derive(Debug)]
pub(crate) struct Syntax {
    pub at: usize,
    pub message: String,
}

impl Syntax {
    pub fn new(at: usize, message: impl Into<String>) -> Self {
        Self { at, message: message.into() }
    }
}

/// Shortens input that a message quotes.
pub(crate) fn excerpt(input: &str) -> String {
    text::abbreviate(input, 64)
}
