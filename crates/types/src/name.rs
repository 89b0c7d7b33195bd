//! The rules for names of topics, and for the ids of groups, members, instances and transactional producers.
//!
//! Ids exclude Unicode's line separators and bidirectional controls as well as control characters, so that no log or terminal
//! needs to escape one.

use crate::{limits, text};
use std::fmt;

/// The names of Kafka's internal topics, for which tools expect Kafka's own records. No topic can be created with them.
pub const KAFKA_INTERNAL_TOPICS: [&str; 4] =
    ["__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata"];

/// A topic's name: `[A-Za-z0-9._-]{1,249}`, and neither `.` nor `..`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TopicName(std::sync::Arc<str>);

/// Why a name is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidName {
    /// The name is empty.
    #[error("name is empty, expected 1 to {max} characters of A-Z a-z 0-9 . _ -", max = limits::NAME_MAX_LEN)]
    Empty,
    /// Longer than the limit.
    #[error("name has {len} bytes, limit {max}")]
    TooLong {
        /// The length of the name, in bytes.
        len: usize,
        /// The maximum length.
        max: usize,
    },
    /// A character outside the set. The name is shown escaped.
    #[error("name {name:?} has {character:?} at byte {at}, expected {}", expected_instead_of(*.character))]
    Character {
        /// The name as given, which is within its limit.
        name: String,
        /// The first character that is not allowed.
        character: char,
        /// The byte offset of that character.
        at: usize,
    },
    /// `.` and `..` are reserved, because they have a special meaning in paths and URLs.
    #[error("name {name:?} is reserved")]
    Reserved {
        /// The name as given.
        name: String,
    },
}

fn expected_instead_of(character: char) -> &'static str {
    if text::is_unsafe(character) { "no control characters" } else { "only A-Z a-z 0-9 . _ -" }
}

/// Checks a group or transactional id. A valid id is safe to print, and has no zero byte, which separates the parts of a
/// row key.
pub fn check_id(id: &str) -> Result<(), InvalidName> {
    check_id_within(id, limits::ID_MAX_LEN)
}

/// The same for ids with their own limit, in bytes.
pub(crate) fn check_id_within(id: &str, max: usize) -> Result<(), InvalidName> {
    if id.is_empty() {
        return Err(InvalidName::Empty);
    }
    if id.len() > max {
        return Err(InvalidName::TooLong { len: id.len(), max });
    }
    match id.char_indices().find(|(_, c)| text::is_unsafe(*c)) {
        Some((at, character)) => Err(InvalidName::Character { name: id.to_owned(), character, at }),
        None => Ok(()),
    }
}

/// Whether a topic name may contain the character.
pub(crate) fn is_plain(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-')
}

/// Checks a name by the rule for topic names.
pub fn check(name: &str) -> Result<(), InvalidName> {
    let max = limits::NAME_MAX_LEN;
    if name.is_empty() {
        return Err(InvalidName::Empty);
    }
    if name.len() > max {
        return Err(InvalidName::TooLong { len: name.len(), max });
    }
    if let Some((at, character)) = name.char_indices().find(|(_, c)| !is_plain(*c)) {
        return Err(InvalidName::Character { name: name.to_owned(), character, at });
    }
    if name == "." || name == ".." {
        return Err(InvalidName::Reserved { name: name.to_owned() });
    }
    Ok(())
}

impl TopicName {
    /// Validates the name and wraps it.
    pub fn new(name: &str) -> Result<Self, InvalidName> {
        check(name)?;
        Ok(Self(name.into()))
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for TopicName {
    type Error = InvalidName;

    fn try_from(name: String) -> Result<Self, InvalidName> {
        Self::new(&name)
    }
}

impl From<TopicName> for String {
    fn from(name: TopicName) -> Self {
        name.as_str().to_owned()
    }
}

impl fmt::Display for TopicName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::borrow::Borrow<str> for TopicName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_characters_of_ids_are_part_of_the_disk_format() {
        // Rejecting another character would make stored ids unreadable.
        let rejected = ('\0'..=char::MAX).filter(|c| check_id(c.encode_utf8(&mut [0; 4])).is_err());
        assert_eq!(rejected.count(), 79);
    }

    #[test]
    fn names_follow_the_rule() {
        for good in ["a", "orders.v1", "A_b-9", "...", &"x".repeat(249)] {
            assert_eq!(TopicName::new(good).unwrap().as_str(), good);
        }
        for bad in ["", ".", "..", "a/b", "a\0b", "a b", "é", "%2f\n", "\u{202e}x", &"x".repeat(250)] {
            let error = TopicName::new(bad).unwrap_err().to_string();
            assert!(!error.contains('\n') && !error.contains('\0'), "escaped: {error}");
        }
    }
}
