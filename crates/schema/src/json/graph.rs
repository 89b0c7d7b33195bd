//! A JSON Schema as a graph of subschemas, with references resolved and annotations removed.

use super::lookaround::Matcher;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

pub(super) type NodeId = usize;

/// The schemas `true` and `false`, and the root of the document.
pub(super) const ANY: NodeId = 0;
pub(super) const NEVER: NodeId = 1;
pub(super) const ROOT: NodeId = 2;

/// The validator recurses once for each in-place edge, at each level of a value.
const IN_PLACE_DEPTH_MAX: usize = 16;

#[derive(Clone)]
pub(super) struct Graph {
    pub nodes: Vec<Node>,
    /// The patterns that the library cannot match in linear time.
    pub lookarounds: BTreeMap<String, Matcher>,
}

#[derive(Clone, Default)]
pub(super) struct Node {
    /// Keywords without subschemas, such as `type`.
    pub assertions: Map<String, Value>,
    pub edges: Vec<Edge>,
    /// Whether a `$ref` points here. Other nodes form trees.
    pub is_shared: bool,
    /// For a closed copy, the node that it restricts.
    pub original: Option<NodeId>,
    /// Whether a value may violate the `format`. Comparisons still use it.
    pub has_optional_format: bool,
    /// The property that selects the branch of a union, from OpenAPI's keyword `discriminator`.
    pub discriminator: Option<String>,
}

#[derive(Clone)]
pub(super) struct Edge {
    pub keyword: &'static str,
    /// The property name or pattern. Empty for other keywords.
    pub key: String,
    pub target: NodeId,
}

impl Edge {
    pub fn new(keyword: &'static str, key: &str, target: NodeId) -> Self {
        Self { keyword, key: key.to_owned(), target }
    }

    /// Whether every value must match the target.
    pub fn is_conjunct(&self) -> bool {
        matches!(self.keyword, "$ref" | "allOf")
    }

    /// Whether the target applies to the same value, not to a property or an item.
    pub fn is_in_place(&self) -> bool {
        matches!(
            self.keyword,
            "$ref" | "allOf" | "anyOf" | "oneOf" | "not" | "if" | "then" | "else" | "dependentSchemas"
        )
    }
}

impl Node {
    pub fn edges(&self, keyword: &str) -> impl Iterator<Item = &Edge> {
        self.edges.iter().filter(move |edge| edge.keyword == keyword)
    }

    pub fn child(&self, keyword: &str) -> Option<NodeId> {
        self.edges(keyword).next().map(|edge| edge.target)
    }

    pub fn has_any(&self, keywords: &[&str]) -> bool {
        keywords.iter().any(|keyword| self.assertions.contains_key(*keyword) || self.child(keyword).is_some())
    }

    /// The only value that the node can accept.
    pub fn constant(&self) -> Option<&Value> {
        let single = || self.assertions.get("enum")?.as_array().filter(|values| values.len() == 1)?.first();
        self.assertions.get("const").or_else(single)
    }

    pub fn required(&self) -> impl Iterator<Item = &str> {
        self.assertions.get("required").into_iter().flat_map(strings)
    }
}

impl Graph {
    /// Adds the nodes of another graph, and returns the new id of its root.
    pub fn append(&mut self, other: &Self) -> NodeId {
        let shift = self.nodes.len();
        self.nodes.extend_from_slice(&other.nodes);
        self.lookarounds.extend(other.lookarounds.clone());
        for edge in
            self.nodes[shift..].iter_mut().flat_map(|node| &mut node.edges).filter(|edge| edge.target >= ROOT)
        {
            edge.target += shift;
        }
        ROOT + shift
    }

    /// Whether the node has a `pattern` with lookaround.
    pub fn has_lookaround(&self, node: &Node) -> bool {
        node.assertions
            .get("pattern")
            .and_then(Value::as_str)
            .is_some_and(|pattern| self.lookarounds.contains_key(pattern))
    }

    /// A node, followed by the nodes that the selected edges lead to.
    pub fn reachable(&self, id: NodeId, follows: impl Fn(&Edge) -> bool) -> Vec<&Node> {
        let (mut found, mut seen, mut pending) = (Vec::new(), BTreeSet::new(), vec![id]);
        while let Some(node) = pending.pop().map(|id| &self.nodes[id]) {
            found.push(node);
            pending.extend(
                node.edges
                    .iter()
                    .filter(|edge| follows(edge) && seen.insert(edge.target))
                    .map(|edge| edge.target),
            );
        }
        found
    }

    /// Skips nodes that only wrap one other node.
    pub fn unwrap_aliases(&self, mut id: NodeId) -> NodeId {
        while let [Edge { keyword: "$ref" | "allOf" | "anyOf" | "oneOf", target, .. }] =
            self.nodes[id].edges[..]
            && self.nodes[id].assertions.is_empty()
        {
            id = target;
        }
        id
    }

    /// The longest chain of in-place edges. For a cycle or too long a chain, the error has the node at its start.
    pub fn in_place_depth(&self) -> Result<usize, (NodeId, String)> {
        // After n rounds, this marks the nodes that start a chain of n edges.
        let mut starts_chain = vec![true; self.nodes.len()];
        let mut id = ROOT;
        for depth in 0..=IN_PLACE_DEPTH_MAX {
            let continues = |edge: &Edge| starts_chain[edge.target] && edge.is_in_place();
            starts_chain = self.nodes.iter().map(|node| node.edges.iter().any(continues)).collect();
            match starts_chain.iter().position(|&starts| starts) {
                Some(start) => id = start,
                None => return Ok(depth),
            }
        }
        Err((
            id,
            format!(
                "$ref and keywords such as allOf form a cycle, or exceed the limit of {IN_PLACE_DEPTH_MAX} levels, without descending into a property or an item"
            ),
        ))
    }
}

pub(super) fn strings(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}
