//! Proves that one subschema accepts all values of another.
//!
//! Each goal has alternatives, and each alternative is a list of smaller goals that together imply it. A goal holds until
//! all of its alternatives have failed, so a recursive schema may assume its own goal. That is sound because every cycle
//! descends into a property or an item. The library decides assertions, and small goals whose alternatives have failed.

use super::containment::{self, Verdict};
use super::cost::{self, KeywordCosts};
use super::emit::{self, Purpose};
use super::graph::{ANY, Edge, Graph, NEVER, Node, NodeId, strings};
use super::keywords::members;
use super::view::{ChildPair, Patterns, View};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// A step is roughly one edge or one byte of a subschema. At the limit, all open goals fail.
const STEPS_MAX: usize = 8_000_000;
const STEPS_PER_GOAL: usize = 16;
const STEPS_PER_LIBRARY_CALL: usize = 1000;
/// The library's time is quadratic in the length of lists such as `enum`.
const LIBRARY_INPUT_MAX_BYTES: usize = 16 << 10;
const SQUARE_BYTES_PER_STEP: usize = 512;
/// Differences have their own limit, because their estimate is a worst case. Beyond it, the proof continues, and the
/// library gets only small differences.
const DIFFERENCE_STEPS_MAX: usize = 8_000_000;
const SMALL_DIFFERENCE_STEPS_MAX: usize = 4096;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Goal {
    /// The first node accepts all values of the second.
    Covers(NodeId, NodeId),
    /// The same, for only the `anyOf` or `oneOf` of the first node.
    Union(NodeId, &'static str, NodeId),
    /// Both nodes have the same structure.
    Same(NodeId, NodeId),
}

struct State {
    verdict: Verdict,
    /// The alternatives that have not been tried, or `None` before the first attempt.
    remaining: Option<std::vec::IntoIter<Vec<Goal>>>,
    attempt: usize,
    /// The goals that rely on this one, with the attempt in which they did.
    dependents: Vec<(Goal, usize)>,
}

pub(super) struct Prover<'a> {
    graph: &'a Graph,
    goals: BTreeMap<Goal, State>,
    /// Goals that need a new alternative, unless they have moved past the given attempt.
    pending: Vec<(Goal, usize)>,
    views: BTreeMap<NodeId, Rc<View<'a>>>,
    patterns: Patterns<'a>,
    keyword_costs: KeywordCosts,
    /// The library's verdicts, by the text of the reader and the writer.
    verdicts: BTreeMap<[String; 2], Verdict>,
    steps: usize,
    difference_steps: usize,
}

impl<'a> Prover<'a> {
    pub fn new(graph: &'a Graph) -> Self {
        Self {
            graph,
            goals: BTreeMap::new(),
            pending: Vec::new(),
            views: BTreeMap::new(),
            patterns: Patterns::default(),
            keyword_costs: KeywordCosts::default(),
            verdicts: BTreeMap::new(),
            steps: 0,
            difference_steps: 0,
        }
    }

    pub fn covers(&mut self, reader: NodeId, writer: NodeId) -> Verdict {
        let root = Goal::Covers(reader, writer);
        self.state(root);
        while let Some((goal, attempt)) = self.pending.pop() {
            if self.goals[&goal].attempt == attempt {
                self.advance(goal);
            }
        }
        self.goals[&root].verdict
    }

    pub fn is_exhausted(&self) -> bool {
        self.steps > STEPS_MAX
    }

