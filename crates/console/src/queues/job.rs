//! How pages name a job, and show its state, times and error.

use crate::error::Error;
use crate::group_page::{self, ADDRESS};
use crate::params::Params;
use crate::record_view;
use crate::ui::{self, Tone};
use flotilla_broker::queue::JobState;
use flotilla_input::trace_target::{RecordPosition, Target};
use flotilla_types::TimestampMs;
use maud::{Markup, html};

pub(crate) const UNSETTLED: [JobState; 4] =
    [JobState::Waiting, JobState::Delayed, JobState::Running, JobState::Retrying];

pub(crate) fn parse_address(text: &str) -> Result<RecordPosition, String> {
    match Target::parse(text) {
        Ok(Target::Record(position)) => Ok(position),
        _ => Err("expected a job's address, such as emails/0@3".to_owned()),
    }
}

pub(super) fn address(params: &Params) -> Result<RecordPosition, Error> {
    params.required_with(ADDRESS, parse_address)
}

/// For a cell of the class `record-value`.
pub(crate) fn error_preview(error: &str) -> Markup {
    if error.is_empty() { ui::missing() } else { record_view::value_preview(Some(error.as_bytes())) }
}

pub(crate) fn relative(time: TimestampMs, now: TimestampMs) -> Markup {
    let interval = group_page::interval(time, now);
    html! { @if time > now { "in " (interval) } @else { (interval) " ago" } }
}

pub(crate) const fn appearance(state: JobState) -> (Tone, &'static str) {
    match state {
        JobState::Waiting => (Tone::Neutral, "Waiting"),
        JobState::Delayed => (Tone::Neutral, "Delayed"),
        JobState::Running => (Tone::Info, "Running"),
        JobState::Retrying => (Tone::Warning, "Retrying"),
        JobState::Dead => (Tone::Danger, "Dead"),
        JobState::Cancelled => (Tone::Neutral, "Cancelled"),
        JobState::Finished => (Tone::Good, "Finished"),
        JobState::Expired => (Tone::Warning, "Expired"),
        JobState::Skipped => (Tone::Neutral, "Skipped"),
        JobState::Settled => (Tone::Neutral, "Settled"),
        JobState::Uncommitted => (Tone::Neutral, "Uncommitted"),
        JobState::Deleted => (Tone::Neutral, "Deleted"),
        JobState::Unknown => (Tone::Neutral, "Unknown"),
    }
}
