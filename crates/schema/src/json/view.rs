//! What a subschema and its `allOf` parts together guarantee about a value.

use super::compile;
use super::graph::{ANY, Edge, Graph, NEVER, Node, NodeId, strings};
use jsonschema::json::JsonText;
use jsonschema::{PatternCache, Validator};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

/// Here, `number` includes `integer`.
const TYPES: [&str; 6] = ["null", "boolean", "number", "string", "array", "object"];

/// A subschema of the reader, the writer's subschema for the same property or item, and the path segment.
pub(super) type ChildPair<'a> = (NodeId, NodeId, Segment<'a>);

#[derive(Clone, Copy)]
pub(super) enum Segment<'a> {
    Property(&'a str),
    Pattern(&'a str),
    OtherProperties,
    Item(usize),
    OtherItems,
}

pub(super) struct View<'a> {
    /// The node itself, followed by the subschemas that each of its values must also match.
    pub parts: Vec<&'a Node>,
    pub required: BTreeSet<&'a str>,
    /// The cost of one pass over the view.
    pub size: usize,
    types: Vec<&'static str>,
    /// One for each part.
    scopes: Vec<Scope<'a>>,
    /// The properties that have only one possible value.
    constants: BTreeMap<&'a str, &'a Value>,
}

/// Declared properties, and the schema for all others.
struct Scope<'a> {
    names: BTreeMap<&'a str, NodeId>,
    patterns: BTreeMap<&'a str, NodeId>,
    others: NodeId,
}

/// Matches property names with the validator's own regular expression dialect.
#[derive(Default)]
pub(super) struct Patterns<'a>(RefCell<BTreeMap<&'a str, Validator<JsonText>>>);

impl<'a> View<'a> {
    pub fn new(graph: &'a Graph, id: NodeId) -> Self {
        let parts = graph.reachable(id, Edge::is_conjunct);
        let scopes = parts.iter().copied().map(Scope::new).collect();
        let mut types = TYPES.to_vec();
        for allowed in parts.iter().filter_map(|part| part.assertions.get("type")) {
            types.retain(|&kind| {
                strings(allowed)
                    .chain(allowed.as_str())
                    .any(|name| name == kind || (name, kind) == ("integer", "number"))
            });
        }
        let constant = |edge: &'a Edge| {
            Some((edge.key.as_str(), graph.nodes[graph.unwrap_aliases(edge.target)].constant()?))
        };
        Self {
            required: parts.iter().flat_map(|part| part.required()).collect(),
            size: parts.iter().map(|part| 1 + part.edges.len() + part.required().count()).sum(),
            constants: parts.iter().flat_map(|part| part.edges("properties")).filter_map(constant).collect(),
            types,
            scopes,
            parts,
        }
    }

    /// The cost of looking up one property name.
    pub fn lookup_cost(&self) -> usize {
        self.scopes.iter().map(|scope| 1 + scope.patterns.len()).sum()
    }

    pub fn part_with(&self, keyword: &str) -> Option<&'a Node> {
        self.parts.iter().copied().find(|part| part.has_any(&[keyword]))
    }

    /// `true` only if no value matches both.
    pub fn is_disjoint(&self, other: &Self, patterns: &Patterns<'a>) -> bool {
        let differ = |a: Option<&Value>, b: Option<&Value>| match (a, b) {
            (Some(Value::Number(a)), Some(Value::Number(b))) => a.as_f64() != b.as_f64(),
            (Some(a), Some(b)) => !a.is_array() && !a.is_object() && a != b,
            _ => false,
        };
        let conflicts = |a: &Self, b: &Self| {
            a.required.iter().any(|name| {
                differ(a.constants.get(name).copied(), b.constants.get(name).copied())
                    || b.property(name, patterns) == NEVER
            })
        };
        let mut shared = self.types.iter().filter(|kind| other.types.contains(kind));
        differ(self.parts[0].constant(), other.parts[0].constant())
            || shared.all(|&kind| kind == "object" && (conflicts(self, other) || conflicts(other, self)))
    }

    /// If each pair is covered, the writer's values satisfy this node's own keywords for properties and items.
    pub fn child_pairs(&self, writer: &Self, patterns: &Patterns<'a>) -> Vec<ChildPair<'a>> {
        let mut pairs = Vec::new();
        if writer.types.contains(&"object") {
            let own = &self.scopes[0];
            pairs.extend(
                own.names
                    .iter()
                    .map(|(name, &read)| (read, writer.property(name, patterns), Segment::Property(name))),
            );
            for (pattern, &read) in &own.patterns {
                match writer
                    .scopes
                    .iter()
                    .filter_map(|scope| scope.patterns.get(pattern))
                    .find(|&&id| id != ANY)
                {
                    Some(&written) => pairs.push((read, written, Segment::Pattern(pattern))),
                    None => pairs.extend(writer.members(read, patterns, |segment| match segment {
                        Segment::Property(name) => patterns.matches(pattern, name),
                        _ => true,
                    })),
                }
            }
            pairs.extend(writer.members(own.others, patterns, |segment| match segment {
                Segment::Property(name) => own.declared(name, patterns).is_none(),
                Segment::Pattern(pattern) => !own.patterns.contains_key(pattern),
                _ => true,
            }));
        }
        if writer.types.contains(&"array") {
            let written = writer.part_with("items").or_else(|| writer.part_with("prefixItems"));
            pairs.extend(item_pairs(self.parts[0], written.unwrap_or(writer.parts[0])));
        }
        pairs.retain(|&(read, written, _)| read != ANY && written != NEVER);
        pairs
    }

    /// A subschema that the property matches if it is present.
    fn property(&self, name: &str, patterns: &Patterns<'a>) -> NodeId {
        let mut candidates =
            self.scopes.iter().map(|scope| scope.declared(name, patterns).unwrap_or(scope.others));
        candidates.find(|&id| id != ANY).unwrap_or(ANY)
    }

    /// Pairs `read` with each selected kind of property that a value can have.
    fn members(
        &self,
        read: NodeId,
        patterns: &Patterns<'a>,
        selects: impl Fn(Segment<'a>) -> bool,
    ) -> Vec<ChildPair<'a>> {
        let scope = self.scopes.iter().find(|scope| scope.others != ANY).unwrap_or(&self.scopes[0]);
        let names =
            scope.names.keys().map(|name| (read, self.property(name, patterns), Segment::Property(name)));
        let patterns =
            scope.patterns.iter().map(|(pattern, &written)| (read, written, Segment::Pattern(pattern)));
        names
            .chain(patterns)
            .chain([(read, scope.others, Segment::OtherProperties)])
            .filter(|pair| selects(pair.2))
            .collect()
    }
}

