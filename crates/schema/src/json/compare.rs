//! Checks that a reader accepts all values of a writer, and locates the changes that prevent it.
//!
//! Only the proof for the whole schema decides. The search for paths runs after a refusal.

use super::containment::Verdict;
use super::graph::{ANY, Graph, NEVER, Node, NodeId, ROOT};
use super::prove::{Prover, missing_values};
use super::view::{Segment, View};
use super::{Schema, close, emit};
use crate::compatibility::{Report, Strictness};
use crate::error::field_segment;
use crate::limits::DEPTH_MAX;
use std::collections::BTreeSet;

const UNIONS: [&str; 2] = ["anyOf", "oneOf"];

pub(crate) fn compare(reader: &Schema, writer: &Schema, report: &mut Report<'_>) {
    let (mut graph, written) = match report.strictness {
        Strictness::Lenient => close::close(&writer.graph),
        Strictness::Strict => (writer.graph.clone(), ROOT),
    };
    let read = graph.append(&reader.graph);
    let mut prover = Prover::new(&graph);
    // The library may decide the original where it cannot decide the closed copy.
    if prover.covers(read, written) == Verdict::Covered
        || (written != ROOT && Prover::new(&graph).covers(read, ROOT) == Verdict::Covered)
    {
        return;
    }
    let mut search = Search { graph: &graph, prover, report, seen: BTreeSet::new(), found: 0 };
    search.explain(read, written, "$", 0);
    if search.prover.is_exhausted() {
        search.add("$", "cannot prove compatibility: the schemas are too complex to compare".to_owned());
    } else if search.found == 0 {
        search.add_unlocated(read, "$", Verdict::Undecided);
    }
}

struct Search<'a, 'r, 'c> {
    graph: &'a Graph,
    prover: Prover<'a>,
    report: &'r mut Report<'c>,
    /// A shared definition is reported at the first path that uses it.
    seen: BTreeSet<(NodeId, NodeId)>,
    found: usize,
}

impl<'a> Search<'a, '_, '_> {
    /// Reports the changes at or below `path`, and returns whether the pair is incompatible.
    fn explain(&mut self, reader: NodeId, writer: NodeId, path: &str, depth: usize) -> bool {
        let (reader, writer) = (self.graph.unwrap_aliases(reader), self.graph.unwrap_aliases(writer));
        let verdict = self.prover.covers(reader, writer);
        if verdict == Verdict::Covered || self.prover.is_exhausted() {
            return verdict != Verdict::Covered;
        }
        let (reader_role, writer_role) = self.report.roles();
        if reader == NEVER {
            self.add(path, format!("allowed by {writer_role}, but not by {reader_role}"));
        } else if writer == ANY {
            self.add(path, format!("{writer_role} allows any value here, but {reader_role} does not"));
        } else if self.seen.insert((reader, writer)) {
            let before = self.found;
            let pairs = if depth < DEPTH_MAX { self.split(reader, writer, path) } else { Vec::new() };
            let mut is_located = self.found > before;
            for (reader, writer, segment) in pairs {
                is_located |= self.explain(reader, writer, &extend(path, segment), depth + 1);
            }
            if !is_located {
                self.add_unlocated(reader, path, verdict);
            }
        }
        true
    }

    /// Reports the reader's own assertions, and returns the pairs of subschemas to compare.
    fn split(
        &mut self,
        reader: NodeId,
        writer: NodeId,
        path: &str,
    ) -> Vec<(NodeId, NodeId, Option<Segment<'a>>)> {
        let (read, written) = (self.prover.view(reader), self.prover.view(writer));
        let node = read.parts[0];
        let mut branches: Vec<_> = UNIONS
            .iter()
            .flat_map(|keyword| written.parts[0].edges(keyword))
            .map(|edge| edge.target)
            .collect();
        if branches.is_empty() {
            branches.push(writer);
        } else if written.parts[0].assertions.is_empty() && written.parts[0].edges.len() == branches.len() {
            return branches.into_iter().map(|branch| (reader, branch, None)).collect();
        }
        self.assertions(node, &written, path);
        let mut pairs: Vec<_> = node
            .edges
            .iter()
            .filter(|edge| edge.is_conjunct())
            .map(|edge| (edge.target, writer, None))
            .collect();
        for (keyword, branch) in
            branches.into_iter().flat_map(|branch| UNIONS.map(|keyword| (keyword, branch)))
        {
            match self.prover.overlapping(node, keyword, branch).as_deref() {
                Some(&[only]) => pairs.push((only, branch, None)),
                Some([]) if node.has_any(&[keyword]) => {
                    let ((role, _), values) = (
                        self.report.roles(),
                        emit::selector(self.graph, &self.graph.nodes[self.graph.unwrap_aliases(branch)]),
                    );
                    self.add(path, format!("the {keyword} of {role} has no branch for {values}"));
                }
                _ if self.prover.is_exhausted() => break,
                _ => {}
            }
        }
        let children = self.prover.child_pairs(&read, &written).into_iter().flatten();
        pairs.extend(children.map(|(read, written, segment)| (read, written, Some(segment))));
        pairs
    }

    fn assertions(&mut self, reader: &Node, writer: &View<'a>, path: &str) {
        let (reader_role, writer_role) = self.report.roles();
        for (keyword, value) in &reader.assertions {
            if self.prover.implies(writer, keyword, value) || self.prover.is_exhausted() {
                continue;
            }
            match (keyword.as_str(), writer.parts.iter().find_map(|part| part.assertions.get(keyword))) {
                ("required", _) => {
                    for name in reader.required().filter(|name| !writer.required.contains(name)) {
                        self.add(
                            &(path.to_owned() + &field_segment(name)),
                            format!("required by {reader_role}, but not by {writer_role}"),
                        );
                    }
                }
                ("enum", Some(written)) => {
                    let missing = missing_values(value, written);
                    self.add(path, format!("the enum of {reader_role} lacks {}", missing.join(", ")));
                }
                (_, Some(written)) => {
                    self.found += 1;
                    self.report.changed(path, keyword, value, written);
                }
                (_, None) => self.add(path, format!("only {reader_role} has {keyword} {value}")),
            }
        }
    }

    fn add_unlocated(&mut self, reader: NodeId, path: &str, verdict: Verdict) {
        let (reader_role, writer_role) = self.report.roles();
        let keywords: BTreeSet<_> = self.graph.nodes[reader].edges.iter().map(|edge| edge.keyword).collect();
        let hint = if keywords.is_empty() {
            String::new()
        } else {
            format!("; check {}", Vec::from_iter(keywords).join(", "))
        };
        let message = match verdict {
            Verdict::Rejected => format!("{reader_role} rejects values that {writer_role} allows{hint}"),
            _ => format!("cannot prove that {reader_role} accepts all values of {writer_role}{hint}"),
        };
        self.add(path, message);
    }

    fn add(&mut self, path: &str, message: String) {
        self.found += 1;
        self.report.add(path, message);
    }
}

fn extend(path: &str, segment: Option<Segment<'_>>) -> String {
    match segment {
        None => path.to_owned(),
        Some(Segment::Property(name)) => format!("{path}{}", field_segment(name)),
        Some(Segment::Pattern(pattern)) => format!("{path}[/{pattern}/]"),
        Some(Segment::OtherProperties) => format!("{path}.*"),
        Some(Segment::Item(index)) => format!("{path}[{index}]"),
        Some(Segment::OtherItems) => format!("{path}[*]"),
    }
}
