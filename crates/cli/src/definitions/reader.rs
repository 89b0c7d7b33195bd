//! Reads the values of a definition file, with errors that point to their node.

use crate::exit::Failed;
use flotilla_export::yaml::document::{Content, Entry, Node, NodeId};
use std::collections::BTreeMap;
use std::fmt::Display;

/// Why a part of the file cannot be applied.
#[derive(Debug)]
pub(super) struct Problem {
    pub at: NodeId,
    pub failed: Failed,
}

pub(super) type Result<T, E = Problem> = std::result::Result<T, E>;

pub(super) fn invalid(at: NodeId, message: impl Display) -> Problem {
    Problem { at, failed: Failed::Input(message.to_string()) }
}

/// Attributes the error of a request to a node.
pub(super) fn refused(at: NodeId) -> impl Fn(flotilla_client::Error) -> Problem {
    move |error| Problem { at, failed: error.into() }
}

/// The objects of one kind. If the file does not have their section, they are neither changed nor pruned.
pub(super) struct Section<T> {
    pub at: NodeId,
    pub items: Vec<T>,
}

pub(super) fn text(node: &Node) -> Result<&str> {
    match &node.content {
        Content::Text(text) => Ok(text),
        _ => Err(invalid(node.id, "expected a single value; quote text that starts with { or [")),
    }
}

pub(super) fn is_null(node: &Node) -> bool {
    matches!(&node.content, Content::Text(text) if ["", "~", "null"].contains(&text.as_str()))
}

pub(super) fn list(node: &Node) -> Result<&[Node]> {
    match &node.content {
        Content::List(items) => Ok(items),
        _ if is_null(node) => Ok(&[]),
        _ => Err(invalid(node.id, "expected a list, such as [a, b]")),
    }
}

pub(super) fn entries(node: &Node) -> Result<&[Entry]> {
    match &node.content {
        Content::Map(entries) => Ok(entries),
        _ if is_null(node) => Ok(&[]),
        _ => Err(invalid(node.id, "expected a mapping of `key: value` entries")),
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
        invalid(node.id, format!("{name} is {:?}: {why}", flotilla_types::text::abbreviate(text, 80)))
    })
}

/// A mapping with a fixed set of keys.
pub(super) struct Object<'a> {
    at: NodeId,
    entries: &'a [Entry],
}

impl<'a> Object<'a> {
    /// Fails if the mapping has a key that is not in `keys`.
    pub(super) fn new(node: &'a Node, keys: &[&str]) -> Result<Self> {
        let entries = entries(node)?;
        match entries.iter().find(|entry| !keys.contains(&entry.key.as_str())) {
            Some(Entry { id, key, .. }) => {
                Err(invalid(*id, format!("unknown key {key:?}, expected one of {}", keys.join(", "))))
            }
            None => Ok(Self { at: node.id, entries }),
        }
    }

    pub(super) fn entry(&self, key: &str) -> Option<&'a Entry> {
        self.entries.iter().find(|entry| entry.key == key)
    }

    pub(super) fn node(&self, key: &str) -> Option<&'a Node> {
        self.entry(key).map(|entry| &entry.value)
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

    /// Empty if the key is missing.
    pub(super) fn entries(&self, key: &str) -> Result<&'a [Entry]> {
        self.node(key).map_or(Ok(&[]), entries)
    }

    pub(super) fn labels(&self) -> Result<BTreeMap<String, String>> {
        let label = |entry: &Entry| Ok((entry.key.clone(), text(&entry.value)?.to_owned()));
        self.entries("labels")?.iter().map(label).collect()
    }
}
