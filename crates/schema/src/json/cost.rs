//! Estimates the work of the library's containment check, which cannot be interrupted. The factors are measured, so that
//! a step takes roughly 0.1 µs.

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

/// The steps for the structure of a subschema, or `None` if it is recursive or too large.
pub(super) fn of_structure(graph: &Graph, id: NodeId) -> Option<usize> {
    // The number of constraints on properties outside all branches, and then in each branch.
    let mut widths = vec![0_usize];
    let (mut nodes, mut factor, mut pending) = (1, 1, vec![(id, 0)]);
    while let Some((id, branch)) = pending.pop() {
        let node = &graph.nodes[id];
        widths[branch] += node.required().count()
            + node.edges("properties").count()
            + node.edges("patternProperties").count();
        let dependencies = node.assertions.get("dependentRequired").into_iter().flat_map(members);
        widths.extend(dependencies.map(|(_, names)| names.as_array().map_or(0, Vec::len)));
        if node.has_any(&["not", "if"]) {
            factor = NEGATION_FACTOR;
        }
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
    let combinations = match branches.iter().filter(|&&width| width > 0).count() {
        0 | 1 => 0,
        _ => branches.iter().map(|width| width + 1).fold(factor, usize::saturating_mul),
    };
    (branches.len() <= BRANCHES_MAX && combinations <= COMBINATIONS_MAX)
        .then(|| STEPS_PER_CASE * (nodes << branches.len()) + STEPS_PER_COMBINATION * combinations)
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