impl<'a> Scope<'a> {
    fn new(node: &'a Node) -> Self {
        let declared = |keyword| node.edges(keyword).map(|edge| (edge.key.as_str(), edge.target)).collect();
        Self {
            names: declared("properties"),
            patterns: declared("patternProperties"),
            others: node.child("additionalProperties").unwrap_or(ANY),
        }
    }

    fn declared(&self, name: &str, patterns: &Patterns<'a>) -> Option<NodeId> {
        let by_pattern =
            || self.patterns.iter().find_map(|(pattern, id)| patterns.matches(pattern, name).then_some(id));
        self.names.get(name).or_else(by_pattern).copied()
    }
}

impl<'a> Patterns<'a> {
    fn matches(&self, pattern: &'a str, name: &str) -> bool {
        let mut compiled = self.0.borrow_mut();
        let validator = compiled.entry(pattern).or_insert_with(|| {
            compile(&json!({ "pattern": pattern }), &PatternCache::new())
                .expect("the parser compiled this pattern")
        });
        JsonText::parse(json!(name).to_string().as_bytes()).is_ok_and(|name| validator.is_valid(name.root()))
    }
}

fn item_pairs(reader: &Node, writer: &Node) -> Vec<ChildPair<'static>> {
    let prefixes =
        [reader, writer].map(|node| node.edges("prefixItems").map(|edge| edge.target).collect::<Vec<_>>());
    let others = [reader, writer].map(|node| node.child("items").unwrap_or(ANY));
    let item = |side: usize, index: usize| prefixes[side].get(index).copied().unwrap_or(others[side]);
    let pairs = (0..prefixes[0].len().max(prefixes[1].len()))
        .map(|index| (item(0, index), item(1, index), Segment::Item(index)));
    pairs.chain([(others[0], others[1], Segment::OtherItems)]).collect()
}
