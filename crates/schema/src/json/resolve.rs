//! Builds the graph of a JSON Schema: checks each document, and resolves `$ref` among the documents.

use super::graph::{ANY, Edge, Graph, NEVER, Node, NodeId, ROOT};
use super::keywords::{self, UNDECLARED};
use super::lookaround::Matcher;
use super::{PATTERN_COMPILED_MAX_BYTES, compile, unevaluated};
use crate::document::Document;
use crate::error::ParseError;
use crate::source::{check_name_length, unresolved};
use jsonschema::{Draft, PatternCache, uri};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

type Result<T = ()> = std::result::Result<T, ParseError>;

const DEFAULT_BASE: &str = "json-schema:///";
/// Distinct patterns. A short pattern can compile to a large program.
const PATTERNS_MAX: usize = 128;

/// The JSON from which each node was built.
pub(super) type Declarations<'a> = BTreeMap<NodeId, &'a Value>;

/// Returns the graph and the indexes of the documents that it uses.
pub(super) fn resolve(documents: &[Document<'_>], cache: &PatternCache) -> Result<(Graph, BTreeSet<usize>)> {
    run(documents, cache).map(|(resolver, used)| (resolver.graph, used))
}

pub(super) fn resolve_with_declarations<'a>(
    documents: &'a [Document<'a>],
    cache: &'a PatternCache,
) -> Result<(Graph, Declarations<'a>)> {
    let (Resolver { graph, origins, .. }, _) = run(documents, cache)?;
    Ok((graph, origins.into_iter().map(|(id, origin)| (id, origin.value)).collect()))
}

fn run<'a>(
    documents: &'a [Document<'a>],
    cache: &'a PatternCache,
) -> Result<(Resolver<'a>, BTreeSet<usize>)> {
    let mut resolver = Resolver {
        documents,
        cache,
        graph: Graph { nodes: vec![Node::default(); ROOT], lookarounds: BTreeMap::new() },
        origins: BTreeMap::new(),
        ids: BTreeMap::new(),
        resources: BTreeMap::new(),
        unresolved: vec![Vec::new(); documents.len()],
        patterns: BTreeSet::new(),
    };
    (0..documents.len()).try_for_each(|index| resolver.add_document(index))?;
    let mut used = BTreeSet::from([0]);
    while let Some(id) = used.iter().find_map(|&document| resolver.unresolved[document].pop()) {
        let target = resolver.target(id)?;
        used.insert(resolver.origins[&target].document);
        resolver.graph.nodes[target].is_shared = true;
        resolver.graph.nodes[id].edges.push(Edge::new("$ref", "", target));
    }
    resolver.graph.in_place_depth().and_then(|_| unevaluated::replace(&mut resolver.graph)).map_err(
        |(id, message)| {
            let origin = &resolver.origins[&id];
            resolver.error(origin, origin.value, message)
        },
    )?;
    Ok((resolver, used))
}

/// A subschema in its document.
#[derive(Clone)]
struct Origin<'a> {
    document: usize,
    value: &'a Value,
    base: Rc<str>,
    draft: Draft,
}

struct Resolver<'a> {
    documents: &'a [Document<'a>],
    cache: &'a PatternCache,
    graph: Graph,
    origins: BTreeMap<NodeId, Origin<'a>>,
    ids: BTreeMap<*const Value, NodeId>,
    /// The nodes that a URI identifies, including anchors. Different documents may declare the same URI.
    resources: BTreeMap<String, BTreeMap<usize, NodeId>>,
    /// For each document, the nodes whose `$ref` has no edge yet.
    unresolved: Vec<Vec<NodeId>>,
    patterns: BTreeSet<&'a str>,
}

impl<'a> Resolver<'a> {
    fn add_document(&mut self, document: usize) -> Result {
        let Document { source, root, .. } = &self.documents[document];
        let base = match source.name {
            Some(name) => join(&self.origins[&ROOT].base, name).map_err(|message| source.error(message))?,
            None => DEFAULT_BASE.to_owned(),
        };
        let id = self.add_checked(Origin {
            document,
            value: root,
            base: base.as_str().into(),
            draft: UNDECLARED,
        })?;
        self.register(base, document, id);
        Ok(())
    }

