//! Replaces `unevaluatedProperties` with `additionalProperties`, and `unevaluatedItems` with `items`.
//!
//! With nested `unevaluated` keywords, the library's validator can take exponential time or panic. The replacement is
//! exact if the evaluated properties or items do not depend on which branches match. Other uses are refused.

use super::graph::{ANY, Edge, Graph, Node, NodeId};
use std::collections::BTreeSet;

/// Many objects can inherit from one large definition.
const INHERITED_MAX_BYTES: usize = 2 << 20;
const BYTES_PER_EDGE: usize = 8;

/// The keywords for objects or for arrays.
struct Keywords {
    unevaluated: &'static str,
    others: &'static str,
    declaring: [&'static str; 2],
}

const KEYWORDS: [Keywords; 2] = [
    Keywords {
        unevaluated: "unevaluatedProperties",
        others: "additionalProperties",
        declaring: ["properties", "patternProperties"],
    },
    Keywords { unevaluated: "unevaluatedItems", others: "items", declaring: ["prefixItems", "contains"] },
];

/// An error has the node that cannot be rewritten.
pub(super) fn replace(graph: &mut Graph) -> Result<(), (NodeId, String)> {
    let mut bytes = 0;
    for id in 0..graph.nodes.len() {
        for keywords in &KEYWORDS {
            let Some(target) = graph.nodes[id].child(keywords.unevaluated) else { continue };
            graph.nodes[id].edges.retain(|edge| edge.keyword != keywords.unevaluated);
            let possible = graph.reachable(id, |edge| edge.is_in_place() && edge.keyword != "not");
            bytes += possible
                .iter()
                .flat_map(|part| &part.edges)
                .map(|edge| BYTES_PER_EDGE + edge.key.len())
                .sum::<usize>();
            if bytes > INHERITED_MAX_BYTES {
                return Err((
                    id,
                    format!(
                        "the uses of {} cover more than {INHERITED_MAX_BYTES} bytes of declarations",
                        keywords.unevaluated
                    ),
                ));
            }
            let edges = keywords.replacement(&graph.reachable(id, Edge::is_conjunct), &possible, target).ok_or_else(|| {
                (id, format!("{} is not supported if it depends on contains or on a conditional subschema, such as a branch of oneOf; move it into each branch", keywords.unevaluated))
            })?;
            graph.nodes[id].edges.extend(edges);
        }
    }
    Ok(())
}

impl Keywords {
    /// `certain` has the subschemas that always apply, starting with the node. `possible` adds the conditional ones.
    fn replacement(&self, certain: &[&Node], possible: &[&Node], target: NodeId) -> Option<Vec<Edge>> {
        let evaluates_all =
            |parts: &[&Node]| parts.iter().any(|part| part.has_any(&[self.others, self.unevaluated]));
        let others = Edge::new(self.others, "", target);
        if evaluates_all(certain) {
            return Some(Vec::new());
        } else if target == ANY {
            return Some(vec![others]);
        }
        let declared = self.declared(certain);
        if evaluates_all(possible)
            || declared != self.declared(possible)
            || declared.contains(&("contains", "", 0))
        {
            return None;
        }
        let own = self.declared(&certain[..1]);
        Some(
            declared
                .difference(&own)
                .map(|&(keyword, key, _)| Edge::new(keyword, key, ANY))
                .chain([others])
                .collect(),
        )
    }

    /// The keyword, the name or pattern, and the position of an item.
    fn declared<'a>(&self, parts: &[&'a Node]) -> BTreeSet<(&'static str, &'a str, usize)> {
        let lists =
            parts.iter().flat_map(|part| self.declaring.map(|keyword| part.edges(keyword).enumerate()));
        lists
            .flatten()
            .map(|(index, edge)| {
                (edge.keyword, edge.key.as_str(), if edge.keyword == "prefixItems" { index } else { 0 })
            })
            .collect()
    }
}
