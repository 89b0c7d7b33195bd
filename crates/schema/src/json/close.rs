//! Restricts a writer's objects to their declared properties, so that a reader may add an optional one, and
//! requires the discriminator of a union, so that its branches are disjoint.
//!
//! The parts of an `allOf` describe one object together, and closing each part would exclude the properties of the
//! others. An object is therefore closed once, at its outermost schema, with the names from all parts. Leaving an
//! object open is always safe: it can only turn a compatible verdict into a refusal.

use super::emit::push;
use super::graph::{ANY, Edge, Graph, NEVER, Node, NodeId, ROOT, strings};
use super::keywords::members;
use serde_json::Value;
use std::collections::BTreeSet;

/// Many objects can inherit from one large definition. After this many bytes of names, the remaining objects stay open.
const NAMES_MAX_BYTES: usize = 2 << 20;

/// Appends a closed copy of each node, and returns the copy of the root.
pub(super) fn close(open: &Graph) -> (Graph, NodeId) {
    let mut closer = Closer { open, bytes_left: NAMES_MAX_BYTES };
    let mut graph = open.clone();
    for (id, node) in open.nodes.iter().enumerate() {
        graph.nodes.push(Node { original: Some(id), ..closer.close(id).unwrap_or_else(|| node.clone()) });
    }
    for (id, name) in closer.discriminators() {
        let required = graph.nodes[closer.closed(id)].assertions.entry("required").or_insert(Value::Null);
        if strings(required).all(|known| known != name) {
            push(required, name.into());
        }
    }
    (graph, closer.closed(ROOT))
}

struct Closer<'a> {
    open: &'a Graph,
    bytes_left: usize,
}

impl<'a> Closer<'a> {
    fn closed(&self, id: NodeId) -> NodeId {
        if id < ROOT { id } else { id + self.open.nodes.len() }
    }

    fn close(&mut self, id: NodeId) -> Option<Node> {
        let node = &self.open.nodes[id];
        let mut closed = node.clone();
        if only_delegates(node) {
            closed.edges.iter_mut().for_each(|edge| edge.target = self.closed(edge.target));
            return Some(closed);
        }
        let parts = self.parts(id)?;
        if parts.iter().any(|part| part.has_any(&["const", "enum"])) {
            return None;
        }
        // A child can be closed only if no other subschema may describe the same property or item.
        let inherited = || parts[1..].iter().flat_map(|part| &part.edges).filter(|edge| !edge.is_in_place());
        let inherited_names: BTreeSet<_> = inherited().map(|edge| &edge.key).collect();
        let has_overlap = inherited().any(|edge| edge.keyword != "properties") || node.has_any(&["contains"]);
        let (patterns, has_properties) =
            (node.edges("patternProperties").count(), node.has_any(&["properties"]));
        for edge in &mut closed.edges {
            let is_sole = match edge.keyword {
                "properties" => patterns == 0 && !inherited_names.contains(&edge.key),
                "patternProperties" => patterns == 1 && !has_properties && inherited_names.is_empty(),
                "additionalProperties" => inherited_names.is_empty(),
                keyword => matches!(keyword, "items" | "prefixItems"),
            };
            if is_sole && !has_overlap {
                edge.target = self.closed(edge.target);
            }
        }
        let mut names: BTreeSet<_> = parts.iter().copied().flat_map(declared).collect();
        if parts.iter().any(|part| part.has_any(&["properties"]))
            && !parts.iter().any(|part| covers_undeclared(part, names.len()))
        {
            for edge in &node.edges {
                names.remove(&(edge.keyword, edge.key.as_str()));
            }
            closed.edges.extend(names.into_iter().map(|(keyword, key)| Edge::new(keyword, key, ANY)));
            closed.edges.push(Edge::new("additionalProperties", "", NEVER));
        }
        Some(closed)
    }

    /// The branches that declare the discriminator of their union, with its name. OpenAPI requires it in every value,
    /// but pydantic omits it from `required` if it has a default.
    fn discriminators(&mut self) -> BTreeSet<(NodeId, &'a str)> {
        let (open, mut found) = (self.open, BTreeSet::new());
        for (union, node) in open.nodes.iter().enumerate() {
            let Some(name) = node.discriminator.as_deref() else { continue };
            let edges = self.parts(union).into_iter().flatten().flat_map(|part| &part.edges);
            for id in
                edges.filter(|edge| edge.keyword == "oneOf").map(|edge| open.unwrap_aliases(edge.target))
            {
                if open.nodes[id].edges("properties").any(|edge| edge.key == name) {
                    found.insert((id, name));
                }
            }
        }
        found
    }

    /// The node, followed by all subschemas that apply to the same value.
    fn parts(&mut self, id: NodeId) -> Option<Vec<&'a Node>> {
        let parts = (self.bytes_left > 0).then(|| self.open.reachable(id, Edge::is_in_place))?;
        let bytes =
            |part: &&Node| part.edges.len() + declared(part).map(|(_, name)| name.len() + 8).sum::<usize>();
        self.bytes_left = self.bytes_left.saturating_sub(parts.iter().map(bytes).sum());
        Some(parts)
    }
}

/// Whether each value is completely described by one of the node's targets.
fn only_delegates(node: &Node) -> bool {
    let is_union = |keyword| node.edges.iter().all(|edge| edge.keyword == keyword);
    node.assertions.keys().all(|keyword| keyword == "type")
        && (is_union("anyOf")
            || is_union("oneOf")
            || matches!(node.edges[..], [Edge { keyword: "$ref" | "allOf", .. }]))
}

/// Whether the schema has its own rule for undeclared properties, or needs some.
fn covers_undeclared(node: &Node, declared: usize) -> bool {
    let minimum = node.assertions.get("minProperties").and_then(|minimum| minimum.as_f64());
    node.has_any(&["additionalProperties", "propertyNames"]) || minimum > Some(declared as f64)
}

/// Each property name or pattern that a node mentions, with the keyword that would declare it.
fn declared(node: &Node) -> impl Iterator<Item = (&'static str, &str)> {
    let dependent = node.assertions.get("dependentRequired").into_iter().flat_map(members);
    let keys = |keyword| node.edges(keyword).map(|edge| edge.key.as_str());
    let names = dependent
        .flat_map(|(name, others)| strings(others).chain([name]))
        .chain(node.required())
        .chain(keys("properties"))
        .chain(keys("dependentSchemas"));
    names
        .map(|name| ("properties", name))
        .chain(keys("patternProperties").map(|pattern| ("patternProperties", pattern)))
}
