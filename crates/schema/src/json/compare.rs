//! Checks that a reader accepts all values of a writer, and locates the changes that prevent it.
//!
//! Only the library's proof for the whole schema decides. The search for paths runs after a refusal, within a budget.

use super::graph::{ANY, Edge, Graph, NEVER, Node, NodeId, ROOT};
use super::{Schema, close, emit, pattern_options};
use crate::compatibility::{Report, Strictness};
use crate::error::field_segment;
use crate::limits::DEPTH_MAX;
use jsonschema::Draft;
use jsonschema::canonical::{CanonicalSchema, Containment};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The search stops after it has compared this many bytes of subschemas.
const SEARCH_MAX_BYTES: usize = 4 << 20;
/// An undecided comparison may have used up the library's own work limits, so it counts as much more than its size.
const UNDECIDED_BYTES: usize = SEARCH_MAX_BYTES / 16;

pub(crate) fn compare(reader: &Schema, writer: &Schema, report: &mut Report<'_>) {
    let accepted = emit::document(&reader.graph, ROOT);
    let mut verdict = covers(&accepted, &emit::document(&writer.graph, ROOT));
    let closed = (verdict != Verdict::Covered && report.strictness == Strictness::Lenient)
        .then(|| close::close(&writer.graph));
    let (writer, root) = closed.as_ref().map_or((&writer.graph, ROOT), |(graph, root)| (graph, *root));
    if closed.is_some() {
        verdict = covers(&accepted, &emit::document(writer, root));
    }
    if verdict != Verdict::Covered {
        let mut search = Search {
            reader: &reader.graph,
            writer,
            report,
            bytes_left: SEARCH_MAX_BYTES,
            ancestors: Vec::new(),
            found: 0,
        };
        search.explain(ROOT, root, "$", verdict);
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Covered,
    Rejected,
    Undecided,
}

fn covers(reader: &Value, writer: &Value) -> Verdict {
    if reader == writer {
        return Verdict::Covered;
    }
    match canonicalize(reader).and_then(|reader| reader.covers(&canonicalize(writer)?).ok()) {
        Some(Containment::Yes) => Verdict::Covered,
        Some(Containment::No) => Verdict::Rejected,
        Some(Containment::Unknown(_)) | None => Verdict::Undecided,
    }
}

fn canonicalize(document: &Value) -> Option<CanonicalSchema> {
    let options = jsonschema::canonical::options().offline().with_draft(Draft::Draft202012);
    options.should_validate_formats(true).with_pattern_options(pattern_options()).canonicalize(document).ok()
}

struct Search<'a, 'r> {
    reader: &'a Graph,
    writer: &'a Graph,
    report: &'a mut Report<'r>,
    bytes_left: usize,
    /// The pairs of reader and writer nodes on the current path.
    ancestors: Vec<(NodeId, NodeId)>,
    found: usize,
}

impl Search<'_, '_> {
    /// Reports at least one change at or below `path`, unless the cause may be an ancestor in a recursive schema.
    /// Returns whether the search reached an ancestor.
    fn explain(&mut self, reader: NodeId, writer: NodeId, path: &str, verdict: Verdict) -> bool {
        let (reader, writer) = (self.reader.unwrap_aliases(reader), self.writer.unwrap_aliases(writer));
        if self.ancestors.contains(&(reader, writer)) {
            return true;
        }
        let (before, (reader_role, writer_role)) = (self.found, self.report.roles());
        let mut is_recursive = false;
        if reader == NEVER {
            self.add(path, format!("allowed by {writer_role}, but not by {reader_role}"));
        } else if writer == ANY {
            self.add(path, format!("{writer_role} allows any value here, but {reader_role} does not"));
        } else if self.ancestors.len() < DEPTH_MAX {
            self.ancestors.push((reader, writer));
            for (reader, writer, segment) in self.split(reader, writer, path) {
                if let Some(verdict) = self.refusal(|graph| emit::document(graph, reader), writer) {
                    is_recursive |= self.explain(reader, writer, &format!("{path}{segment}"), verdict);
                }
            }
            self.ancestors.pop();
        }
        if self.found == before && (!is_recursive || self.ancestors.is_empty()) {
            let keywords: BTreeSet<_> =
                self.reader.nodes[reader].edges.iter().map(|edge| edge.keyword).collect();
            let hint = if keywords.is_empty() {
                String::new()
            } else {
                format!("; check {}", Vec::from_iter(keywords).join(", "))
            };
            self.add(
                path,
                match verdict {
                    Verdict::Rejected => {
                        format!("{reader_role} rejects values that {writer_role} allows{hint}")
                    }
                    _ => format!("cannot prove that {reader_role} accepts all values of {writer_role}{hint}"),
                },
            );
        }
        is_recursive
    }

    /// Reports the reader's own assertions, and returns the pairs of subschemas to compare, with their path segments.
    fn split(&mut self, reader_id: NodeId, writer_id: NodeId, path: &str) -> Vec<(NodeId, NodeId, String)> {
        let (reader, writer) = (&self.reader.nodes[reader_id], &self.writer.nodes[writer_id]);
        if writer.assertions.is_empty() && !writer.edges.is_empty() && writer.edges.iter().all(is_branch) {
            return writer.edges.iter().map(|edge| (reader_id, edge.target, String::new())).collect();
        }
        let parts = conjuncts(self.writer, writer_id);
        self.assertions(reader, writer_id, &parts, path);
        let same_value = reader.edges.iter().filter(|edge| is_conjunct(edge)).map(|edge| edge.target);
        let same_value = same_value.chain(self.matching_branch(reader, writer));
        let mut pairs: Vec<_> = same_value.map(|id| (id, writer_id, String::new())).collect();
        if may_be(&parts, "object") {
            pairs.extend(property_pairs(reader, &parts));
        }
        if may_be(&parts, "array") {
            pairs.extend(item_pairs(
                reader,
                parts.iter().find(|part| part.has_any(&["items", "prefixItems"])).unwrap_or(&writer),
            ));
        }
        pairs
    }

    fn assertions(&mut self, reader: &Node, writer: NodeId, parts: &[&Node], path: &str) {
        let (reader_role, writer_role) = self.report.roles();
        let required: BTreeSet<_> = parts.iter().flat_map(|part| part.required()).collect();
        for (keyword, value) in &reader.assertions {
            let written = parts.iter().find_map(|part| part.assertions.get(keyword));
            if written == Some(value)
                || self.refusal(|_| serde_json::json!({ keyword: value }), writer).is_none()
            {
                continue;
            }
            match (keyword.as_str(), value, written) {
                ("required", ..) => {
                    for name in reader.required().filter(|name| !required.contains(name)) {
                        self.add(
                            &(path.to_owned() + &field_segment(name)),
                            format!("required by {reader_role}, but not by {writer_role}"),
                        );
                    }
                }
                ("enum", Value::Array(accepted), Some(Value::Array(written))) => {
                    let accepted: BTreeSet<_> = accepted.iter().map(Value::to_string).collect();
                    let missing: Vec<_> = written
                        .iter()
                        .map(Value::to_string)
                        .filter(|value| !accepted.contains(value))
                        .collect();
                    self.add(path, format!("the enum of {reader_role} lacks {}", missing.join(", ")));
                }
                (_, _, Some(written)) => {
                    self.found += 1;
                    self.report.changed(path, keyword, value, written);
                }
                (_, _, None) => self.add(path, format!("only {reader_role} has {keyword} {value}")),
            }
        }
    }

    /// The reader's only union branch with the writer's type and constant properties.
    fn matching_branch(&self, reader: &Node, writer: &Node) -> Option<NodeId> {
        let branches: BTreeSet<_> = reader
            .edges
            .iter()
            .filter(|edge| is_branch(edge))
            .map(|edge| self.reader.unwrap_aliases(edge.target))
            .collect();
        let selector = emit::selector(self.writer, writer);
        let mut matching = branches
            .into_iter()
            .filter(|&id| emit::selector(self.reader, &self.reader.nodes[id]) == selector);
        matching.next().filter(|_| matching.next().is_none())
    }

    /// `None` if the reader covers the writer, or if the search has ended.
    fn refusal(&mut self, reader: impl FnOnce(&Graph) -> Value, writer: NodeId) -> Option<Verdict> {
        if self.bytes_left == 0 || self.report.is_full() {
            return None;
        }
        let (reader, writer) = (reader(self.reader), emit::document(self.writer, writer));
        let verdict = covers(&reader, &writer);
        let penalty = if verdict == Verdict::Undecided { UNDECIDED_BYTES } else { 0 };
        self.bytes_left =
            self.bytes_left.saturating_sub(reader.to_string().len() + writer.to_string().len() + penalty);
        (verdict != Verdict::Covered).then_some(verdict)
    }

    fn add(&mut self, path: &str, message: String) {
        self.found += 1;
        self.report.add(path, message);
    }
}

fn is_branch(edge: &Edge) -> bool {
    matches!(edge.keyword, "anyOf" | "oneOf")
}

fn is_conjunct(edge: &Edge) -> bool {
    matches!(edge.keyword, "allOf" | "$ref")
}

/// A node and the subschemas that each of its values must also match.
fn conjuncts(graph: &Graph, id: NodeId) -> Vec<&Node> {
    let (mut parts, mut seen, mut pending) = (Vec::new(), BTreeSet::new(), vec![id]);
    while let Some(id) = pending.pop() {
        parts.push(&graph.nodes[id]);
        pending.extend(
            graph.nodes[id]
                .edges
                .iter()
                .filter(|edge| is_conjunct(edge) && seen.insert(edge.target))
                .map(|edge| edge.target),
        );
    }
    parts
}

fn may_be(parts: &[&Node], kind: &str) -> bool {
    let mut types = parts.iter().filter_map(|part| part.assertions.get("type"));
    types.all(|allowed| allowed == kind || super::graph::strings(allowed).any(|allowed| allowed == kind))
}

fn property_pairs(reader: &Node, writer: &[&Node]) -> Vec<(NodeId, NodeId, String)> {
    let sides = [std::slice::from_ref(&reader), writer];
    let others =
        sides.map(|parts| parts.iter().find_map(|part| part.child("additionalProperties")).unwrap_or(ANY));
    // Without matching the patterns, the schema of an undeclared name is unknown.
    let fallbacks = [0, 1].map(|side| {
        sides[side].iter().all(|part| !part.has_any(&["patternProperties"])).then_some(others[side])
    });
    let mut declared: BTreeMap<String, [Option<NodeId>; 2]> = BTreeMap::new();
    for (side, parts) in sides.iter().enumerate() {
        for edge in parts.iter().flat_map(|part| &part.edges) {
            let segment = match edge.keyword {
                "properties" => field_segment(&edge.key),
                "patternProperties" => format!("[/{}/]", edge.key),
                _ => continue,
            };
            let slot = &mut declared.entry(segment).or_default()[side];
            *slot = slot.filter(|&id| id != ANY).or(Some(edge.target));
        }
    }
    let pairs = declared.into_iter().filter_map(|(segment, [read, written])| {
        Some((read.or(fallbacks[0])?, written.or(fallbacks[1])?, segment))
    });
    pairs.chain([(others[0], others[1], ".*".to_owned())]).filter(|&(read, ..)| read != ANY).collect()
}

fn item_pairs(reader: &Node, writer: &Node) -> Vec<(NodeId, NodeId, String)> {
    let prefixes =
        [reader, writer].map(|node| node.edges("prefixItems").map(|edge| edge.target).collect::<Vec<_>>());
    let others = [reader, writer].map(|node| node.child("items").unwrap_or(ANY));
    let item = |side: usize, index: usize| prefixes[side].get(index).copied().unwrap_or(others[side]);
    let pairs = (0..prefixes[0].len().max(prefixes[1].len()))
        .map(|index| (item(0, index), item(1, index), format!("[{index}]")));
    pairs.chain([(others[0], others[1], "[*]".to_owned())]).collect()
}
