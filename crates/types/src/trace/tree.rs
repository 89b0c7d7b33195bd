//! The order of a picture: spans below their parents, those whose parent is not here apart, and clocks that
//! disagree put right as far as cause and effect demand it.
//!
//! A span of another service than its parent's was timed by another clock. No such span begins before its
//! parent, and one that answers a call ends before the call does; where the clocks say otherwise it is moved,
//! with all below it that the same clock timed, and the difference is told.

use super::{SpanId, SpanKind, TraceSpan};
use std::collections::{BTreeMap, HashMap};

/// A line of the picture.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Row<'a> {
    /// What it shows.
    pub what: What<'a>,
    /// How many lines above it are its ancestors.
    pub depth: usize,
    /// Whether its parent has no more children below it.
    pub last: bool,
    /// Whether lines of children follow.
    pub has_children: bool,
}

/// What a line shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum What<'a> {
    /// A span.
    Span(Placed<'a>),
    /// A parent that is not here; its children follow.
    Missing(SpanId),
    /// Spans follow that are each other's ancestors, which no sound trace has.
    Circle,
}

/// A span and where it is drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placed<'a> {
    /// The span.
    pub span: &'a TraceSpan,
    /// Nanoseconds that it is drawn later (or earlier) than its clock said.
    pub shift: i128,
}

impl Placed<'_> {
    /// When it starts in the picture, in nanoseconds since the Unix epoch.
    pub fn start(&self) -> i128 {
        i128::from(self.span.start) + self.shift
    }

    /// When it ends there.
    pub fn end(&self) -> i128 {
        i128::from(self.span.end) + self.shift
    }
}

/// A trace in the order of its picture.
#[derive(Debug)]
pub struct Tree<'a> {
    /// Every span once.
    pub rows: Vec<Row<'a>>,
    /// The first start.
    pub from: i128,
    /// The last end.
    pub to: i128,
    /// How many parents are not here.
    pub missing: usize,
    /// By service and the service of its parent: the most that the former's spans were moved.
    pub skews: BTreeMap<(&'a str, &'a str), i128>,
}

impl<'a> Tree<'a> {
    /// Puts spans in order; each id is there once. Takes time and memory in proportion to their number.
    pub fn new(spans: &'a [TraceSpan]) -> Self {
        let mut order = Order::new(spans);
        let mut tree = Self {
            rows: Vec::with_capacity(spans.len()),
            from: 0,
            to: 0,
            missing: order.missing.len(),
            skews: BTreeMap::new(),
        };
        let roots = std::mem::take(&mut order.roots);
        for root in roots {
            tree.grow(&mut order, vec![root], 0);
        }
        let mut missing: Vec<_> = std::mem::take(&mut order.missing).into_iter().collect();
        missing.sort_by_cached_key(|(id, children)| {
            (children.iter().map(|child| spans[*child].start).min(), *id)
        });
        for (id, children) in missing {
            tree.rows.push(Row { what: What::Missing(id), depth: 0, last: true, has_children: true });
            tree.grow(&mut order, children, 1);
        }
        for place in 0..spans.len() {
            if !order.placed[place] {
                tree.rows.push(Row { what: What::Circle, depth: 0, last: true, has_children: true });
                tree.grow(&mut order, vec![place], 1);
            }
        }
        let placed = || tree.rows.iter().filter_map(Row::span);
        let from = placed().map(|span| span.start()).min().unwrap_or(0);
        let to = placed().map(|span| span.end()).max().unwrap_or(0);
        Self { from, to, ..tree }
    }

    /// Adds these siblings and all below them.
    fn grow(&mut self, order: &mut Order<'a>, siblings: Vec<usize>, depth: usize) {
        let mut waiting = Vec::new();
        self.push(order, siblings, depth, None, &mut waiting);
        while let Some(Waiting { place, depth, last, shift }) = waiting.pop() {
            let placed = Placed { span: &order.spans[place], shift };
            let row = self.rows.len();
            self.rows.push(Row { what: What::Span(placed), depth, last, has_children: false });
            let children = std::mem::take(&mut order.children[place]);
            let before = waiting.len();
            self.push(order, children, depth + 1, Some(placed), &mut waiting);
            self.rows[row].has_children = waiting.len() > before;
        }
    }

    fn push(
        &mut self,
        order: &mut Order<'a>,
        siblings: Vec<usize>,
        depth: usize,
        parent: Option<Placed<'a>>,
        waiting: &mut Vec<Waiting>,
    ) {
        let mut next: Vec<(usize, i128)> = Vec::with_capacity(siblings.len());
        for place in siblings {
            if !std::mem::replace(&mut order.placed[place], true) {
                next.push((place, self.shift(&order.spans[place], parent)));
            }
        }
        let spans = order.spans;
        let start = |(place, shift): &(usize, i128)| i128::from(spans[*place].start) + shift;
        next.sort_by_key(|next| (start(next), std::cmp::Reverse(spans[next.0].end), spans[next.0].span));
        let siblings = next.into_iter().rev().enumerate();
        // The last one that is pushed is the first one that is taken.
        waiting.extend(siblings.map(|(from_end, (place, shift))| Waiting {
            place,
            depth,
            last: from_end == 0,
            shift,
        }));
    }

    /// How far a span is moved for its parent's sake.
    fn shift(&mut self, span: &'a TraceSpan, parent: Option<Placed<'a>>) -> i128 {
        let Some(parent) = parent else { return 0 };
        if span.service == parent.span.service {
            return parent.shift;
        }
        let late = i128::from(span.start) - parent.start();
        let answers = span.kind == Some(SpanKind::Server)
            && matches!(parent.span.kind, Some(SpanKind::Client | SpanKind::Producer))
            && !parent.span.failed;
        let over = i128::from(span.end) - parent.end();
        let shift = match late {
            ..0 => -late,
            _ if answers && over > 0 => -over.min(late),
            _ => 0,
        };
        if shift != 0 {
            let most = self.skews.entry((&span.service, &parent.span.service)).or_default();
            if shift.abs() > most.abs() {
                *most = shift;
            }
        }
        shift
    }
}

impl<'a> Row<'a> {
    /// The span, if it shows one.
    pub fn span(&self) -> Option<Placed<'a>> {
        match self.what {
            What::Span(placed) => Some(placed),
            What::Missing(_) | What::Circle => None,
        }
    }
}

struct Waiting {
    place: usize,
    depth: usize,
    last: bool,
    shift: i128,
}

/// Parents and children, by index in `spans`.
struct Order<'a> {
    spans: &'a [TraceSpan],
    roots: Vec<usize>,
    children: Vec<Vec<usize>>,
    missing: HashMap<SpanId, Vec<usize>>,
    placed: Vec<bool>,
}

impl<'a> Order<'a> {
    fn new(spans: &'a [TraceSpan]) -> Self {
        let places: HashMap<SpanId, usize> =
            spans.iter().enumerate().map(|(place, span)| (span.span, place)).collect();
        let mut order = Self {
            spans,
            roots: Vec::new(),
            children: vec![Vec::new(); spans.len()],
            missing: HashMap::new(),
            placed: vec![false; spans.len()],
        };
        for (place, span) in spans.iter().enumerate() {
            match span.parent.map(|parent| (parent, places.get(&parent))) {
                None => order.roots.push(place),
                Some((_, Some(parent))) => order.children[*parent].push(place),
                Some((parent, None)) => order.missing.entry(parent).or_default().push(place),
            }
        }
        order.roots.sort_by_key(|place| (spans[*place].start, spans[*place].span));
        order
    }
}

#[cfg(test)]
mod tests;
