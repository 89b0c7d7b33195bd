//! Compatibility levels, and the breaking changes that a check reports.

use crate::error::truncate;
use crate::limits::CHANGES_MAX;
pub use flotilla_types::api::Compatibility;
use std::fmt;

/// Also accepts Confluent's spelling, such as `FULL_TRANSITIVE`.
/// The directions that `level` checks.
pub(crate) fn directions(level: Compatibility) -> impl Iterator<Item = Direction> {
    level
        .is_backward()
        .then_some(Direction::Backward)
        .into_iter()
        .chain(level.is_forward().then_some(Direction::Forward))
}

/// Which of the writer's values a reader must accept. A Protobuf writer is always assumed to write only declared fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Strictness {
    /// Assumes that JSON objects have only declared properties, so that adding an optional property is compatible, and
    /// that Avro `bytes` contain UTF-8 if they are read as `string`.
    #[default]
    Lenient,
    /// Every valid value.
    Strict,
}

/// Which of two schemas is the reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// The new schema reads values of the old one.
    Backward,
    /// The old schema reads values of the new one.
    Forward,
}

impl Direction {
    /// `backward` or `forward`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Backward => "backward",
            Self::Forward => "forward",
        }
    }
}

/// One reason why a schema is incompatible with an earlier version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BreakingChange {
    /// The index of the earlier version in the history.
    pub against: usize,
    /// The direction that fails. A change with the same message in both directions is reported once, as backward.
    pub direction: Direction,
    /// `$.items[*].price` for JSON Schema, and `shop.Item.price` for Protobuf and Avro. `$` is the whole schema.
    pub path: String,
    /// What changed.
    pub message: String,
}

impl fmt::Display for BreakingChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path, self.message)
    }
}

/// Collects the results of comparing one reader with one writer.
pub(crate) struct Report<'a> {
    pub changes: &'a mut Vec<BreakingChange>,
    pub against: usize,
    pub direction: Direction,
    pub strictness: Strictness,
    /// Whether the new schema replaces the old one, instead of only reading its values.
    pub is_successor: bool,
}

impl Report<'_> {
    pub fn add(&mut self, path: &str, message: impl fmt::Display) {
        if self.is_full() {
            return;
        }
        let (against, path, message) = (self.against, truncate(path), truncate(message));
        if !self
            .changes
            .iter()
            .any(|known| (known.against, &known.path, &known.message) == (against, &path, &message))
        {
            self.changes.push(BreakingChange { against, direction: self.direction, path, message });
        }
    }

    pub fn changed<T: fmt::Display>(&mut self, path: &str, what: &str, reader: T, writer: T) {
        let (new, old) = self.orient(reader, writer);
        self.add(path, format_args!("{what} changed from {old} to {new}"));
    }

    /// Converts (reader, writer) to (new, old), and the reverse.
    pub fn orient<T>(&self, first: T, second: T) -> (T, T) {
        match self.direction {
            Direction::Backward => (first, second),
            Direction::Forward => (second, first),
        }
    }

    /// How messages refer to the reader and the writer.
    pub fn roles(&self) -> (&'static str, &'static str) {
        self.orient("the new schema", "the old schema")
    }

    pub fn is_full(&self) -> bool {
        self.changes.len() >= CHANGES_MAX
    }
}
