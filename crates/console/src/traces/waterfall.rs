//! The waterfall: a bar for each span, below its parent. A row expands to the span's attributes, events and links.

use super::scale::{Interval, Scale};
use super::span;
use crate::error::Error;
use crate::listing::Listing;
use crate::request::Request;
use crate::trace_link;
use crate::ui::{self, Icon};
use flotilla_types::format::elapsed;
use flotilla_types::trace::TraceSpan;
use flotilla_types::trace::tree::{Placed, Row, Tree, What};
use maud::{Markup, Render, html};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

const AXIS: &str = "axis";
const TICKS_PERCENT: [f64; 5] = [0.0, 25.0, 50.0, 75.0, 100.0];
const INDENT_MAX: usize = 10;
const COLORS: usize = 5;
/// The attributes that distinguish spans of the same name, each with its prefix.
const CAPTIONS: [(&str, &str); 5] = [
    (span::OFFSET, "@"),
    ("messaging.batch.message_count", "batch of "),
    (span::GROUP, ""),
    ("messaging.flotilla.attempt", "attempt "),
    ("messaging.flotilla.outcome", ""),
];

struct Waterfall<'a> {
    /// The start of the trace. Displayed times are relative to it.
    origin: i128,
    scale: Scale,
    /// By service.
    colors: BTreeMap<&'a str, usize>,
}

pub(super) fn panel(request: &Request, tree: &Tree<'_>, command: Markup) -> Result<Markup, Error> {
    let is_linear = request.params.choice(AXIS, &[("compressed", false), ("linear", true)])?;
    let listing = Listing::<Row<'_>>::new(request, &[("tree", |_, _| Ordering::Equal)])?;
    let (rows, pagination) = listing.page(chronological(tree));
    let scale = Scale::new(rows.iter().filter_map(|row| row.span()).flat_map(work).collect());
    let has_gaps = !scale.gaps().is_empty();
    let services: BTreeSet<_> =
        tree.rows.iter().filter_map(Row::span).map(|placed| placed.span.service.as_str()).collect();
    let waterfall = Waterfall {
        origin: tree.from,
        scale: if is_linear { scale.linear() } else { scale },
        colors: services.into_iter().zip((1..=COLORS).cycle()).collect(),
    };
    let body = html! { div.waterfall { (waterfall.axis()) @for row in &rows { (waterfall.row(row)) } } };
    let mut panel = ui::panel("Spans", body)
        .footer(html! { (command) @if rows.len() < tree.rows.len() { (pagination) } });
    if has_gaps {
        let link = |value: &str| request.url.clone().with(AXIS, value).to_string();
        let links = [("Compressed", link("compressed"), !is_linear), ("Linear", link("linear"), is_linear)];
        let note = if is_linear { "" } else { "Shaded periods are not to scale" };
        panel = panel.note(note).actions(ui::segments("Time axis", &links));
    }
    Ok(panel.render())
}

/// All deliveries of a record start at its commit, so they and their settlements are ordered by end time instead.
fn chronological<'t, 'a>(tree: &'t Tree<'a>) -> Vec<&'t Row<'a>> {
    let is_record_leaf = |row: &Row<'_>| {
        !row.has_children
            && row.span().is_some_and(|placed| span::attribute(placed.span, span::OFFSET).is_some())
    };
    let mut rows: Vec<&Row<'a>> = tree.rows.iter().collect();
    for siblings in rows.chunk_by_mut(|a, b| a.depth == b.depth && is_record_leaf(a) && is_record_leaf(b)) {
        siblings.sort_by_key(|row| row.span().map(|placed| placed.end()));
    }
    rows
}

/// The parts of a span that must be drawn to scale.
fn work(placed: Placed<'_>) -> Vec<Interval> {
    let (start, end) = (placed.start(), placed.end());
    if span::is_delivery(placed.span) { vec![(start, start), (end, end)] } else { vec![(start, end)] }
}

