//! Names the part of a record that holds its priority or its tenant.

use crate::record;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

const HEADER_PREFIX: &str = "header:";
const HEADER_NAME_MAX_BYTES: usize = 255;

/// A part of a record, written as `key` or `header:NAME`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
#[non_exhaustive]
pub enum Selector {
    /// The key.
    Key,
    /// The last header with this name.
    Header(String),
}

/// A selector is malformed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "expected key or header:NAME, with a name of 1 to {HEADER_NAME_MAX_BYTES} bytes, such as header:tenant"
)]
pub struct InvalidSelector;

impl Selector {
    /// The selected bytes of a serialized record, if it has them.
    pub fn find<'a>(&self, record: &'a [u8]) -> Option<&'a [u8]> {
        let found = match self {
            Self::Key => record::find_key(record),
            Self::Header(name) => record::find_header(record, name),
        };
        found.ok().flatten()
    }
}

impl FromStr for Selector {
    type Err = InvalidSelector;

    fn from_str(text: &str) -> Result<Self, InvalidSelector> {
        if text == "key" {
            return Ok(Self::Key);
        }
        let name = text.strip_prefix(HEADER_PREFIX).ok_or(InvalidSelector)?;
        let is_valid = (1..=HEADER_NAME_MAX_BYTES).contains(&name.len())
            && name.trim() == name
            && !name.contains(char::is_control);
        if is_valid { Ok(Self::Header(name.to_owned())) } else { Err(InvalidSelector) }
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Key => f.write_str("key"),
            Self::Header(name) => write!(f, "{HEADER_PREFIX}{name}"),
        }
    }
}

impl TryFrom<String> for Selector {
    type Error = InvalidSelector;

    fn try_from(text: String) -> Result<Self, InvalidSelector> {
        text.parse()
    }
}

impl From<Selector> for String {
    fn from(selector: Selector) -> Self {
        selector.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selectors_are_parsed_and_printed() {
        for text in ["key", "header:tenant", "header:key", "header:a:b", "header:größe"] {
            assert_eq!(text.parse::<Selector>().unwrap().to_string(), text);
        }
        let long = format!("header:{}", "x".repeat(256));
        for text in ["", "tenant", "value", "header:", "header: tenant", "header:a\nb", long.as_str()] {
            assert_eq!(text.parse::<Selector>(), Err(InvalidSelector), "{text}");
        }
    }
}
