//! The subjects that a topic accepts in addition to its own.

use crate::limits::NAME_MAX_LEN;
use crate::{Resource, SubjectName};
use std::fmt;
use std::sync::Arc;

/// Names of subjects, separated by commas, in at most 249 bytes. An item that ends in `*` is a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubjectPatterns(Arc<str>);

/// One item of [`SubjectPatterns`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SubjectPattern<'a> {
    /// The name or the prefix, without `*`.
    pub stem: &'a str,
    /// Whether it matches every name that starts with the stem.
    pub is_prefix: bool,
}

impl SubjectPatterns {
    /// Validates the list and wraps it.
    pub fn new(list: &str) -> Result<Self, String> {
        if list.is_empty() || list.len() > NAME_MAX_LEN {
            return Err(format!("list has {} bytes, expected 1 to {NAME_MAX_LEN}", list.len()));
        }
        for item in list.split(',').filter(|item| *item != "*") {
            SubjectName::new(SubjectPattern::of(item).stem)
                .map_err(|why| format!("{why}; separate subjects with commas, and end a prefix with *"))?;
        }
        Ok(Self(list.into()))
    }

    /// The list as it was written.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The items, in the order of the list.
    pub fn items(&self) -> impl Iterator<Item = SubjectPattern<'_>> {
        self.0.split(',').map(SubjectPattern::of)
    }

    /// Whether an item matches the subject.
    pub fn matches(&self, subject: &str) -> bool {
        self.items().any(|item| item.matches(subject))
    }

    /// Whether an item matches every subject that `other` matches.
    pub fn covers(&self, other: SubjectPattern<'_>) -> bool {
        self.items().any(|item| item.matches(other.stem) && (item.is_prefix || !other.is_prefix))
    }
}

impl<'a> SubjectPattern<'a> {
    fn of(item: &'a str) -> Self {
        let prefix = item.strip_suffix('*');
        Self { stem: prefix.unwrap_or(item), is_prefix: prefix.is_some() }
    }

    /// Whether the subject has this name or this prefix.
    pub fn matches(self, subject: &str) -> bool {
        if self.is_prefix { subject.starts_with(self.stem) } else { subject == self.stem }
    }

    /// The resource that stands for all matching subjects, including those that do not exist yet.
    pub fn resource(self) -> Resource<'a> {
        if self.is_prefix { Resource::subjects(self.stem) } else { Resource::subject(self.stem) }
    }
}

impl fmt::Display for SubjectPatterns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_covers_only_what_one_of_its_items_matches_entirely() {
        let list = SubjectPatterns::new("paid,shop.*").unwrap();
        for item in ["paid", "shop.", "shop.Paid", "shop.*", "shop.eu.*"] {
            assert!(list.covers(SubjectPattern::of(item)), "{item}");
        }
        for item in ["paid*", "paid2", "shop", "shop*", "*"] {
            assert!(!list.covers(SubjectPattern::of(item)), "{item}");
        }
    }

    #[test]
    fn malformed_lists_are_refused() {
        for list in ["", ",", "a,", "a, b", "*a", "a**", "**", &"a".repeat(250)] {
            assert!(SubjectPatterns::new(list).is_err(), "{list}");
        }
    }
}
