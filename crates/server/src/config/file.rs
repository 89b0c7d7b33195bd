//! The configuration file, each setting with its line.

use flotilla_types::file::{FileKind, check_toml};
use flotilla_types::text::lookalike_hint;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::path::Path;
use toml::de::{DeTable, DeValue};
use toml::{Table, Value};

/// The prefix of the tables whose names the operator chooses.
pub(super) const LISTENERS: &str = "kafka.listeners.";

/// A setting and where it was given.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Given {
    /// Dotted: `limits.connections`.
    pub key: String,
    pub value: Value,
    /// `node.toml:12`, the name of a variable, or an option.
    pub place: String,
}

impl Given {
    /// Says that the value is refused.
    pub fn refused(&self, why: impl Display) -> String {
        // The whole value is secret.
        if self.key.rsplit('.').next() == Some("headers") {
            return format!("{}: {}: {why}", self.place, self.key);
        }
        super::secrets::mask(format!("{}: {} is {}: {why}", self.place, self.key, self.value), &self.value)
    }
}

/// The settings of a file, unknown keys included.
pub(super) fn read(file: &Path, known: &BTreeSet<String>) -> Result<Vec<Given>, String> {
    let name = file.display();
    let text = FileKind::CONFIG.read_text(file).map_err(|why| format!("{name}: {why}"))?;
    check_toml(&text).map_err(|why| format!("{name}: {why}"))?;
    let lines = Lines::of(&text);
    let table = text.parse::<Table>().map_err(|error| format!("{name}{}", not_toml(&lines, &error)))?;
    let mut places = BTreeMap::new();
    if let Ok(document) = DeTable::parse(&text) {
        locate("", document.get_ref(), known, &lines, &mut places);
    }
    let mut found = Vec::new();
    flatten("", table, known, &mut found);
    let place = |key: &str| places.get(key).map_or_else(|| name.to_string(), |line| format!("{name}:{line}"));
    Ok(found.into_iter().map(|(key, value)| Given { place: place(&key), key, value }).collect())
}

/// `:12: not TOML: …`.
fn not_toml(lines: &Lines<'_>, error: &toml::de::Error) -> String {
    let Some(span) = error.span() else { return format!(": invalid TOML: {}", error.message()) };
    let line = lines.number(span.start);
    let hint = lookalike_hint(lines.text(line));
    format!(":{line}: invalid TOML: {}{hint}", error.message())
}

/// Puts in the line of each key.
fn locate(
    prefix: &str,
    table: &DeTable<'_>,
    known: &BTreeSet<String>,
    lines: &Lines<'_>,
    places: &mut BTreeMap<String, usize>,
) {
    for (name, value) in table {
        let key = format!("{prefix}{}", name.get_ref());
        if let DeValue::Table(inner) = value.get_ref()
            && is_table(&key, known)
        {
            locate(&format!("{key}."), inner, known, lines, places);
        }
        places.insert(key, lines.number(name.span().start));
    }
}

/// Puts in each setting with its dotted key. A table that is none of the node's is one value.
fn flatten(prefix: &str, table: Table, known: &BTreeSet<String>, found: &mut Vec<(String, Value)>) {
    for (name, value) in table {
        let key = format!("{prefix}{name}");
        match value {
            Value::Table(inner) if is_table(&key, known) => {
                flatten(&format!("{key}."), inner, known, found);
            }
            value => found.push((key, value)),
        }
    }
}

/// Whether `key` is a table that contains settings.
fn is_table(key: &str, known: &BTreeSet<String>) -> bool {
    let is_listener = key.strip_prefix(LISTENERS).is_some_and(|name| !name.contains('.'));
    is_listener
        || LISTENERS.strip_suffix('.') == Some(key)
        || known.iter().any(|setting| setting.strip_prefix(key).is_some_and(|rest| rest.starts_with('.')))
}

/// Where the lines of a text end.
struct Lines<'t> {
    text: &'t str,
    ends: Vec<usize>,
}

impl<'t> Lines<'t> {
    fn of(text: &'t str) -> Self {
        Self { text, ends: text.match_indices('\n').map(|(place, _)| place).collect() }
    }

    /// The number of the line that has the byte at `offset`, from 1.
    fn number(&self, offset: usize) -> usize {
        1 + self.ends.partition_point(|end| *end < offset)
    }

    fn text(&self, line: usize) -> &'t str {
        self.text.lines().nth(line - 1).unwrap_or_default()
    }
}
