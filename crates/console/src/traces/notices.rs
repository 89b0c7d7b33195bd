//! Reports a trace's errors, and explains why spans are missing or shifted.

use super::find::Found;
use super::span;
use crate::ui::{self, Tone};
use crate::{partial, record_view, trace_link};
use flotilla_broker::monitor::{SPANS_PER_NODE, TraceSpans};
use flotilla_types::format::elapsed;
use flotilla_types::plural::counted;
use flotilla_types::trace::tree::Tree;
use flotilla_types::trace::{TRACEPARENT, TraceSpan};
use maud::{Markup, Render, html};

const ERRORS_MAX: usize = 5;

pub(super) fn all(collected: &TraceSpans, tree: &Tree<'_>) -> Markup {
    html! {
        @if !collected.missing.is_empty() { (partial::incomplete(&collected.missing, "Some spans may be missing.")) }
        (errors(&collected.spans))
        @if let Some(first) = collected.spans.first() {
            (notice(Tone::Warning, "The trace may be incomplete", losses(collected, Some(first))))
        }
        (notice(Tone::Info, "Clock skew", skews(tree)))
        (notice(Tone::Info, "Linked batches", batches(collected)))
    }
}

/// Replaces the waterfall.
pub(super) fn no_spans(found: &Found) -> Markup {
    let cause = match &found.record {
        None => "The trace was not sampled, or its spans are no longer in memory.".to_owned(),
        Some(Err(error)) => format!("The record cannot be read: {}.", error.failure.message),
        Some(Ok(record)) => match trace_link::context(record) {
            Some(context) if context.sampled => {
                "The record was sampled, but its spans are no longer in memory or exceeded the rate limit."
            }
            Some(_) => "The producer did not sample this record.",
            None if record.headers.iter().any(|header| header.key == TRACEPARENT) => {
                "The record's traceparent header is malformed."
            }
            None => "The record has no traceparent header, and no node has the request that appended it.",
        }
        .to_owned(),
    };
    let body = html! {
        p { (ui::text(&cause)) }
        (losses(&found.collected, None))
        p {
            "Nodes trace the requests that clients sample, slow and failed requests, and the fraction "
            code { "trace_sample_ratio" } " of a topic's other batches. A node retains its latest "
            code { "telemetry.traces.ring_spans" } " spans until it restarts. A collector such as Jaeger retains them longer."
        }
    };
    ui::panel("Spans", ui::empty("No spans found", body)).render()
}

fn notice(tone: Tone, title: &str, body: Markup) -> Markup {
    if body.0.is_empty() { body } else { ui::notice(tone, title, body) }
}

fn errors(spans: &[TraceSpan]) -> Markup {
    let failed: Vec<_> = spans.iter().filter(|span| span.failed).collect();
    let body = html! {
        @for entry in failed.iter().take(ERRORS_MAX) {
            p { (ui::text(&entry.name)) " on " (entry.service) ": " (ui::text(&entry.error_text())) }
        }
    };
    notice(Tone::Danger, &format!("{} failed", counted(failed.len(), "span")), body)
}

/// Evictions from before the `first` span are not reported.
fn losses(collected: &TraceSpans, first: Option<&TraceSpan>) -> Markup {
    html! {
        @for (node, time) in &collected.evicted_before {
            @if first.is_none_or(|first| *time >= span::start_ms(first)) {
                p { "Node " (node.get()) " has evicted spans older than " (record_view::time(*time)) " UTC." }
            }
        }
        @for node in &collected.disabled {
            p { "Node " (node.get()) " retains no spans, because " code { "telemetry.traces.ring_spans" } " is 0." }
        }
        @if collected.truncated > 0 {
            p {
                "This page omits " (counted(collected.truncated, "span")) ", because it loads at most "
                (ui::number(SPANS_PER_NODE as u64)) " from each node. " code { "flotilla trace" } " shows all of them."
            }
        }
    }
}

fn skews(tree: &Tree<'_>) -> Markup {
    html! {
        @for ((node, other), shift) in &tree.skews {
            p {
                "The clock of " (node) " is at least " (elapsed(shift.abs()))
                @if *shift > 0 { " behind" } @else { " ahead of" }
                " that of " (other) ". Spans marked with ~ were shifted."
            }
        }
    }
}

fn batches(collected: &TraceSpans) -> Markup {
    html! {
        @for trace in &collected.batches {
            p { "Records of this trace were appended in trace " a.record-field href=(trace_link::url(trace)) { (trace.to_string()) } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_broker::monitor::NodeFailure;
    use flotilla_types::NodeId;
    use flotilla_types::trace::{SpanId, TraceId};

    #[test]
    fn skewed_and_outdated_nodes_are_named() {
        let on_node = |node: u64, start: u64| TraceSpan {
            trace: TraceId::new(1).unwrap(),
            span: SpanId::new(node).unwrap(),
            parent: SpanId::new(node - 1),
            name: "apply".to_owned(),
            kind: None,
            service: format!("node {node}"),
            start,
            end: start + 10,
            attributes: Vec::new(),
            events: Vec::new(),
            links: Vec::new(),
            failed: false,
            status_message: String::new(),
        };
        let collected = TraceSpans {
            spans: vec![on_node(2, 0), on_node(1, 5_000_000)],
            missing: [(NodeId(3), NodeFailure::NeedsUpgrade)].into(),
            ..TraceSpans::default()
        };
        let text = all(&collected, &Tree::new(&collected.spans)).into_string();
        for part in ["node 2 is at least 5.00ms behind that of node 1", "Node 3 needs an upgrade"] {
            assert!(text.contains(part), "{text}");
        }
    }
}
