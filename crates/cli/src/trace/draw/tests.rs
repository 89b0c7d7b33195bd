//! What the terminal shows, letter by letter.

use super::*;
use crate::trace::testing::{id, kind, produced, span, trace};
use flotilla_client::admin::TraceEvent;
use flotilla_types::time::SystemClock;
use flotilla_types::{Clock, SpanKind};

fn drawn(spans: &[TraceSpan], width: usize, verbose: bool) -> String {
    let mut out = Vec::new();
    draw(trace(), spans, Canvas { width, colours: false, verbose }, &mut out).unwrap();
    let text = String::from_utf8(out).unwrap();
    assert!(text.lines().all(|line| line.trim_end() == line), "nothing hangs over:\n{text}");
    text
}

/// Compares with what was written down, and shows both.
fn assert_drawn(spans: &[TraceSpan], (width, verbose): (usize, bool), golden: &str) {
    let text = drawn(spans, width, verbose);
    assert_eq!(text, golden, "drawn is\n{text}\nand not\n{golden}");
}

#[test]
fn a_produced_record_is_a_waterfall_over_three_nodes() {
    const GOLDEN: &str = include_str!("testdata/produced.txt");
    assert_drawn(&produced(), (100, false), GOLDEN);
    let page = include_str!("../../../../../docs/operating/observing.md");
    assert!(page.contains(GOLDEN), "the page on traces shows what is drawn:\n{GOLDEN}");
}

#[test]
fn one_span_fills_its_line() {
    let one = [span(1, 0, "flotilla-node-1", "election", (0, 0))];
    assert_drawn(&one, (100, false), include_str!("testdata/one.txt"));
}

#[test]
fn what_was_asked_for_is_told_below_each_span() {
    let parent = kind(SpanKind::Server, span(1, 0, "flotilla-node-1", "flotilla.v1.Log/Fetch", (0, 90)));
    let parent = TraceSpan {
        attributes: vec![("messaging.flotilla.bytes".to_owned(), "7".to_owned())],
        events: vec![TraceEvent {
            name: "waited".to_owned(),
            time: parent.start + 12_000,
            attributes: vec![("for".to_owned(), "records\u{1b}[2J".to_owned())],
        }],
        ..parent
    };
    let other = flotilla_types::trace::TraceId::new(7).unwrap();
    let child = TraceSpan {
        links: vec![(trace(), id(1)), (other, id(9))],
        ..span(2, 1, "flotilla-node-1", "a name that is longer than its column has room", (10, 50))
    };
    assert_drawn(&[parent, child], (80, true), include_str!("testdata/verbose.txt"));
}

#[test]
fn what_failed_is_marked_and_says_why() {
    let failed = |span: TraceSpan, error_type: &str, why: &str| TraceSpan {
        failed: true,
        attributes: vec![("error.type".to_owned(), error_type.to_owned())],
        status_message: why.to_owned(),
        ..span
    };
    let spans = [
        failed(
            span(1, 0, "flotilla-node-1", "flotilla.v1.Log/Produce", (0, 90)),
            "CORRUPT_BATCH",
            "crc is 1",
        ),
        TraceSpan { failed: true, ..span(2, 1, "flotilla-node-1", "admit", (0, 20)) },
        span(3, 1, "flotilla-node-1", "answer", (20, 90)),
    ];
    assert_drawn(&spans, (100, false), include_str!("testdata/failed.txt"));
}

#[test]
fn clocks_that_disagree_are_put_right_and_told() {
    use SpanKind::{Client, Server};
    let spans = [
        kind(Client, span(1, 0, "flotilla-node-1", "raft replicate 2", (5_000, 6_000))),
        // Five milliseconds behind: all of it is moved, and what its clock timed below it.
        kind(Server, span(2, 1, "flotilla-node-2", "raft append_entries", (0, 600))),
        span(3, 2, "flotilla-node-2", "raft fsync", (100, 500)),
        kind(Client, span(4, 0, "flotilla-node-1", "raft replicate 3", (5_000, 6_000))),
        // Ahead: it answers after the answer has arrived.
        kind(Server, span(5, 4, "flotilla-node-3", "raft append_entries", (6_500, 7_000))),
    ];
    assert_drawn(&spans, (100, false), include_str!("testdata/skew.txt"));
}

#[test]
fn a_trace_of_hours_is_drawn_and_deep_ones_stay_on_their_lines() {
    const HOUR: u64 = 3_600_000_000;
    let mut spans = vec![span(1, 0, "flotilla-client", "create orders", (0, 10))];
    spans.push(span(2, 1, "flotilla-client", "process orders", (30 * HOUR, 30 * HOUR + 500_000)));
    spans.extend((3..18).map(|n| span(n, n - 1, "flotilla-client", "below", (30 * HOUR, 30 * HOUR + n))));
    assert_drawn(&spans, (80, false), include_str!("testdata/long.txt"));
}

#[test]
fn colours_are_for_terminals() {
    let mut out = Vec::new();
    let canvas = Canvas { width: 100, colours: true, verbose: true };
    draw(trace(), &produced(), canvas, &mut out).unwrap();
    let coloured = String::from_utf8(out).unwrap();
    let mut plain = String::new();
    let mut rest = coloured.as_str();
    while let Some((before, after)) = rest.split_once('\u{1b}') {
        plain.push_str(before);
        rest = after.split_once('m').map(|(_, rest)| rest).unwrap();
    }
    plain.push_str(rest);
    assert!(coloured.len() > plain.len());
    assert_eq!(plain, drawn(&produced(), 100, true), "colours change nothing else");
}

#[test]
fn narrow_terminals_get_what_is_left() {
    for width in [0, 1, 20, 60, 100, 240, 100_000] {
        let text = drawn(&produced(), width, false);
        let longest = text.lines().map(chars).max().unwrap();
        assert!(longest <= width.clamp(80, WIDTH_MAX), "{longest} of {width}:\n{text}");
    }
}

#[test]
fn ten_thousand_spans_take_little() {
    const COUNT: u64 = 10_000;
    // As a chain, as a fan, as children of missing parents, and as a circle.
    let parents: [fn(u64) -> u64; 4] =
        [|n| n - 1, |n| u64::from(n > 1), |n| COUNT + n, |n| if n == 1 { COUNT } else { n - 1 }];
    let clock = SystemClock::new();
    for (shape, parent) in parents.into_iter().enumerate() {
        let make = |n| {
            let service = format!("flotilla-node-{}", n % 50);
            span(n, parent(n), &service, "raft fsync", (n % 977, n % 977 + n % 13))
        };
        let spans: Vec<_> = (1..=COUNT).map(make).collect();
        let begun = clock.monotonic();
        let text = drawn(&spans, 120, false);
        let took = clock.monotonic().since(begun);
        println!("figure: shape {shape}: {took:?}, {} bytes", text.len());
        assert_eq!(
            text.matches("─ raft f").count() as u64 + text.matches("\nraft f").count() as u64,
            COUNT,
            "each once, shape {shape}"
        );
        assert!(text.len() < COUNT as usize * 500, "shape {shape}: {} bytes", text.len());
    }
}
