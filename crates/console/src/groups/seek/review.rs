//! The offsets before and after a seek.

use super::target::Target;
use crate::error::read_message;
use crate::ui::{self, Column};
use flotilla_broker::groups::{Move, SeekTo, Seeked};
use flotilla_types::format::rfc3339;
use flotilla_types::plural::counted;
use maud::{Markup, html};

const MOVES_SHOWN: usize = 100;
const ERRORS_SHOWN: usize = 5;
const COLUMNS: [Column; 3] = [Column::text("Partition"), Column::number("Before"), Column::number("After")];

pub(super) fn offsets(target: &Target, Seeked { moves, errors }: &Seeked) -> Markup {
    html! {
        @if let Target::To(SeekTo::Time(time)) = target { p { "The target time is " (rfc3339(*time)) "." } }
        div.seek-moves { (ui::table("New offsets", &COLUMNS, html! { @for step in moves.iter().take(MOVES_SHOWN) { (row(step)) } })) }
        @if moves.len() > MOVES_SHOWN { p { "The first " (MOVES_SHOWN) " partitions are listed." } }
        @if !errors.is_empty() { p { strong { (counted(errors.len(), "partition")) " will not move." } } }
        @for error in errors.iter().take(ERRORS_SHOWN) {
            p { (error.topic) "/" (error.partition) ": " (ui::text(&read_message(&error.failure))) }
        }
        p {
            "Consumption continues until you confirm, but the new offsets do not change. No restart is needed."
            @if !target.is_skip() { " All records from these offsets on are delivered again, even settled ones." }
        }
    }
}

fn row(step: &Move) -> Markup {
    html! {
        tr {
            th scope="row" { (ui::text(&format!("{}/{}", step.topic, step.partition))) }
            td.number { @if let Some(from) = step.from { (from) } @else { (ui::missing()) } }
            td.number {
                (step.to)
                @if let Some(requested) = step.clamped_from { div.detail { (requested) " is outside the log" } }
            }
        }
    }
}
