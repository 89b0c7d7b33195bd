//! Every span is in the picture once, whatever its parents say.

use super::*;
use crate::trace::TraceId;

fn id(id: u64) -> SpanId {
    SpanId::new(id).unwrap()
}

/// A span of `service`, from and to in microseconds; a parent of 0 is none.
fn span(number: u64, parent: u64, service: &str, name: &str, (from, to): (u64, u64)) -> TraceSpan {
    TraceSpan {
        trace: TraceId::new(1).unwrap(),
        span: id(number),
        parent: SpanId::new(parent),
        name: name.to_owned(),
        kind: Some(SpanKind::Internal),
        service: service.to_owned(),
        start: from * 1_000,
        end: to * 1_000,
        attributes: Vec::new(),
        events: Vec::new(),
        links: Vec::new(),
        failed: false,
        status_message: String::new(),
    }
}

fn kind(kind: SpanKind, span: TraceSpan) -> TraceSpan {
    TraceSpan { kind: Some(kind), ..span }
}

/// Depths and ids (a parent that is not here as `?`, a circle as `o`), in order.
fn order(spans: &[TraceSpan]) -> String {
    let line = |row: &Row<'_>| match row.what {
        What::Span(placed) => format!("{}:{:x}", row.depth, placed.span.span.get()),
        What::Missing(parent) => format!("{}:?{:x}", row.depth, parent.get()),
        What::Circle => format!("{}:o", row.depth),
    };
    Tree::new(spans).rows.iter().map(line).collect::<Vec<_>>().join(" ")
}

fn bare(number: u64, parent: u64, from: u64) -> TraceSpan {
    span(number, parent, "a", "x", (from, from + 10))
}

#[test]
fn children_follow_their_parents_by_their_starts() {
    let spans = [bare(4, 2, 3), bare(3, 1, 9), bare(2, 1, 2), bare(1, 0, 1), bare(5, 2, 2)];
    assert_eq!(order(&spans), "0:1 1:2 2:5 2:4 1:3");
    let tree = Tree::new(&spans);
    let last: Vec<bool> = tree.rows.iter().map(|row| row.last).collect();
    assert_eq!(last, [true, false, false, true, true]);
    let has_children: Vec<bool> = tree.rows.iter().map(|row| row.has_children).collect();
    assert_eq!(has_children, [true, true, false, false, false]);
}

#[test]
fn a_span_without_its_parent_stands_apart() {
    let spans = [bare(1, 0, 50), bare(2, 0x99, 8), bare(3, 0x77, 5), bare(4, 0x99, 1), bare(5, 4, 2)];
    assert_eq!(order(&spans), "0:1 0:?99 1:4 2:5 1:2 0:?77 1:3");
    assert_eq!(Tree::new(&spans).missing, 2);
}

#[test]
fn circles_are_broken_once() {
    assert_eq!(order(&[bare(1, 1, 0)]), "0:o 1:1");
    assert_eq!(order(&[bare(1, 3, 0), bare(2, 1, 1), bare(3, 2, 2), bare(4, 2, 3)]), "0:o 1:1 2:2 3:3 3:4");
    assert_eq!(order(&[]), "");
}

#[test]
fn a_span_is_moved_only_where_its_parent_demands_it() {
    use SpanKind::{Client, Internal, Server};
    let shifts = |parent: TraceSpan, child: TraceSpan| {
        let spans = [parent, child];
        Tree::new(&spans).rows[1].span().unwrap().shift / 1_000
    };
    let parent = || kind(Client, span(1, 0, "a", "call", (100, 200)));
    let child = |service: &str, of: SpanKind, times| kind(of, span(2, 1, service, "answer", times));
    assert_eq!(shifts(parent(), child("b", Server, (110, 190))), 0, "within it");
    assert_eq!(shifts(parent(), child("b", Server, (40, 90))), 60, "behind");
    assert_eq!(shifts(parent(), child("b", Server, (150, 230))), -30, "ahead");
    assert_eq!(shifts(parent(), child("b", Server, (150, 500))), -50, "not before its parent");
    assert_eq!(shifts(parent(), child("b", Internal, (150, 500))), 0, "it need not be over by then");
    assert_eq!(shifts(parent(), child("a", Server, (40, 90))), 0, "the same clock");
    let failed = TraceSpan { failed: true, ..parent() };
    assert_eq!(shifts(failed, child("b", Server, (150, 230))), 0, "who gave up does not wait");
}

#[test]
fn the_most_that_two_clocks_disagree_is_told() {
    let spans = [
        span(1, 0, "a", "x", (100, 200)),
        span(2, 1, "b", "x", (40, 90)),
        span(3, 1, "b", "x", (10, 20)),
        // By a's clock again, and right.
        span(4, 2, "a", "x", (120, 130)),
    ];
    let tree = Tree::new(&spans);
    assert_eq!(tree.skews, BTreeMap::from([(("b", "a"), 90_000)]));
    let of = |number| tree.rows.iter().find_map(|row| row.span().filter(|s| s.span.span == id(number)));
    assert_eq!(of(4).map(|placed| placed.shift), Some(0));
    assert_eq!((tree.from, tree.to), (100_000, 200_000));
}
