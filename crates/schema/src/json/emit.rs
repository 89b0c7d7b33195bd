//! Generates self-contained JSON Schema documents from a graph.

use super::graph::{ANY, Graph, NEVER, Node, NodeId};
use super::keywords::{Shape, shape};
use super::lookaround;
use serde_json::{Value, json};
use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Only standard keywords.
    Comparison,
    /// Omits optional formats.
    Validation,
    ValidationWithFormats,
    /// An equivalent of `Validation` whose first error is cheap to find and points at a field.
    ///
    /// For a failed `anyOf` or `oneOf`, the library collects the errors of every branch, which takes exponential time if
    /// they are nested. This document instead descends into the one branch that the value's type and constants select.
    Diagnosis,
}

/// The subschema at `id`.
pub(super) fn document(graph: &Graph, id: NodeId, purpose: Purpose) -> Value {
    let mut emitter = Emitter::new(graph, purpose);
    let root = emitter.child(id);
    emitter.finish(root)
}

/// A schema with only the type and the constant properties of a union branch.
pub(super) fn selector(graph: &Graph, node: &Node) -> Value {
    let mut selector = node.assertions.get("type").map_or_else(|| json!({}), |kind| json!({ "type": kind }));
    for edge in node.edges("properties") {
        if let Some(constant) = graph.nodes[edge.target].constant() {
            selector["properties"][&edge.key] = json!({ "const": constant });
        }
    }
    selector
}

struct Emitter<'a> {
    graph: &'a Graph,
    purpose: Purpose,
    /// The number of each node's definition.
    numbers: BTreeMap<NodeId, usize>,
    pending: Vec<NodeId>,
    /// The selector of each union branch, and the number of each distinct selector.
    selectors: BTreeMap<NodeId, usize>,
    selector_numbers: BTreeMap<String, usize>,
    definitions: Value,
}

impl<'a> Emitter<'a> {
    fn new(graph: &'a Graph, purpose: Purpose) -> Self {
        Self {
            graph,
            purpose,
            numbers: BTreeMap::new(),
            pending: Vec::new(),
            selectors: BTreeMap::new(),
            selector_numbers: BTreeMap::new(),
            definitions: Value::Null,
        }
    }

    fn finish(mut self, mut root: Value) -> Value {
        while let Some(id) = self.pending.pop() {
            self.definitions[format!("n{}", self.numbers[&id])] = self.inline(id);
        }
        if !self.definitions.is_null() {
            root["$defs"] = self.definitions;
        }
        root
    }

    fn child(&mut self, id: NodeId) -> Value {
        if self.graph.nodes[id].is_shared { self.reference(id) } else { self.inline(id) }
    }

    fn reference(&mut self, id: NodeId) -> Value {
        let next = self.numbers.len();
        let number = *self.numbers.entry(id).or_insert(next);
        if number == next {
            self.pending.push(id);
        }
        json!({ "$ref": format!("#/$defs/n{number}") })
    }

    fn inline(&mut self, id: NodeId) -> Value {
        match id {
            ANY => true.into(),
            NEVER => false.into(),
            _ => self.node(&self.graph.nodes[id]),
        }
    }

    fn node(&mut self, node: &Node) -> Value {
        let (mut assertions, is_diagnostic) = (node.assertions.clone(), self.purpose == Purpose::Diagnosis);
        if node.has_optional_format && matches!(self.purpose, Purpose::Validation | Purpose::Diagnosis) {
            assertions.remove("format");
        }
        if self.purpose != Purpose::Comparison
            && self.graph.has_lookaround(node)
            && let Some(pattern) = assertions.remove("pattern")
        {
            assertions.insert(lookaround::KEYWORD.to_owned(), pattern);
        }
        let mut schema = Value::Object(assertions);
        for edge in &node.edges {
            match (edge.keyword, shape(edge.keyword)) {
                ("anyOf" | "oneOf", _) if is_diagnostic => {}
                ("$ref", _) => schema["$ref"] = self.reference(edge.target)["$ref"].take(),
                (keyword, Shape::Single) => schema[keyword] = self.child(edge.target),
                (keyword, Shape::List) => push(&mut schema[keyword], self.child(edge.target)),
                (keyword, Shape::Map) => schema[keyword][&edge.key] = self.child(edge.target),
            }
        }
        for keyword in ["anyOf", "oneOf"] {
            if is_diagnostic && node.child(keyword).is_some() {
                push(&mut schema["allOf"], self.diagnostic_union(node, keyword));
            }
        }
        schema
    }

    fn diagnostic_union(&mut self, node: &Node, keyword: &str) -> Value {
        let mut groups: BTreeMap<usize, Vec<Value>> = BTreeMap::new();
        for edge in node.edges(keyword) {
            let branch = self.graph.unwrap_aliases(edge.target);
            groups.entry(self.selector(branch)).or_default().push(self.reference(branch));
        }
        let selectable = groups.iter().filter(|(_, branches)| branches.len() == 1);
        let checks: Vec<_> = selectable
            .map(|(number, branches)| json!({ "if": { "$ref": format!("#/$defs/s{number}") }, "then": branches[0] }))
            .chain([json!({ keyword: [false, false] })])
            .collect();
        let branches: Vec<_> = groups.into_values().flatten().collect();
        json!({ "if": { keyword: branches }, "else": { "allOf": checks } })
    }

    /// Defines the selector of a branch, and returns its number.
    fn selector(&mut self, branch: NodeId) -> usize {
        if let Some(&number) = self.selectors.get(&branch) {
            return number;
        }
        let selector = selector(self.graph, &self.graph.nodes[branch]);
        let next = self.selector_numbers.len();
        let number = *self.selector_numbers.entry(selector.to_string()).or_insert(next);
        self.definitions[format!("s{number}")] = selector;
        self.selectors.insert(branch, number);
        number
    }
}

pub(super) fn push(list: &mut Value, item: Value) {
    match list {
        Value::Array(items) => items.push(item),
        _ => *list = Value::Array(vec![item]),
    }
}