    /// Adds a subschema that no earlier syntax check has covered.
    fn add_checked(&mut self, origin: Origin<'a>) -> Result<NodeId> {
        if !self.ids.contains_key(&std::ptr::from_ref(origin.value)) {
            keywords::check_syntax(origin.value, self.draft(&origin)?).map_err(|error| {
                let pointer = error.instance_path().as_str();
                let message = match pointer.rsplit_once('/') {
                    Some(("", "type")) if matches!(error.instance().as_str(), Some("record" | "enum" | "fixed" | "map")) => format!("{} is a type of Avro, not of JSON Schema; specify the format avro", error.instance()),
                    Some((_, "type")) => format!("{} is not a valid type; expected null, boolean, integer, number, string, array or object", error.instance()),
                    Some((_, key)) => format!("invalid {key:?}: {error}"),
                    None => error.to_string(),
                };
                self.error(&origin, origin.value.pointer(pointer).unwrap_or(origin.value), message)
            })?;
        }
        self.add(origin)
    }

    fn add(&mut self, mut origin: Origin<'a>) -> Result<NodeId> {
        let (value, id) = (origin.value, self.graph.nodes.len());
        let known = *self.ids.entry(value).or_insert(id);
        if known != id {
            return Ok(known);
        }
        self.graph.nodes.push(Node::default());
        origin.draft = self.draft(&origin)?;
        match value {
            Value::Bool(accepts) => {
                self.graph.nodes[id].edges.push(Edge::new("allOf", "", if *accepts { ANY } else { NEVER }));
            }
            Value::Object(_) if keywords::is_only_reference(value, origin.draft) => {}
            Value::Object(_) => {
                self.identify(&mut origin, id)?;
                self.graph.nodes[id] = self.node(&origin)?;
            }
            _ => return Err(self.error(&origin, value, "a schema must be an object or a boolean")),
        }
        for (_, value) in keywords::members(&value["definitions"]) {
            self.add(Origin { value, ..origin.clone() })?;
        }
        // The meta-schemas up to draft 7 do not cover `$defs`.
        for (_, value) in keywords::members(&value["$defs"]) {
            self.add_checked(Origin { value, ..origin.clone() })?;
        }
        self.unresolved[origin.document].extend(value.get("$ref").map(|_| id));
        self.origins.insert(id, origin);
        Ok(id)
    }

    fn node(&mut self, origin: &Origin<'a>) -> Result<Node> {
        let schema = origin.value;
        if let Some(keyword) =
            ["$dynamicRef", "$recursiveRef"].into_iter().find(|keyword| schema.get(keyword).is_some())
        {
            return Err(self.error(
                origin,
                &schema[keyword],
                format!("{keyword} is not supported; use $ref"),
            ));
        }
        let is_unchecked =
            |keyword: &str| origin.draft == UNDECLARED && keywords::is_after_draft_seven(keyword);
        for (keyword, value) in keywords::members(schema).filter(|(keyword, _)| is_unchecked(keyword)) {
            keywords::check_later_keyword(schema, keyword)
                .map_err(|message| self.error(origin, value, format!("invalid {keyword:?}: {message}")))?;
        }
        let own_pattern = schema["pattern"].as_str().map(|pattern| (pattern, &schema["pattern"]));
        for (pattern, at) in keywords::members(&schema["patternProperties"]).chain(own_pattern) {
            self.check_pattern(pattern).map_err(|message| self.error(origin, at, message))?;
        }
        if let Some((pattern, at)) = keywords::members(&schema["patternProperties"])
            .find(|(key, _)| self.graph.lookarounds.contains_key(*key))
        {
            let message = format!(
                "the pattern {pattern:?} has lookaround, which patternProperties does not support; use propertyNames and additionalProperties"
            );
            return Err(self.error(origin, at, message));
        }
        let mut node = Node {
            assertions: keywords::assertions(schema, origin.draft),
            has_optional_format: origin.draft == UNDECLARED && schema.get("format").is_some(),
            discriminator: schema["discriminator"]["propertyName"].as_str().map(str::to_owned),
            ..Node::default()
        };
        for (keyword, key, value) in keywords::subschemas(schema, origin.draft) {
            let target = match value {
                Value::Bool(true) => ANY,
                Value::Bool(false) => NEVER,
                _ if is_unchecked(keyword) => self.add_checked(Origin { value, ..origin.clone() })?,
                _ => self.add(Origin { value, ..origin.clone() })?,
            };
            node.edges.push(Edge::new(keyword, key, target));
        }
        Ok(node)
    }

    fn draft(&self, origin: &Origin<'a>) -> Result<Draft> {
        let Some(uri) = origin.value.get("$schema") else { return Ok(origin.draft) };
        uri.as_str().and_then(keywords::draft).ok_or_else(|| {
            self.error(
                origin,
                uri,
                format!("unsupported $schema {uri}; use draft 4, 6, 7, 2019-09 or 2020-12"),
            )
        })
    }

