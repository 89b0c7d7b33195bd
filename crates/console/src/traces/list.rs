//! The form that opens a trace, and the recent traces of all nodes.

use super::span;
use crate::error::Error;
use crate::request::Request;
use crate::response::Response;
use crate::trace_link::{self, LIST, TARGET};
use crate::ui::{self, Column, Page, Tone};
use crate::url::Url;
use crate::{partial, record_view};
use flotilla_broker::monitor::TraceList;
use flotilla_input::trace_target::Target;
use flotilla_types::format::elapsed;
use flotilla_types::trace::TraceSpan;
use maud::{Markup, html};

const VIEW: &str = "view";
const VIEWS: [(&str, &str, TraceList); 3] = [
    ("latest", "Latest", TraceList::Latest),
    ("slowest", "Slowest", TraceList::Slowest),
    ("failed", "Failed", TraceList::Failed),
];
const COLUMNS: [Column; 5] = [
    Column::text("Operation"),
    Column::text("Duration"),
    Column::text("Subject"),
    Column::text("Node"),
    Column::text("Started (UTC)"),
];

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let current = request.params.choice(VIEW, &VIEWS.map(|(name, _, list)| (name, list)))?;
    let input = request.params.text(TARGET).unwrap_or_default().trim();
    let error = match Target::parse(input) {
        Ok(target) => return Ok(Response::Redirect(trace_link::url(target))),
        Err(message) => (!input.is_empty()).then(|| Error::invalid(message)),
    };
    let recent = request.broker.recent_traces(&request.context, current).await?;
    let views = VIEWS
        .map(|(name, label, list)| (label, Url::new(LIST).with(VIEW, name).to_string(), list == current));
    let body = html! {
        form.toolbar method="get" action=(LIST) role="search" {
            (ui::search(TARGET, "Trace ID, traceparent or topic/partition@offset", input))
            (ui::submit("Open"))
        }
        @if let Some(error) = error { div role="alert" { (error) } }
        @if !recent.missing.is_empty() { (partial::incomplete(&recent.missing, "Some traces may be missing.")) }
        (ui::panel("Recent traces", table(&recent.spans, current)).actions(ui::segments("Selection", &views)))
    };
    let page = Page::new("Traces", body)
        .summary("Sampled, slow and failed requests, rebalances and elections")
        .actions(html! { @if let Some(url) = request.jaeger_url.as_deref() { (jaeger_link(&format!("{url}/search"), "Search in Jaeger")) } });
    Ok(page.into())
}

pub(super) fn jaeger_link(url: &str, label: &str) -> Markup {
    html! { a.button href=(url) target="_blank" rel="noreferrer" { (label) } }
}

fn table(spans: &[TraceSpan], list: TraceList) -> Markup {
    match spans.iter().map(span::duration).max() {
        Some(longest) => {
            ui::table("Traces", &COLUMNS, html! { @for entry in spans { (row(entry, longest)) } })
        }
        None if list == TraceList::Failed => {
            ui::empty("No failures", "None of the recent spans that you may list has failed.")
        }
        None => ui::empty(
            "No traces",
            "Produce a record in the console, or set a topic's trace sample ratio. \
             A node retains no spans if telemetry.traces.ring_spans is 0.",
        ),
    }
}

fn row(entry: &TraceSpan, longest: i128) -> Markup {
    let (duration, tone) = (span::duration(entry), if entry.failed { Tone::Danger } else { Tone::Info });
    let name = span::attribute(entry, span::TOPIC).or_else(|| span::attribute(entry, span::GROUP));
    let subject = span::position(entry)
        .map(|position| position.to_string())
        .or_else(|| name.map(str::to_owned))
        .or_else(|| span::number(entry, "messaging.flotilla.shard").map(|shard| format!("shard {shard}")));
    html! {
        tr.record {
            th scope="row" { a href=(trace_link::url(entry.trace)) { (ui::text(&entry.name)) } }
            td { (ui::meter("Relative duration", duration as f64 / longest as f64, tone, elapsed(duration))) }
            td.wrap {
                @if let Some(subject) = &subject { (ui::text(subject)) } @else if !entry.failed { (ui::missing()) }
                @if entry.failed { div.span-error { (ui::text(&entry.error_text())) } }
            }
            td { (entry.service) }
            td.record-time { (record_view::time(span::start_ms(entry))) }
        }
    }
}
