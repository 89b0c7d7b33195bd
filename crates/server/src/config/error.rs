//! The error for an invalid setting.

use std::fmt;

/// Which setting is wrong and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidConfig {
    /// Where it was given: `node.toml:12`. Nothing for a default.
    pub place: Option<String>,
    /// As in the file, dotted.
    pub key: String,
    /// As given.
    pub value: String,
    /// What would be right. Empty where the value says it already.
    pub expected: String,
}

impl fmt::Display for InvalidConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { place, key, value, expected } = self;
        if let Some(place) = place {
            write!(f, "{place}: ")?;
        }
        if expected.is_empty() {
            write!(f, "{key}: {value}")
        } else {
            write!(f, "{key} is {value}, expected {expected}")
        }
    }
}

impl std::error::Error for InvalidConfig {}

pub(super) fn invalid(key: &str, value: impl ToString, expected: &str) -> InvalidConfig {
    let (key, value, expected) = (key.to_owned(), value.to_string(), expected.to_owned());
    InvalidConfig { place: None, key, value, expected }
}