    /// Registers the `$id` and anchors of a subschema, and updates its base URI.
    fn identify(&mut self, origin: &mut Origin<'a>, id: NodeId) -> Result {
        let schema = origin.value;
        let declared = &schema[if origin.draft == Draft::Draft4 { "id" } else { "$id" }];
        let (address, fragment) = split_fragment(declared.as_str().unwrap_or_default());
        if !address.is_empty() {
            origin.base =
                join(&origin.base, address).map_err(|message| self.error(origin, declared, message))?.into();
            self.register(origin.base.to_string(), origin.document, id);
        }
        let anchors = [Some(fragment), schema["$anchor"].as_str(), schema["$dynamicAnchor"].as_str()];
        for anchor in anchors.into_iter().flatten().filter(|anchor| !anchor.is_empty()) {
            self.register(format!("{}#{anchor}", origin.base), origin.document, id);
        }
        Ok(())
    }

    fn register(&mut self, uri: String, document: usize, id: NodeId) {
        self.resources.entry(uri).or_default().entry(document).or_insert(id);
    }

    /// Prefers a declaration in the given document.
    fn find(&self, uri: &str, document: usize) -> Option<NodeId> {
        let declared = self.resources.get(uri)?;
        declared.get(&document).or_else(|| declared.values().next()).copied()
    }

    fn target(&mut self, id: NodeId) -> Result<NodeId> {
        let origin = &self.origins[&id];
        let error = |message: String| self.error(origin, &origin.value["$ref"], message);
        let text = origin.value["$ref"].as_str().ok_or_else(|| error("$ref must be a string".to_owned()))?;
        let (address, fragment) = split_fragment(text);
        // Confluent's clients name a reference with the literal text of the `$ref`, whatever the base URI is.
        let by_name = || {
            let named = self.documents.iter().find(|document| document.source.name == Some(address))?;
            self.ids.get(&std::ptr::from_ref(&named.root)).copied()
        };
        let resource =
            self.find(&join(&origin.base, address).map_err(error)?, origin.document).or_else(by_name);
        let resource = &self.origins[&resource.ok_or_else(|| error(unresolved(address)))?];
        let fragment = percent_encoding::percent_decode_str(fragment).decode_utf8_lossy();
        let missing = || error(format!("the target of $ref {text:?} does not exist"));
        if !fragment.is_empty() && !fragment.starts_with('/') {
            return self
                .find(&format!("{}#{fragment}", resource.base), resource.document)
                .ok_or_else(missing);
        }
        let target =
            Origin { value: resource.value.pointer(&fragment).ok_or_else(missing)?, ..resource.clone() };
        self.add_checked(target)
    }

    fn check_pattern(&mut self, pattern: &'a str) -> std::result::Result<(), String> {
        if self.patterns.insert(pattern) && compile(&json!({ "pattern": pattern }), self.cache).is_err() {
            let too_large = || {
                format!(
                    "compiles to more than {PATTERN_COMPILED_MAX_BYTES} bytes; use maxLength instead of a large repetition"
                )
            };
            let matcher = Matcher::new(pattern).and_then(|matcher| matcher.ok_or_else(too_large));
            let matcher = matcher.map_err(|problem| format!("the pattern {pattern:?} {problem}"))?;
            self.graph.lookarounds.insert(pattern.to_owned(), matcher);
        }
        if self.patterns.len() > PATTERNS_MAX {
            return Err(format!("the schema exceeds the limit of {PATTERNS_MAX} different patterns"));
        }
        Ok(())
    }

    fn error(&self, origin: &Origin<'a>, value: &Value, message: impl std::fmt::Display) -> ParseError {
        self.documents[origin.document].error(value, message)
    }
}

fn split_fragment(uri: &str) -> (&str, &str) {
    uri.split_once('#').unwrap_or((uri, ""))
}

fn join(base: &str, address: &str) -> std::result::Result<String, String> {
    if address.is_empty() {
        return Ok(base.to_owned());
    }
    let joined = uri::from_str(base).and_then(|base| uri::resolve_against(&base.borrow(), address));
    let joined = joined
        .map_err(|_| {
            format!("{address:?} is not a valid URI reference for the base {base:?}; use an absolute URI")
        })?
        .into_string();
    check_name_length(&joined)?;
    Ok(joined)
}
