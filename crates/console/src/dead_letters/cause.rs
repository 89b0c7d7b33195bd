//! The names of the causes of dead-lettering.

use crate::ui::{self, Tone};
use flotilla_broker::queue::{Cause, DeadLetter};
use maud::Markup;

/// The value of the CLI's `--cause`, and the label.
pub(super) fn names(cause: Cause) -> (&'static str, &'static str) {
    match cause {
        Cause::MaxDeliveries => ("max-deliveries", "Max deliveries"),
        Cause::Rejected => ("rejected", "Rejected"),
        Cause::Expired => ("expired", "Expired"),
        Cause::InvalidRecord => ("invalid-record", "Invalid record"),
    }
}

pub(super) fn label(letter: &DeadLetter) -> &'static str {
    letter.known_cause().map_or("Unknown", |cause| names(cause).1)
}

pub(super) fn badge(letter: &DeadLetter) -> Markup {
    let tone = match letter.known_cause() {
        Some(Cause::Rejected | Cause::InvalidRecord) => Tone::Danger,
        Some(Cause::MaxDeliveries) => Tone::Warning,
        Some(Cause::Expired) | None => Tone::Neutral,
    };
    ui::badge(tone, label(letter))
}

pub(super) fn explanation(letter: &DeadLetter) -> &'static str {
    match letter.known_cause() {
        Some(Cause::MaxDeliveries) => "The record reached the limit of delivery attempts",
        Some(Cause::Rejected) => "A worker rejected the record",
        Some(Cause::Expired) => "The record expired before a worker settled it",
        Some(Cause::InvalidRecord) => "The record is malformed and cannot be delivered",
        None => "This node does not recognize the cause",
    }
}
