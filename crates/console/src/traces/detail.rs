//! The page of one trace, or of one record's traces.

use super::find::{Found, find};
use super::{list, notices, span, stages, waterfall};
use crate::error::Error;
use crate::request::Request;
use crate::response::Response;
use crate::trace_link::{self, GROUP, LIST, TARGET};
use crate::ui::{self, Page, Tone};
use crate::{group_page, record_view, topic_page};
use flotilla_input::trace_target::{RecordPosition, Target};
use flotilla_types::format::elapsed;
use flotilla_types::plural::counted;
use flotilla_types::shell;
use flotilla_types::trace::tree::Tree;
use flotilla_types::trace::{TraceSpan, correlation_ids};
use maud::{Markup, html};
use std::collections::BTreeSet;

/// A batch can have one for each record.
const CORRELATION_IDS_MAX: usize = 4;

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let target = request.params.required_with(TARGET, Target::parse)?;
    let found = find(request, &target).await?;
    let (title, record) = match &target {
        Target::Trace(trace) => (format!("Trace {:.8}", trace.to_string()), None),
        Target::Record(position) => (format!("Trace of {position}"), Some(position)),
    };
    let spans = &found.collected.spans;
    let tree = Tree::new(spans);
    let content = if spans.is_empty() {
        notices::no_spans(&found)
    } else {
        let command = ui::command(&shell::command("trace", &[argument(&target, &found).as_str()], &[]));
        let waterfall = waterfall::panel(request, &tree, command)?;
        html! { (stages::panel(spans, record, request.params.text(GROUP))) (waterfall) }
    };
    let body = html! { (notices::all(&found.collected, &tree)) (content) (identifiers(request, &found)) };
    let mut page = Page::new(title, body).crumb("Traces", LIST).actions(actions(request, &found, record));
    if let Some(first) = spans.first() {
        page = page.summary(summary(first, spans, &tree));
    }
    if spans.iter().any(|span| span.failed) {
        page = page.status(ui::badge(Tone::Danger, "Has errors"));
    }
    Ok(page.into())
}

/// The CLI may need to read a record to find its trace.
fn argument(target: &Target, found: &Found) -> String {
    match (&found.record, found.collected.spans.first()) {
        (Some(Err(_)), Some(first)) => first.trace.to_string(),
        _ => target.to_string(),
    }
}

fn summary(first: &TraceSpan, spans: &[TraceSpan], tree: &Tree<'_>) -> Markup {
    let nodes: BTreeSet<_> = spans.iter().map(|span| &span.service).collect();
    html! {
        (elapsed(tree.to - tree.from)) " · " (counted(spans.len(), "span")) " on " (counted(nodes.len(), "node"))
        " · started " (record_view::time(span::start_ms(first))) " UTC"
    }
}

fn actions(request: &Request, found: &Found, record: Option<&RecordPosition>) -> Markup {
    // The trace in the header may not have been sampled.
    let has_spans = |trace| found.collected.spans.iter().any(|span| span.trace == trace);
    let trace = found.traces.iter().find(|trace| has_spans(**trace)).or(found.traces.first());
    html! {
        @if let (Some(at), Some(Ok(_))) = (record, &found.record) {
            a.button href=(topic_page::record_url(topic_page::RECORD, &at.topic, at.partition, at.offset)) { "View record" }
        }
        @if let (Some(url), Some(trace)) = (request.jaeger_url.as_deref(), trace) {
            (list::jaeger_link(&format!("{url}/trace/{trace}"), "Open in Jaeger"))
        }
    }
}

fn identifiers(request: &Request, found: &Found) -> Markup {
    let topics: BTreeSet<_> =
        found.collected.spans.iter().filter_map(span::position).map(|at| at.topic).collect();
    let (ids, unrelated) = (correlation_ids(&found.collected.spans), found.collected.unrelated);
    let items = html! {
        @for (label, trace) in ["Trace ID", "Trace ID of the batch"].into_iter().zip(&found.traces) {
            (ui::property(label, html! { a.record-field href=(trace_link::url(trace)) { (trace.to_string()) } }))
        }
        @if !topics.is_empty() { (ui::property("Topic", group_page::topic_links(request, topics.iter()))) }
        @for id in ids.iter().take(CORRELATION_IDS_MAX) {
            (ui::property("Correlation ID", record_view::field(Some(id.as_bytes()))))
        }
        @if ids.len() > CORRELATION_IDS_MAX { (ui::property("Further correlation IDs", ids.len() - CORRELATION_IDS_MAX)) }
        @if unrelated > 0 {
            (ui::property("Not shown", format!("{} of other records. Open the trace by its ID to include them.", counted(unrelated, "span"))))
        }
    };
    html! { @if !found.traces.is_empty() { (ui::panel("Identifiers", ui::properties(items))) } }
}
