//! The results of a queue group's stable and canary workers.

use crate::partial;
use crate::ui::{self, Column};
use flotilla_broker::queue::{QueueSummary, Side, SideStats};
use flotilla_types::{GroupId, Share, shell};
use maud::{Markup, Render, html};
use std::time::Duration;

const COLUMNS: [Column; 8] = [
    Column::text("Side"),
    Column::number("Workers"),
    Column::number("Acknowledged"),
    Column::number("Retried"),
    Column::number("Rejected"),
    Column::number("Lease expired"),
    Column::number("Failure rate"),
    Column::number("Mean time"),
];

pub(super) fn panel(group: &GroupId, share: Share, known: &[&QueueSummary]) -> Markup {
    let rows = html! { (row("Stable", Side::Stable, known)) (row("Canary", Side::Canary, known)) };
    ui::panel("Canary", ui::table("Canary", &COLUMNS, rows))
        .note(format!("{share} of the records. A leader change resets a partition's counts"))
        .footer(ui::command(&shell::command("queue canary", &[], &[("--group", Some(group.as_str()))])))
        .render()
}

fn row(label: &str, side: Side, known: &[&QueueSummary]) -> Markup {
    let parts: Vec<SideStats> =
        known.iter().filter_map(|summary| Some(summary.sides?[side as usize])).collect();
    let sum = |count: fn(&SideStats) -> u64| parts.iter().map(count).sum::<u64>();
    let acknowledged = sum(|part| part.acknowledged);
    let failures = [sum(|part| part.retried), sum(|part| part.rejected), sum(|part| part.lease_expired)];
    let failed: u64 = failures.iter().sum();
    let attempts = acknowledged + failed;
    let mean = sum(|part| part.processing_ms).checked_div(acknowledged).map(Duration::from_millis);
    html! {
        tr {
            th scope="row" { (label) }
            td.number { (parts.iter().map(|part| part.workers).max().unwrap_or(0)) }
            td.number { (ui::number(acknowledged)) }
            @for count in failures { td.number { (ui::number(count)) } }
            td.number {
                @if attempts == 0 { (ui::missing()) } @else { (format!("{:.1}%", 100.0 * failed as f64 / attempts as f64)) }
            }
            td.number { (partial::age(mean, false)) }
        }
    }
}