    pub fn view(&mut self, id: NodeId) -> Rc<View<'a>> {
        let view = self
            .views
            .entry(id)
            .or_insert_with(|| Rc::new(View::new(self.graph, self.graph.unwrap_aliases(id))));
        self.steps += view.size;
        Rc::clone(view)
    }

    /// `None` at the step limit.
    pub fn child_pairs(&mut self, reader: &View<'a>, writer: &View<'a>) -> Option<Vec<ChildPair<'a>>> {
        let passes = 1 + reader.parts[0].edges("patternProperties").count();
        self.spend((reader.size + writer.size * passes) * writer.lookup_cost())?;
        Some(reader.child_pairs(writer, &self.patterns))
    }

    /// The branches of a union that may match a value of the writer. `None` at the step limit.
    pub fn overlapping(&mut self, union: &Node, keyword: &str, writer: NodeId) -> Option<Vec<NodeId>> {
        let (writer, mut found) = (self.view(writer), Vec::new());
        for edge in union.edges(keyword) {
            found.extend(self.may_overlap(edge.target, &writer)?.then_some(edge.target));
        }
        Some(found)
    }

    fn may_overlap(&mut self, branch: NodeId, writer: &View<'a>) -> Option<bool> {
        let branch = self.view(branch);
        self.spend(
            branch.required.len() * writer.lookup_cost() + writer.required.len() * branch.lookup_cost(),
        )?;
        if branch.is_disjoint(writer, &self.patterns) {
            return Some(false);
        }
        let Some(keyword) =
            ["oneOf", "anyOf"].into_iter().find(|keyword| branch.parts[0].has_any(&[keyword]))
        else {
            return Some(true);
        };
        for edge in branch.parts[0].edges(keyword) {
            if self.may_overlap(edge.target, writer)? {
                return Some(true);
            }
        }
        Some(false)
    }

    /// Whether the writer's assertions imply one assertion of the reader.
    pub fn implies(&mut self, writer: &View<'a>, keyword: &str, value: &Value) -> bool {
        let written = || writer.parts.iter().filter_map(|part| part.assertions.get(keyword));
        if self.spend(value.to_string().len()).is_none() {
            return false;
        } else if written().any(|written| written == value) {
            return true;
        }
        let is_subset = match keyword {
            "required" => strings(value).all(|name| writer.required.contains(name)),
            "enum" => written().next().is_some_and(|written| missing_values(value, written).is_empty()),
            _ => false,
        };
        if is_subset {
            return true;
        }
        // The library would expand each dependency into two cases.
        if keyword == "dependentRequired" {
            return members(value).all(|(name, others)| {
                let known: BTreeSet<_> = written().flat_map(|written| strings(&written[name])).collect();
                strings(others).all(|other| known.contains(other) || writer.required.contains(other))
            });
        }
        let mut parts: Vec<_> = writer.parts.iter().map(|part| part.assertions.clone()).collect();
        for (part, node) in parts.iter_mut().zip(&writer.parts) {
            part.remove("dependentRequired");
            // The library would refuse the whole schema.
            if self.graph.has_lookaround(node) {
                part.remove("pattern");
            }
        }
        let assertions = json!({ "allOf": parts });
        let mut holds = |value: &Value| {
            self.call_library(&json!({ keyword: value }), &assertions, 0, 0) == Some(Verdict::Covered)
        };
        // The library's time is cubic in the number of missing names.
        if keyword == "required" {
            return strings(value).all(|name| writer.required.contains(name) || holds(&json!([name])));
        }
        holds(value)
    }

    fn state(&mut self, goal: Goal) -> &mut State {
        self.goals.entry(goal).or_insert_with(|| {
            self.steps += STEPS_PER_GOAL;
            self.pending.push((goal, 0));
            State { verdict: Verdict::Covered, remaining: None, attempt: 0, dependents: Vec::new() }
        })
    }

    /// Moves a goal to its next alternative. If it fails instead, so do the alternatives that rely on it.
    fn advance(&mut self, goal: Goal) {
        let mut remaining =
            self.state(goal).remaining.take().unwrap_or_else(|| self.alternatives(goal).into_iter());
        let holds = |goal: &Goal| self.goals.get(goal).is_none_or(|state| state.verdict == Verdict::Covered);
        let next = remaining.find(|subgoals| subgoals.iter().all(holds));
        let verdict = match (&next, goal) {
            (Some(_), _) => Verdict::Covered,
            (None, Goal::Covers(reader, writer)) => {
                self.decide_small(reader, writer).unwrap_or(Verdict::Undecided)
            }
            (None, _) => Verdict::Undecided,
        };
        let state = self.state(goal);
        let attempt = state.attempt + 1;
        (state.verdict, state.remaining, state.attempt) = (verdict, Some(remaining), attempt);
        if verdict != Verdict::Covered {
            let dependents = std::mem::take(&mut state.dependents);
            self.pending.extend(dependents);
        }
        for subgoal in next.into_iter().flatten() {
            self.state(subgoal).dependents.push((goal, attempt));
        }
    }

    fn alternatives(&mut self, goal: Goal) -> Vec<Vec<Goal>> {
        let graph = self.graph;
        match goal {
            _ if self.is_exhausted() => Vec::new(),
            Goal::Same(first, second) => self.same(first, second).into_iter().collect(),
            Goal::Union(reader, keyword, writer) => self.union(reader, keyword, writer),
            Goal::Covers(reader, writer) => {
                match (graph.unwrap_aliases(reader), graph.unwrap_aliases(writer)) {
                    (ANY, _) | (_, NEVER) => vec![Vec::new()],
                    (read, written) if (read, written) != (reader, writer) => {
                        vec![vec![Goal::Covers(read, written)]]
                    }
                    _ => {
                        let parts = graph.nodes[writer]
                            .edges
                            .iter()
                            .filter(|edge| edge.is_conjunct())
                            .map(|edge| edge.target);
                        let mut all: Vec<_> = [writer]
                            .into_iter()
                            .chain(parts.clone())
                            .map(|part| vec![Goal::Same(reader, part)])
                            .collect();
                        all.extend(self.by_keyword(reader, writer));
                        all.extend(by_branch(&self.view(writer), |branch| Goal::Covers(reader, branch)));
                        // `by_keyword` uses only the first part that has a keyword such as `if`.
                        all.extend(parts.map(|part| vec![Goal::Covers(reader, part)]));
                        all
                    }
                }
            }
        }
    }

    fn same(&mut self, first: NodeId, second: NodeId) -> Option<Vec<Goal>> {
        let graph = self.graph;
        let [first, second] =
            [first, second].map(|id| graph.unwrap_aliases(graph.nodes[id].original.unwrap_or(id)));
        let (a, b) = (&graph.nodes[first], &graph.nodes[second]);
        self.spend(a.edges.len())?;
        let is_equal = (first == NEVER) == (second == NEVER) && a.assertions == b.assertions;
        is_equal.then(|| same_edges(a, b, |_| true))?
    }

    fn union(&mut self, reader: NodeId, keyword: &'static str, writer: NodeId) -> Vec<Vec<Goal>> {
        let (node, written) = (&self.graph.nodes[reader], self.view(writer));
        let mut all = Vec::from_iter(
            written
                .part_with(keyword)
                .and_then(|part| same_edges(node, part, |edge| edge.keyword == keyword)),
        );
        all.extend(by_branch(&written, |branch| Goal::Union(reader, keyword, branch)));
        let branches = self
            .overlapping(node, keyword, writer)
            .filter(|branches| keyword == "anyOf" || branches.len() == 1);
        all.extend(branches.into_iter().flatten().map(|branch| vec![Goal::Covers(branch, writer)]));
        all
    }

    /// The goals under which the writer satisfies each keyword of the reader.
    fn by_keyword(&mut self, reader: NodeId, writer: NodeId) -> Option<Vec<Goal>> {
        let (read, written) = (self.view(reader), self.view(writer));
        let node = read.parts[0];
        if reader == NEVER
            || !node.assertions.iter().all(|(keyword, value)| self.implies(&written, keyword, value))
        {
            return None;
        }
        let mut goals: Vec<_> = self
            .child_pairs(&read, &written)?
            .into_iter()
            .map(|(read, written, _)| Goal::Covers(read, written))
            .collect();
        let dependent: BTreeMap<_, _> = written
            .parts
            .iter()
            .flat_map(|part| part.edges("dependentSchemas"))
            .map(|edge| (&edge.key, edge.target))
            .collect();
        for &Edge { keyword, ref key, target } in &node.edges {
            let counterpart = |with| written.part_with(with)?.child(keyword);
            goals.push(match keyword {
                "$ref" | "allOf" => Goal::Covers(target, writer),
                "anyOf" | "oneOf" => Goal::Union(reader, keyword, writer),
                "not" => Goal::Covers(counterpart(keyword)?, target),
                "if" => Goal::Same(target, counterpart(keyword)?),
                "then" | "else" => Goal::Covers(target, counterpart("if").unwrap_or(writer)),
                "dependentSchemas" => Goal::Covers(target, dependent.get(key).copied().unwrap_or(writer)),
                "propertyNames" => Goal::Covers(target, counterpart(keyword)?),
                "contains" => {
                    let has_same_bounds = |part: &&Node| {
                        ["minContains", "maxContains"]
                            .iter()
                            .all(|&bound| part.assertions.get(bound) == node.assertions.get(bound))
                    };
                    Goal::Same(target, written.part_with(keyword).filter(has_same_bounds)?.child(keyword)?)
                }
                "properties" | "patternProperties" | "additionalProperties" | "prefixItems" | "items" => {
                    continue;
                }
                _ => return None,
            });
        }
        Some(goals)
    }

    fn decide_small(&mut self, reader: NodeId, writer: NodeId) -> Option<Verdict> {
        let unwrapped = (self.graph.unwrap_aliases(reader), self.graph.unwrap_aliases(writer));
        if unwrapped != (reader, writer) {
            return None;
        }
        self.spend(STEPS_PER_GOAL)?;
        let (read, written) =
            (cost::of_structure(self.graph, reader)?, cost::of_structure(self.graph, writer)?);
        let difference_steps = cost::of_difference(&read, &written)?;
        let [reader, writer] = [reader, writer].map(|id| emit::document(self.graph, id, Purpose::Comparison));
        self.call_library(&reader, &writer, read.steps + written.steps, difference_steps)
    }

    fn call_library(
        &mut self,
        reader: &Value,
        writer: &Value,
        structure_steps: usize,
        difference_steps: usize,
    ) -> Option<Verdict> {
        let texts = [reader, writer].map(Value::to_string);
        let bytes = texts[0].len() + texts[1].len();
        self.spend(bytes).filter(|()| bytes <= LIBRARY_INPUT_MAX_BYTES)?;
        if let Some(&verdict) = self.verdicts.get(&texts) {
            return Some(verdict);
        }
        if self.difference_steps > DIFFERENCE_STEPS_MAX && difference_steps > SMALL_DIFFERENCE_STEPS_MAX {
            return None;
        }
        let steps = structure_steps + self.keyword_costs.of(reader) + self.keyword_costs.of(writer);
        // One expensive pair must leave steps for locating the breaking changes.
        if steps > STEPS_MAX / 2 {
            return None;
        }
        self.spend(STEPS_PER_LIBRARY_CALL + steps + bytes * bytes / SQUARE_BYTES_PER_STEP)?;
        self.difference_steps += difference_steps;
        let verdict = containment::covers(reader, writer);
        self.verdicts.insert(texts, verdict);
        Some(verdict)
    }

    fn spend(&mut self, steps: usize) -> Option<()> {
        self.steps = self.steps.saturating_add(steps);
        (!self.is_exhausted()).then_some(())
    }
}

