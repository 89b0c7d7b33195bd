//! The old or new values of an audit line.

use std::collections::BTreeMap;
use std::fmt::Display;

/// A request is logged before it is validated, so the size of a line needs its own limits.
const TEXT_MAX_BYTES: usize = 8192;
const VALUE_MAX_CHARS: usize = 300;
/// Fits a principal, its operations and the longest ID.
const NAMES_MAX_BYTES: usize = 2048;

/// Values by name. They must not contain secrets or the content of records.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fields(BTreeMap<String, String>);

impl Fields {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn with(mut self, name: &str, value: impl Display) -> Self {
        self.0.insert(name.to_owned(), value.to_string());
        self
    }

    pub fn with_some(self, name: &str, value: Option<impl Display>) -> Self {
        match value {
            Some(value) => self.with(name, value),
            None => self,
        }
    }

    pub fn and(mut self, mut others: Self) -> Self {
        self.0.append(&mut others.0);
        self
    }

    /// Removes the fields that have this value.
    pub fn without(mut self, omitted: &str) -> Self {
        self.0.retain(|_, value| value.as_str() != omitted);
        self
    }

    pub(super) fn named_in(mut self, others: &Self) -> Self {
        self.0.retain(|name, _| others.0.contains_key(name));
        self
    }

    /// Removes the fields that are equal in both.
    pub(super) fn remove_shared(&mut self, others: &mut Self) {
        self.0.retain(|name, value| others.0.get(name) != Some(&*value) || others.0.remove(name).is_none());
    }

    /// `a=1 b="x y"`, or `None` without fields. Names with a dot, such as labels, come last and are cut first.
    pub(super) fn text(&self) -> Option<String> {
        let (mut fields, mut text) = (self.0.iter().collect::<Vec<_>>(), String::new());
        fields.sort_by_key(|(name, _)| name.contains('.'));
        for (index, (name, value)) in fields.iter().enumerate() {
            if text.len() > TEXT_MAX_BYTES {
                return Some(format!("{text}and {} more", fields.len() - index));
            }
            text += &format!("{}={} ", quoted(name), quoted(value));
        }
        text.pop().map(|_| text)
    }
}

impl<N: Display, V: Display> FromIterator<(N, V)> for Fields {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(fields: I) -> Self {
        Self(fields.into_iter().map(|(name, value)| (name.to_string(), value.to_string())).collect())
    }
}

/// Limits a field that has no name of its own. A valid ID is never cut.
pub(super) fn cut(mut text: String) -> String {
    if text.len() > NAMES_MAX_BYTES {
        text.truncate(text.floor_char_boundary(NAMES_MAX_BYTES));
        text += "...";
    }
    text
}

fn quoted(text: &str) -> String {
    let is_plain = |character: char| character.is_ascii_graphic() && !"=\"\\".contains(character);
    match text.char_indices().nth(VALUE_MAX_CHARS) {
        Some((end, _)) => format!("{:?}...", &text[..end]),
        None if !text.is_empty() && text.chars().all(is_plain) => text.to_owned(),
        None => format!("{text:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_cannot_forge_or_displace_settings() {
        let mut old = Fields::new().with("kept", 1).with("retention", "7d");
        let mut new = old.clone().with("retention", "1s").with("labels.a", "x retention=7d\n");
        old.remove_shared(&mut new);
        assert_eq!(old.text().unwrap(), "retention=7d");
        assert_eq!(new.text().unwrap(), r#"retention=1s labels.a="x retention=7d\n""#);
        let many = (0..1000).map(|index| (format!("labels.{index}"), "é".repeat(1000))).collect();
        let text = new.and(many).text().unwrap();
        assert!(
            text.starts_with("retention=1s ") && text.ends_with(" more") && text.len() < 2 * TEXT_MAX_BYTES
        );
        assert_eq!(Fields::new().text(), None);
        assert_eq!(cut("é".repeat(1 << 20)), "é".repeat(NAMES_MAX_BYTES / 2) + "...");
    }
}
