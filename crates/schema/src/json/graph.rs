//! A JSON Schema as a graph of subschemas, with references resolved and annotations removed.

use serde_json::{Map, Value};

pub(super) type NodeId = usize;

/// The schemas `true` and `false`, and the root of the document.
pub(super) const ANY: NodeId = 0;
pub(super) const NEVER: NodeId = 1;
pub(super) const ROOT: NodeId = 2;

/// The validator recurses once for each in-place edge, at each level of a value.
const IN_PLACE_DEPTH_MAX: usize = 24;

#[derive(Clone)]
pub(super) struct Graph {
    pub nodes: Vec<Node>,
}

#[derive(Clone, Default)]
pub(super) struct Node {
    /// Keywords without subschemas, such as `type`.
    pub assertions: Map<String, Value>,
    pub edges: Vec<Edge>,
    /// Whether a `$ref` points here. Other nodes form trees.
    pub is_shared: bool,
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

    pub fn required(&self) -> impl Iterator<Item = &str> {
        self.assertions.get("required").into_iter().flat_map(strings)
    }
}

impl Graph {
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

    /// Refuses cycles and long chains of in-place edges, and returns the node at which they start.
    pub fn check_in_place_depth(&self) -> Result<(), (NodeId, String)> {
        // After n rounds, this marks the nodes that start a chain of n edges.
        let mut starts_chain = vec![true; self.nodes.len()];
        for _ in 0..=IN_PLACE_DEPTH_MAX {
            let continues = |edge: &Edge| starts_chain[edge.target] && edge.is_in_place();
            starts_chain = self.nodes.iter().map(|node| node.edges.iter().any(continues)).collect();
        }
        let Some(id) = starts_chain.iter().position(|&starts| starts) else { return Ok(()) };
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
