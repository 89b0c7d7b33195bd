//! The charts of a queue's last hour, and its most frequent errors.

use super::job::{error_preview, relative};
use crate::group_page::{self, JOB};
use crate::partial;
use crate::ui::chart::{Chart, Sample, Series, Unit};
use crate::ui::{self, Column};
use flotilla_broker::monitor::{FrequentError, QueueResults};
use flotilla_broker::queue::{STEP, STEPS, StepResults};
use flotilla_types::{GroupId, TimestampMs};
use maud::{Markup, Render, html};
use std::time::Duration;

const COLUMNS: [Column; 4] = [
    Column::number("Attempts"),
    Column::text("Error"),
    Column::text("Last job"),
    Column::number("Last seen"),
];

/// `waiting` and `wait` are the current values.
pub(super) fn charts(results: &QueueResults, (waiting, wait): (u64, Duration), now: TimestampMs) -> Markup {
    let Some((current, past)) = results.steps.split_last() else { return Markup::default() };
    let series = |label, color, value: &dyn Fn(&StepResults) -> f64, latest: f64| {
        let samples = past.iter().map(value).chain([latest]);
        let is_partial = !results.missing.is_empty();
        Series { label, color, samples: samples.map(|value| Some(Sample { value, is_partial })).collect() }
    };
    // The current step is short, so its rate includes the previous one.
    let rate = |label, color, count: fn(&StepResults) -> u64| {
        let minutes = (STEP.as_secs_f64() + (now - results.end).max(0) as f64 / 1000.0) / 60.0;
        let latest = (count(current) + past.last().map_or(0, count)) as f64 / minutes;
        series(label, color, &|step| count(step) as f64 * 60.0 / STEP.as_secs_f64(), latest)
    };
    let range = STEP * STEPS as u32;
    let chart =
        |title, unit, series| Chart { title, unit, series, range, end: results.end, empty_text: "No data" };
    let attempts = vec![rate("Failed", 3, |step| step.failed), rate("Completed", 2, |step| step.completed)];
    let jobs = series("Due", 1, &|step| step.waiting as f64, waiting as f64);
    let time = series("Oldest job", 1, &|step| step.wait_ms as f64 / 1000.0, wait.as_secs_f64());
    let body = html! {
        @if !results.missing.is_empty() {
            (partial::incomplete(&results.missing, "The charts include only the other nodes."))
        }
        div.charts data-key="charts" {
            (chart("Attempts per minute", Unit::Count, attempts))
            (chart("Waiting jobs", Unit::Count, vec![jobs]))
            (chart("Waiting time", Unit::Seconds, vec![time]))
        }
    };
    ui::panel("Last hour", body).note("A restart removes a node's share").render()
}

pub(super) fn errors(group: &GroupId, errors: &[FrequentError], now: TimestampMs) -> Markup {
    let rows = html! {
        @for FrequentError { count, topic, last } in errors {
            tr {
                td.number { (ui::number(*count)) }
                td.record-value { (error_preview(&last.error)) }
                td {
                    a href=(group_page::job_url(JOB, group, topic, (last.partition, last.offset))) {
                        (topic.as_str()) "/" (last.partition.get()) "@" (last.offset.get())
                    }
                }
                td.number { (relative(last.at, now)) }
            }
        }
    };
    html! {
        @if !errors.is_empty() {
            (ui::panel("Frequent errors", ui::table("Frequent errors", &COLUMNS, rows)).note("Errors that differ only in numbers count as one"))
        }
    }
}
