//! Explains why a page may lack records that the user expects.

use super::selection::Selection;
use crate::error::{read_message, timeout_marker};
use crate::ui::{self, Tone};
use flotilla_broker::browse::Page;
use flotilla_types::plural::counted_as;
use flotilla_types::{PartitionId, TopicName};
use maud::{Markup, html};
use std::collections::BTreeMap;

/// The number of partitions or causes that a notice lists.
const LISTED_MAX: usize = 20;

pub(super) fn render(selection: &Selection, page: &Page) -> Markup {
    let trimmed: Vec<_> =
        page.extents.iter().filter(|(_, extent)| extent.is_trimmed).map(|(id, _)| *id).collect();
    html! {
        @for warning in &selection.warnings { (ui::notice(Tone::Warning, "Check the filter", ui::text(warning))) }
        @if !page.unavailable.is_empty() { (unavailable(page)) }
        @if !trimmed.is_empty() {
            (ui::notice(Tone::Info, "Records were deleted", html! {
                "Retention or a trim has removed records at this position in " (partitions(&trimmed)) "."
            }))
        }
    }
}

/// A suffix for the panel's note. Transactions are often open briefly, so a notice would move the table at each update.
pub(super) fn pending(topic: &TopicName, page: &Page) -> Markup {
    let at_end = page.extents.values().filter(|extent| extent.selected.end == extent.visible.end);
    let count: u64 =
        at_end.map(|extent| extent.high_watermark.get().saturating_sub(extent.visible.end.get())).sum();
    let url = crate::transactions::of_topic(topic);
    html! { @if count > 0 { " · " (ui::number(count)) " hidden by " a href=(url) { "open transactions" } } }
}

fn unavailable(page: &Page) -> Markup {
    let mut causes: BTreeMap<String, Vec<PartitionId>> = BTreeMap::new();
    for missing in &page.unavailable {
        causes.entry(read_message(&missing.failure)).or_default().push(missing.partition);
    }
    let title =
        counted_as(page.unavailable.len() as u64, "partition is unavailable", "partitions are unavailable");
    let timeout = page.unavailable.iter().find_map(|missing| timeout_marker(&missing.failure));
    let body = html! {
        @for (cause, affected) in causes.iter().take(LISTED_MAX) {
            p data-timeout=[timeout] { "The records of " (partitions(affected)) " are missing: " (ui::text(cause)) }
        }
    };
    ui::notice(Tone::Warning, &title, body)
}

fn partitions(all: &[PartitionId]) -> String {
    let listed = all.iter().take(LISTED_MAX).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match all.len() {
        1 => format!("partition {listed}"),
        count if count <= LISTED_MAX => format!("partitions {listed}"),
        count => format!("partitions {listed} and {} more", count - LISTED_MAX),
    }
}
