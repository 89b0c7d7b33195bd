//! The library's containment check. It is limited to small subschemas, because it can take exponential time and recurses
//! along references.

use super::graph::{Graph, NodeId};
use super::pattern_options;
use jsonschema::Draft;
use jsonschema::canonical::{CanonicalSchema, Containment};
use serde_json::Value;

/// Subschemas after expanding all references.
const NODES_MAX: usize = 48;
/// Subschemas of keywords such as `anyOf`, each of which can double the number of cases.
const CHOICES_MAX: u32 = 10;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Covered,
    Rejected,
    Undecided,
}

/// An estimate of the work for a subschema, or `None` if it is recursive or too large.
pub(super) fn cost(graph: &Graph, id: NodeId) -> Option<usize> {
    let (mut nodes, mut choices, mut pending) = (1, 0, vec![id]);
    while let Some(id) = pending.pop() {
        choices += graph.nodes[id]
            .assertions
            .get("dependentRequired")
            .and_then(Value::as_object)
            .map_or(0, |names| names.len() as u32);
        for edge in &graph.nodes[id].edges {
            nodes += 1;
            choices += u32::from((edge.is_in_place() && !edge.is_conjunct()) || edge.keyword == "contains");
            if nodes > NODES_MAX {
                return None;
            }
            pending.push(edge.target);
        }
    }
    (choices <= CHOICES_MAX).then(|| nodes << choices)
}

pub(super) fn covers(reader: &Value, writer: &Value) -> Verdict {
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