/// The values of the writer's `enum` that the reader's does not list, as JSON.
pub(super) fn missing_values(reader: &Value, writer: &Value) -> Vec<String> {
    let [accepted, written] =
        [reader, writer].map(|list| list.as_array().into_iter().flatten().map(Value::to_string));
    let accepted: BTreeSet<_> = accepted.collect();
    written.filter(|value| !accepted.contains(value)).collect()
}

/// One alternative for each union of the writer, with a goal for each of its branches.
fn by_branch(writer: &View<'_>, goal: impl Fn(NodeId) -> Goal) -> Vec<Vec<Goal>> {
    let unions = writer.parts.iter().flat_map(|part| ["anyOf", "oneOf"].map(|keyword| part.edges(keyword)));
    unions
        .map(|branches| branches.map(|edge| goal(edge.target)).collect::<Vec<_>>())
        .filter(|goals| !goals.is_empty())
        .collect()
}

fn same_edges(first: &Node, second: &Node, selects: impl Fn(&&Edge) -> bool) -> Option<Vec<Goal>> {
    let [first, second] = [first, second].map(|node| node.edges.iter().filter(&selects));
    let [first_labels, second_labels] =
        [first.clone(), second.clone()].map(|edges| edges.map(|edge| (edge.keyword, &edge.key)));
    first_labels
        .eq(second_labels)
        .then(|| first.zip(second).map(|(a, b)| Goal::Same(a.target, b.target)).collect())
}
