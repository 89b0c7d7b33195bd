//! Reads the values of a definition file, with errors that point to their node.

use crate::exit::Failed;
use flotilla_export::yaml::document::{Content, Entry, Line, Node};
use flotilla_input::access::principals::reject_token;
use flotilla_types::principal;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

/// Why a part of the file cannot be applied.
#[derive(Debug)]
pub(super) struct Problem {
    pub at: Line,
    pub failed: Failed,
}

pub(super) type Result<T, E = Problem> = std::result::Result<T, E>;

pub(super) fn invalid(at: Line, message: impl Display) -> Problem {
    Problem { at, failed: Failed::Input(message.to_string()) }
}

/// Attributes the error of a request to a node.
pub(super) fn refused(at: Line) -> impl Fn(flotilla_client::Error) -> Problem {
    move |error| Problem { at, failed: error.into() }
}

/// The objects of one kind. If the file does not have their section, they are neither changed nor pruned.
pub(super) struct Section<T> {
    pub at: Line,
    pub items: Vec<T>,
}

/// The keys of an object that have a value in the file.
pub(super) type Keys = BTreeSet<String>;

/// A list of principals.
#[derive(Clone)]
pub(super) struct Principals {
    pub at: Line,
    pub names: Vec<String>,
}

pub(super) fn text(node: &Node) -> Result<&str> {
    match &node.content {
        Content::Text(text) => Ok(text),
        Content::Null => Err(invalid(node.at, "expected a value; quote the text null")),
        _ => Err(invalid(node.at, "expected a single value; quote text that starts with { or [")),
    }
}

pub(super) fn is_null(node: &Node) -> bool {
    matches!(node.content, Content::Null)
}

pub(super) fn list(node: &Node) -> Result<&[Node]> {
    match &node.content {
        Content::List(items) => Ok(items),
        Content::Null => Ok(&[]),
        _ => Err(invalid(node.at, "expected a list, such as [a, b]")),
    }
}

pub(super) fn entries(node: &Node) -> Result<&[Entry]> {
    match &node.content {
        Content::Map(entries) => Ok(entries),
        Content::Null => Ok(&[]),
        _ => Err(invalid(node.at, "expected a mapping of `key: value` entries")),
    }
}

/// Parses a single value. `name` is its key.
pub(super) fn parsed<T, E: Display>(
    name: &str,
    node: &Node,
    parse: impl FnOnce(&str) -> Result<T, E>,
) -> Result<T> {
    let text = text(node)?;
    parse(text).map_err(|why| {
        invalid(node.at, format!("{name} is {:?}: {why}", flotilla_types::text::abbreviate(text, 80)))
    })
}

/// A mapping with a fixed set of keys. A key whose value is null counts as omitted.
pub(super) struct Object<'a> {
    at: Line,
    entries: &'a [Entry],
}

impl<'a> Object<'a> {
    /// Fails if the mapping has a key that is not in `keys`.
    pub(super) fn new(node: &'a Node, keys: &[&str]) -> Result<Self> {
        let entries = entries(node)?;
        match entries.iter().find(|entry| !keys.contains(&entry.key.as_str())) {
            Some(Entry { at, key, .. }) => {
                Err(invalid(*at, format!("unknown key {key:?}, expected one of {}", keys.join(", "))))
            }
            None => Ok(Self { at: node.at, entries }),
        }
    }

    pub(super) fn given(&self) -> Keys {
        self.entries.iter().filter(|entry| !is_null(&entry.value)).map(|entry| entry.key.clone()).collect()
    }

    /// Unlike the other methods, it finds a null.
    pub(super) fn entry(&self, key: &str) -> Option<&'a Entry> {
        self.entries.iter().find(|entry| entry.key == key)
    }

    pub(super) fn node(&self, key: &str) -> Option<&'a Node> {
        self.entry(key).map(|entry| &entry.value).filter(|node| !is_null(node))
    }

    pub(super) fn optional<T, E: Display>(
        &self,
        key: &str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Option<T>> {
        self.node(key).map(|node| parsed(key, node, parse)).transpose()
    }

    pub(super) fn required<T, E: Display>(
        &self,
        key: &str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<T> {
        self.optional(key, parse)?.ok_or_else(|| invalid(self.at, format!("the key {key} is missing")))
    }

    /// Empty if the key is missing.
    pub(super) fn text(&self, key: &str) -> Result<String> {
        Ok(self.optional(key, str::parse)?.unwrap_or_default())
    }

    /// Empty if the key is missing.
    pub(super) fn list(&self, key: &str) -> Result<&'a [Node]> {
        self.node(key).map_or(Ok(&[]), list)
    }

    /// The entries that are not null.
    pub(super) fn entries(&self, key: &str) -> Result<impl Iterator<Item = &'a Entry> + use<'a>> {
        Ok(self.node(key).map_or(Ok(&[][..]), entries)?.iter().filter(|entry| !is_null(&entry.value)))
    }

    pub(super) fn principals(&self, key: &str) -> Result<Option<Principals>> {
        let Some(entry) = self.entry(key).filter(|entry| !is_null(&entry.value)) else { return Ok(None) };
        let name = |node: &Node| -> Result<String> {
            let name = text(node)?;
            // Unlike `parsed`, this does not quote a token.
            reject_token(name).map_err(|why| invalid(node.at, why))?;
            if name != "*" {
                principal::check(name).map_err(|why| invalid(node.at, why))?;
            }
            Ok(name.to_owned())
        };
        let names = list(&entry.value)?.iter().map(name).collect::<Result<_>>()?;
        Ok(Some(Principals { at: entry.at, names }))
    }

    pub(super) fn labels(&self) -> Result<BTreeMap<String, String>> {
        self.entries("labels")?.map(|entry| Ok((entry.key.clone(), text(&entry.value)?.to_owned()))).collect()
    }
}
