//! Unsettled jobs by state, as a stacked bar.

use crate::{partial, ui};
use flotilla_broker::queue::QueueSummary;
use flotilla_types::plural::counted;
use flotilla_types::{GroupId, shell};
use maud::{Markup, Render, html};
use std::collections::BTreeSet;

/// Each state's label, CSS class and description.
pub(super) const STATES: [(&str, &str, &str); 6] = [
    ("Waiting", "depth-waiting", "Due for their first attempt"),
    ("Running", "depth-running", "Held by a worker"),
    ("Retrying", "depth-retrying", "Failed, with attempts left"),
    ("Delayed", "depth-delayed", "Due later"),
    ("Uncommitted", "depth-transaction", "Behind an open transaction"),
    ("Archiving", "depth-dying", "Being stored as dead letters"),
];
/// The minimum width of a segment in percent, so that a few records are visible next to millions.
const SEGMENT_MIN: f64 = 0.8;

/// In the order of [`STATES`].
pub(super) fn by_state(summary: &QueueSummary) -> [u64; 6] {
    let jobs = summary.jobs();
    [jobs.waiting, jobs.running, jobs.retrying, jobs.delayed, jobs.uncommitted, jobs.dying]
}

pub(super) fn panel(group: &GroupId, known: &[&QueueSummary], is_partial: bool) -> Markup {
    let counts: [u64; 6] =
        std::array::from_fn(|state| known.iter().map(|summary| by_state(summary)[state]).sum());
    let body = html! {
        (bar(counts, counts.iter().sum()))
        dl.depth-legend {
            @for ((label, class, description), count) in STATES.into_iter().zip(counts) {
                div class=(class) {
                    dt { (label) }
                    dd.depth-count.muted[count == 0] { (partial::count(count, is_partial)) }
                    dd.detail { (description) }
                }
            }
        }
        (notes(known))
    };
    let command = shell::command("queue stats", &[], &[("--group", Some(group.as_str()))]);
    ui::panel("Depth by state", body).footer(ui::command(&command)).render()
}

/// `scale` records fill the bar. Screen readers skip it, because the counts are next to it.
pub(super) fn bar(counts: [u64; 6], scale: u64) -> Markup {
    html! {
        svg.depth-bar aria-hidden="true" {
            @for ((_, class, _), (start, width)) in STATES.into_iter().zip(segments(counts, scale)) {
                rect class=(class) x=(format!("{start:.2}%")) width=(format!("{width:.2}%")) height="100%" {}
            }
        }
    }
}

/// The start and the width of each segment, in percent.
fn segments(counts: [u64; 6], scale: u64) -> [(f64, f64); 6] {
    let widths = counts
        .map(|count| if count == 0 { 0.0 } else { (100.0 * count as f64 / scale as f64).max(SEGMENT_MIN) });
    let factor = 100.0 / widths.iter().sum::<f64>().max(100.0);
    let mut end = 0.0;
    widths.map(|width| {
        let start = end;
        end += width * factor;
        (start, width * factor)
    })
}

fn notes(known: &[&QueueSummary]) -> Markup {
    let unscanned: u64 = known.iter().map(|summary| summary.depth.unscanned).sum();
    let blocked: u64 = known.iter().map(|summary| summary.depth.blocked).sum();
    let settling = known.iter().filter_map(|summary| Some(&summary.pending_commit.as_ref()?.1));
    let producing = known.iter().filter_map(|summary| summary.transaction.as_ref());
    let transactions: BTreeSet<&str> = producing.chain(settling).map(|open| open.id.as_str()).collect();
    html! {
        @if let Some(first) = transactions.first() {
            p.detail {
                "Records are waiting for transaction " code { (ui::text(first)) }
                @if transactions.len() > 1 { " and " (transactions.len() - 1) " more" }
            }
        }
        @if blocked > 0 { p.detail { "Behind other jobs of the same key or tenant: " (counted(ui::number(blocked), "job")) } }
        @if unscanned > 0 {
            p.detail { "The counts are approximate: " (counted(ui::number(unscanned), "unscanned record")) " may be in another state." }
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn segments_are_proportional_but_never_invisible() {
        for (counts, scale, expected) in [
            ([0; 6], 0, "0.0+0.0 0.0+0.0"),
            ([1, 3, 0, 0, 0, 0], 8, "0.0+12.5 12.5+37.5"),
            ([999_999, 1, 0, 0, 0, 0], 1_000_000, "0.0+99.2 99.2+0.8"),
        ] {
            let segments =
                super::segments(counts, scale).map(|(start, width)| format!("{start:.1}+{width:.1}"));
            assert_eq!(segments[..2].join(" "), expected);
        }
    }
}
