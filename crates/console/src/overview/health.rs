//! The health checks, with a remedy for each finding.

use crate::ui::{self, Column, Tone};
use flotilla_broker::health::{Check, Health, ISOLATION, Status};
use flotilla_types::plural::counted_as;
use maud::{Markup, Render, html};
use std::cmp::Reverse;

const PARTITIONS_SHOWN: usize = 6;
const COLUMNS: [Column; 2] = [Column::text("Check"), Column::text("Result")];

pub(super) fn summary(health: &Health) -> Markup {
    if health.fails(ISOLATION) {
        ui::badge(Tone::Danger, "This node is isolated")
    } else {
        badge(health.status)
    }
}

fn badge(status: Status) -> Markup {
    match status {
        Status::Healthy => ui::badge(Tone::Good, "Healthy"),
        Status::Degraded => ui::badge(Tone::Warning, "Degraded"),
        Status::Unhealthy => ui::badge(Tone::Danger, "Unhealthy"),
    }
}

pub(super) fn panel(health: &Health) -> Markup {
    let (passed, mut findings): (Vec<&Check>, Vec<&Check>) =
        health.checks.iter().partition(|check| check.status == Status::Healthy);
    findings.sort_by_key(|check| Reverse(check.status));
    let rows = html! {
        @for check in &passed {
            tr data-key=(check.name) { th scope="row" { (check.name) } td.wrap { (prose(&check.detail)) } }
        }
    };
    let body = html! {
        @for check in &findings { (finding(check)) }
        @if !passed.is_empty() {
            details.passed-checks data-key="passed" {
                summary { (counted_as(passed.len() as u64, "check passes", "checks pass")) }
                (ui::table("Passed checks", &COLUMNS, rows))
            }
        }
    };
    ui::panel("Health", body).footer(ui::command("flotilla cluster health")).render()
}

fn finding(check: &Check) -> Markup {
    html! {
        div.finding data-key=(check.name) {
            div.inline { (badge(check.status)) h3 { (check.name) } }
            div {
                p { (prose(&check.detail)) }
                @if !check.partitions.is_empty() {
                    p.detail.mono {
                        @for (topic, partition) in check.partitions.iter().take(PARTITIONS_SHOWN) {
                            (topic.as_str()) "/" (partition.get()) " "
                        }
                        @if check.partitions.len() > PARTITIONS_SHOWN { "…" }
                    }
                }
                p.muted { (prose(check.remedy)) }
            }
        }
    }
}

/// Shows the parts between backticks as code.
fn prose(text: &str) -> Markup {
    html! {
        @for (index, part) in text.split('`').enumerate() {
            @if index.is_multiple_of(2) { (ui::text(part)) } @else { code { (ui::text(part)) } }
        }
    }
}