impl Waterfall<'_> {
    fn axis(&self) -> Markup {
        html! {
            svg.waterfall-gaps aria-hidden="true" { @for gap in self.scale.gaps() { (self.rectangle(gap)) } }
            div.waterfall-head aria-hidden="true" {
                span { "Span" } span { "Node" } span.span-duration { "Duration" }
                span.waterfall-ticks {
                    @for percent in TICKS_PERCENT { span { (elapsed(self.scale.time(percent) - self.origin)) } }
                }
            }
        }
    }

    fn row(&self, row: &Row<'_>) -> Markup {
        match row.what {
            What::Span(placed) => self.span_row(placed, row.depth),
            What::Missing(id) => html! {
                p.span-absent { "Parent " code { (id.to_string()) } " is a client span, or is not available on the nodes" }
            },
            What::Circle => html! { p.span-absent { "The parents of these spans form a cycle" } },
        }
    }

    fn span_row(&self, placed: Placed<'_>, depth: usize) -> Markup {
        let entry = placed.span;
        html! {
            details.span.failed[entry.failed].waiting[span::is_delivery(entry)] data-color=(self.colors[entry.service.as_str()]) {
                summary {
                    span.span-name {
                        @for _ in 0..depth.min(INDENT_MAX) { span.span-indent {} }
                        span.span-label {
                            @if entry.failed { (Icon::Danger) span.visually-hidden { "Failed:" } " " }
                            (ui::text(&entry.name)) " " span.detail { (ui::text(&caption(entry))) }
                        }
                    }
                    span.span-node { (entry.service) @if placed.shift != 0 { " ~" } }
                    span.span-duration { (elapsed(span::duration(entry))) }
                    svg.span-bar aria-hidden="true" { (self.rectangle((placed.start(), placed.end()))) }
                }
                (self.details(placed))
            }
        }
    }

    fn rectangle(&self, (start, end): Interval) -> Markup {
        let left = self.scale.percent(start);
        // A rectangle without a width is not drawn, not even its outline.
        let width = (self.scale.percent(end) - left).max(0.01);
        html! { rect x=(format!("{left:.2}%")) width=(format!("{width:.2}%")) height="100%" {} }
    }

    fn details(&self, placed: Placed<'_>) -> Markup {
        let entry = placed.span;
        let relative = |time: u64| elapsed(i128::from(time) + placed.shift - self.origin);
        ui::properties(html! {
            @if entry.failed { (ui::property("Error", html! { span.span-error { (ui::text(&entry.error_text())) } })) }
            (ui::property("Span ID", entry.span.to_string()))
            @if let Some(kind) = entry.kind { (ui::property("Kind", format!("{kind:?}"))) }
            (ui::property("Start", html! {
                (relative(entry.start))
                @if placed.shift != 0 { ", shifted by " (elapsed(placed.shift)) }
            }))
            @if let Some(record) = span::position(entry) {
                (ui::property("Record", html! { a href=(trace_link::url(&record)) { (record.to_string()) } }))
            }
            @for (key, value) in &entry.attributes { (ui::property(key, ui::text(value))) }
            @for event in &entry.events {
                (ui::property(&format!("Event at {}", relative(event.time)), html! {
                    (ui::text(&event.name))
                    @for (key, value) in &event.attributes { div { (key) " = " (ui::text(value)) } }
                }))
            }
            @for (trace, id) in &entry.links {
                (ui::property("Link", html! {
                    "span " (id.to_string())
                    @if *trace != entry.trace { " of trace " a href=(trace_link::url(trace)) { (trace.to_string()) } }
                }))
            }
        })
    }
}

fn caption(entry: &TraceSpan) -> String {
    let parts =
        CAPTIONS.iter().filter_map(|(key, prefix)| Some(format!("{prefix}{}", span::attribute(entry, key)?)));
    parts.collect::<Vec<_>>().join(" · ")
}
