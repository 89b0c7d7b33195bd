//! The dry run of a seek: the offsets before and after, and the records that are skipped or repeated.

use super::target::Target;
use crate::error::read_message;
use crate::groups::consumer;
use crate::ui::{self, Column};
use flotilla_broker::AnyGroup;
use flotilla_broker::groups::{Move, SeekTo, Seeked};
use flotilla_types::format::rfc3339;
use flotilla_types::plural::counted;
use maud::{Markup, html};
use std::collections::BTreeMap;

const MOVES_SHOWN: usize = 100;
const ERRORS_SHOWN: usize = 5;
const COLUMNS: [Column; 4] =
    [Column::text("Partition"), Column::number("Before"), Column::number("After"), Column::text("Effect")];

struct Row<'a> {
    step: &'a Move,
    skipped: u64,
    repeated: u64,
}

pub(super) fn effects(group: &AnyGroup, target: &Target, seeked: &Seeked) -> Markup {
    let rows = rows(group, &seeked.moves);
    let skipped = counted(ui::number(rows.iter().map(|row| row.skipped).sum()), "record");
    let repeated = ui::number(rows.iter().map(|row| row.repeated).sum());
    html! {
        p {
            "This skips " (skipped) " and repeats " (repeated) ", in " (counted(rows.len(), "partition")) "."
            @if let Target::To(SeekTo::Time(time)) = target { " The target time is " (rfc3339(*time)) "." }
        }
        div.seek-moves { (ui::table("New offsets", &COLUMNS, html! { @for row in rows.iter().take(MOVES_SHOWN) { (render(row)) } })) }
        @if rows.len() > MOVES_SHOWN { p { "The first " (MOVES_SHOWN) " partitions are listed." } }
        @if !seeked.errors.is_empty() {
            p { strong { (counted(seeked.errors.len(), "partition")) " will not move." } }
            @for error in seeked.errors.iter().take(ERRORS_SHOWN) {
                p { (error.topic) "/" (error.partition) ": " (ui::text(&read_message(&error.failure))) }
            }
        }
        (consequences(group, target))
    }
}

/// Counts from the first retained record if the committed offset is missing or precedes it, as the lag does.
fn rows<'a>(group: &AnyGroup, moves: &'a [Move]) -> Vec<Row<'a>> {
    let mut starts = BTreeMap::new();
    if let AnyGroup::Consumer(group) = group {
        for position in group
            .positions
            .iter()
            .filter(|position| position.committed.is_none() || consumer::lost(position) > 0)
        {
            starts.insert((&position.topic, position.partition), consumer::next_offset(position));
        }
    }
    let rows = moves.iter().map(|step| {
        let start = starts.get(&(&step.topic, step.partition)).copied().flatten();
        let from = step.from.max(start).unwrap_or(step.to);
        Row { step, skipped: step.to.saturating_sub(from), repeated: from.saturating_sub(step.to) }
    });
    rows.collect()
}

fn render(row: &Row<'_>) -> Markup {
    let step = row.step;
    html! {
        tr {
            th scope="row" { (ui::text(&format!("{}/{}", step.topic, step.partition))) }
            td.number { @if let Some(from) = step.from { (from) } @else { (ui::missing()) } }
            td.number { (step.to) }
            td {
                @if row.skipped > 0 { "skips " (ui::number(row.skipped)) }
                @else if row.repeated > 0 { "repeats " (ui::number(row.repeated)) }
                @else if step.from.is_none() { "first commit" }
                @else { "none" }
                @if let Some(requested) = step.clamped_from { span.muted { " (" (requested) " is outside the log)" } }
            }
        }
    }
}

fn consequences(group: &AnyGroup, target: &Target) -> Markup {
    let (clients, noun) = match group {
        AnyGroup::Consumer(group) => (u64::from(group.member_count), "active member"),
        AnyGroup::Queue(group) => (group.status().members, "active worker"),
    };
    html! {
        @if matches!(group, AnyGroup::Queue(_)) {
            p {
                "Counts start at the first unsettled offset. Skipped records are settled without a dead letter. "
                @if target.is_skip() { "Settled records stay settled." }
                @else { "All records from the new offsets on are delivered again, even settled ones." }
            }
        }
        @if clients > 0 {
            p {
                strong { "The group has " (counted(clients, noun)) ". " }
                "Consumption continues until you confirm, so the counts may change, but the new offsets will not. "
                "No restart is needed. For exact counts, pause the group first."
            }
        }
    }
}
