//! Generates one draft 7 document, with annotations, from a schema and its references.

use super::emit::push;
use super::graph::{ANY, Graph, NEVER, NodeId, ROOT};
use super::keywords::{Shape, check_syntax, members, shape};
use super::resolve::{Declarations, resolve_with_declarations};
use crate::document::{Document, contains_reference};
use crate::error::ParseError;
use crate::source::Source;
use jsonschema::{Draft, PatternCache};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

const ANNOTATIONS: &[&str] = &[
    "title",
    "description",
    "$comment",
    "default",
    "examples",
    "deprecated",
    "readOnly",
    "writeOnly",
    "format",
    "contentEncoding",
    "contentMediaType",
];

pub(crate) fn bundle(sources: &[Source<'_>], location: &str) -> Result<Value, ParseError> {
    let documents = sources.iter().copied().map(Document::parse).collect::<Result<Vec<_>, _>>()?;
    let patterns = PatternCache::new();
    let (graph, declarations) = resolve_with_declarations(&documents, &patterns)?;
    let names = definition_names(&graph, &declarations);
    let bundler = Bundler { graph, declarations, names, location };
    let mut root = bundler.node(ROOT);
    for (&id, name) in &bundler.names {
        root["definitions"][name] = bundler.node(id);
    }
    Ok(root)
}

/// Names each target after the last segment of a `$ref` to it. The names need no escaping in a URI.
fn definition_names(graph: &Graph, declarations: &Declarations<'_>) -> BTreeMap<NodeId, String> {
    let (mut names, mut counts) = (BTreeMap::new(), BTreeMap::<String, usize>::new());
    let (mut pending, mut seen) = (vec![ROOT], vec![false; graph.nodes.len()]);
    while let Some(id) = pending.pop() {
        if std::mem::replace(&mut seen[id], true) {
            continue;
        }
        pending.extend(graph.nodes[id].edges.iter().rev().map(|edge| edge.target));
        let Some(target) = graph.nodes[id].child("$ref").filter(|&target| target != ROOT) else { continue };
        names.entry(target).or_insert_with(|| {
            let uri = declarations[&id]["$ref"].as_str().unwrap_or_default();
            let segment = uri.rsplit(['/', '#']).find(|segment| !segment.is_empty()).unwrap_or("root");
            let name = segment.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
            match *counts.entry(name.clone()).and_modify(|count| *count += 1).or_insert(1) {
                1 => name,
                count => format!("{name}-{count}"),
            }
        });
    }
    names
}

struct Bundler<'a> {
    graph: Graph,
    declarations: Declarations<'a>,
    names: BTreeMap<NodeId, String>,
    location: &'a str,
}

impl Bundler<'_> {
    fn child(&self, id: NodeId) -> Value {
        match (id, self.names.get(&id)) {
            (ANY, _) => true.into(),
            (NEVER, _) => false.into(),
            (ROOT, _) => json!({ "$ref": self.location }),
            (_, Some(name)) => json!({ "$ref": format!("{}/definitions/{name}", self.location) }),
            (_, None) => self.node(id),
        }
    }

    fn node(&self, id: NodeId) -> Value {
        let node = &self.graph.nodes[id];
        let mut schema = Value::Object(annotations(self.declarations[&id]));
        for (keyword, value) in &node.assertions {
            match (keyword.as_str(), value) {
                ("dependentRequired", _) => push(&mut schema["allOf"], json!({ "dependencies": value })),
                ("const", _) if contains_reference(value) => push(&mut schema["allOf"], constant(value)),
                ("enum", Value::Array(values)) if contains_reference(value) => {
                    let branches: Value = values.iter().map(constant).collect();
                    push(&mut schema["allOf"], json!({ "anyOf": branches }));
                }
                _ => schema[keyword] = value.clone(),
            }
        }
        // Draft 7 ignores the keywords next to a `$ref`, and the root has at least the definitions.
        let is_alias = id != ROOT && node.edges.len() == 1 && members(&schema).next().is_none();
        for edge in &node.edges {
            let child = self.child(edge.target);
            match (edge.keyword, shape(edge.keyword)) {
                ("$ref", _) if is_alias => return child,
                ("$ref", _) => push(&mut schema["allOf"], child),
                ("prefixItems", _) => push(&mut schema["items"], child),
                ("items", _) if node.child("prefixItems").is_some() => schema["additionalItems"] = child,
                ("dependentSchemas", _) => schema["dependencies"][&edge.key] = child,
                ("contains", _) if schema["minContains"] == 0 => {}
                (keyword, Shape::Single) => schema[keyword] = child,
                (keyword, Shape::List) => push(&mut schema[keyword], child),
                (keyword, Shape::Map) => schema[keyword][&edge.key] = child,
            }
        }
        escape_property(schema)
    }
}

/// Declares a property by a pattern if AsyncAPI's parser would take its name for a reference or a YAML merge key.
fn escape_property(mut schema: Value) -> Value {
    for (name, pattern) in [("$ref", "^[$]ref$"), ("<<", "^<<$")] {
        let properties = schema.get_mut("properties").and_then(Value::as_object_mut);
        if let Some(property) = properties.and_then(|properties| properties.remove(name)) {
            let slot = &mut schema["patternProperties"][pattern];
            *slot = if slot.is_null() { property } else { json!({ "allOf": [slot.take(), property] }) };
        }
    }
    schema
}

/// Older drafts allow any value for the annotations that they do not define, so each one is checked.
fn annotations(declaration: &Value) -> Map<String, Value> {
    members(declaration)
        .filter(|&(key, value)| {
            (ANNOTATIONS.contains(&key) || key.starts_with("x-"))
                && !contains_reference(value)
                && check_syntax(&json!({ key: value }), Draft::Draft7).is_ok()
        })
        .map(|(key, value)| (key.to_owned(), value.clone()))
        .collect()
}

/// An equivalent of `const` in which no data looks like a reference.
fn constant(value: &Value) -> Value {
    match value {
        Value::Array(items) if contains_reference(value) => {
            let schemas: Value = items.iter().map(constant).collect();
            json!({ "type": "array", "items": schemas, "minItems": items.len(), "additionalItems": false })
        }
        Value::Object(fields) if contains_reference(value) => {
            let schemas: Value = fields.iter().map(|(name, field)| (name, constant(field))).collect();
            escape_property(
                json!({ "type": "object", "properties": schemas, "minProperties": fields.len(), "additionalProperties": false }),
            )
        }
        _ => json!({ "const": value }),
    }
}
