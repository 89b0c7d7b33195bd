//! Estimates the work of the library's containment check, which cannot be interrupted. The factors are measured, so that
//! a step takes roughly 0.1 µs.
//!
//! Size alone does not bound that work: a schema with five `not` keywords, each with three required names, takes over 5 s.
//! The search for a counterexample can take cubic time but usually ends early, so its estimate has a separate limit.

use super::graph::{Graph, NodeId};
use super::keywords::members;
use super::{PATTERN_COMPILED_MAX_BYTES, pattern_options};
use jsonschema::json::JsonText;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Subschemas after expanding all references.
const NODES_MAX: usize = 48;
/// Subschemas of keywords such as `anyOf`, each of which can double the number of cases.
const BRANCHES_MAX: usize = 10;
const STEPS_PER_CASE: usize = 16;
/// A branch can fail on each property that it constrains, and the library combines these failures across branches.
const COMBINATIONS_MAX: usize = 1024;
const STEPS_PER_COMBINATION: usize = 1024;
/// With `not` or `if`, each combination counts this many times.
const NEGATION_FACTOR: usize = 4;
const STEPS_PER_REQUIRED_PAIR: usize = 8;
const PATTERN_BYTES_PER_STEP: usize = 16;
/// The library does not merge the cases of a wider union.
const MERGED_CASES_MAX: usize = 256;
const STEPS_PER_MERGE: usize = 128;
const STEPS_PER_MERGED_NAME: usize = 32;
/// The limit for one difference, counting only the cases that come from required names.
const REQUIRED_DIFFERENCE_STEPS_MAX: usize = 8_000_000;

pub(super) struct Structure {
    /// The steps for this subschema by itself.
    pub steps: usize,
    /// Required names, in all nested subschemas.
    required: usize,
    /// The ways in which all branches can fail together.
    failures: usize,
    has_negation: bool,
}

/// The steps for subtracting the reader from the writer, or `None` if they require too many names. The difference has a
/// case for each way in which the reader can fail, and the library tries to merge each pair of cases.
///
/// This is a worst case: the library often finds a proof or a counterexample first.
pub(super) fn of_difference(reader: &Structure, writer: &Structure) -> Option<usize> {
    let steps = |cases: usize| {
        cases.min(MERGED_CASES_MAX).pow(2) * (STEPS_PER_MERGE + STEPS_PER_MERGED_NAME * writer.required)
    };
    let written = if writer.has_negation { writer.failures } else { 1 };
    (steps(reader.required) <= REQUIRED_DIFFERENCE_STEPS_MAX)
        .then(|| steps((reader.required + reader.failures) * written))
}

/// `None` if the subschema is recursive or too large.
pub(super) fn of_structure(graph: &Graph, id: NodeId) -> Option<Structure> {
    // The number of constraints on properties outside all branches, and then in each branch.
    let mut widths = vec![0_usize];
    let (mut nodes, mut required, mut has_negation, mut pending) = (1, 0, false, vec![(id, 0)]);
    while let Some((id, branch)) = pending.pop() {
        let node = &graph.nodes[id];
        widths[branch] += node.required().count()
            + node.edges("properties").count()
            + node.edges("patternProperties").count();
        let dependencies = node.assertions.get("dependentRequired").into_iter().flat_map(members);
        widths.extend(dependencies.map(|(_, names)| names.as_array().map_or(0, Vec::len)));
        required += node.required().count();
        has_negation |= node.has_any(&["not", "if"]);
        nodes += node.edges.len();
        if nodes > NODES_MAX {
            return None;
        }
        for edge in &node.edges {
            if (edge.is_in_place() && !edge.is_conjunct()) || edge.keyword == "contains" {
                pending.push((edge.target, widths.len()));
                widths.push(0);
            } else {
                pending.push((edge.target, branch));
            }
        }
    }
    let branches = &widths[1..];
    let failures = branches.iter().map(|width| width + 1).fold(1, usize::saturating_mul);
    let combinations = match branches.iter().filter(|&&width| width > 0).count() {
        0 | 1 => 0,
        _ if has_negation => failures.saturating_mul(NEGATION_FACTOR),
        _ => failures,
    };
    (branches.len() <= BRANCHES_MAX && combinations <= COMBINATIONS_MAX).then(|| Structure {
        steps: STEPS_PER_CASE * (nodes << branches.len()) + STEPS_PER_COMBINATION * combinations,
        required,
        failures,
        has_negation,
    })
}

/// Estimates the keywords whose cost is not proportional to their length.
#[derive(Default)]
pub(super) struct KeywordCosts {
    patterns: BTreeMap<String, usize>,
}

impl KeywordCosts {
    pub fn of(&mut self, document: &Value) -> usize {
        let mut steps = STEPS_PER_REQUIRED_PAIR * document["required"].as_array().map_or(0, Vec::len).pow(2);
        let keys = members(&document["patternProperties"]).map(|(pattern, _)| pattern);
        for pattern in keys.chain(document["pattern"].as_str()) {
            steps += *self.patterns.entry(pattern.to_owned()).or_insert_with(|| of_pattern(pattern));
        }
        let children =
            members(document).map(|(_, child)| child).chain(document.as_array().into_iter().flatten());
        steps + children.map(|child| self.of(child)).sum::<usize>()
    }
}

/// The library compiles a pattern again in each call. It reports the compiled size only by enforcing a limit.
fn of_pattern(pattern: &str) -> usize {
    let schema = json!({ "pattern": pattern });
    let fits = |&bytes: &usize| {
        let options = jsonschema::options_for::<JsonText>().offline();
        options.with_pattern_options(pattern_options().size_limit(bytes)).build(&schema).is_ok()
    };
    [8 << 10, 64 << 10, 512 << 10].into_iter().find(fits).unwrap_or(PATTERN_COMPILED_MAX_BYTES)
        / PATTERN_BYTES_PER_STEP
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_patterns_and_long_required_lists_cost_more() {
        for (document, steps) in [
            (json!({ "pattern": "^[a-z]+$" }), 512),
            (json!({ "allOf": [{ "pattern": r"^\p{L}{20}1$" }] }), 131_072),
            (json!({ "patternProperties": { r"^\p{L}{20}1$": true } }), 131_072),
            (json!({ "not": { "required": vec!["a"; 100] } }), 80_000),
        ] {
            assert_eq!(KeywordCosts::default().of(&document), steps, "{document}");
        }
    }
}
