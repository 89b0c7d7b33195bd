//! The charts of throughput and produce latency.

use crate::partial;
use crate::ui;
use crate::ui::chart::{Chart, Sample, Series, Unit};
use crate::url::Url;
use flotilla_broker::monitor::{STEP, Throughput, Traffic, TrafficPoint};
use flotilla_types::duration;
use maud::{Markup, Render, html};
use std::time::Duration;

pub(super) const RANGE: &str = "range";
/// The first one is the default.
pub(super) const RANGES: [(&str, Duration); 3] =
    [("5m", Duration::from_secs(300)), ("1m", Duration::from_secs(60)), ("15m", Duration::from_secs(900))];

pub(super) fn panel(traffic: &Traffic, range: Duration, url: &Url) -> Markup {
    let count = (range.as_secs() / STEP.as_secs()) as usize + 1;
    let points = &traffic.points[traffic.points.len().saturating_sub(count)..];
    let chart =
        |title, unit, series, empty_text| Chart { title, unit, series, range, end: traffic.end, empty_text };
    let body = html! {
        @if !traffic.missing.is_empty() {
            (partial::incomplete(&traffic.missing, "Dashed lines include only the other nodes."))
        }
        div.charts data-key="charts" {
            (chart("Records per second", Unit::Count, throughput(points, |rates| rates.records), "No data"))
            (chart("Bytes per second", Unit::Bytes, throughput(points, |rates| rates.bytes), "No data"))
            (chart("Produce latency", Unit::Seconds, latency(points), "No produce requests"))
        }
    };
    let mut note = format!("All nodes, in steps of {}", duration::format(STEP));
    if traffic.missing.is_empty() && points.iter().flatten().any(|point| point.is_partial) {
        note += "; dashed where a node has no history";
    }
    let mut ranges = RANGES;
    ranges.sort_by_key(|choice| choice.1);
    let links = ranges.map(|(name, value)| (name, url.clone().with(RANGE, name).to_string(), value == range));
    ui::panel("Traffic", body).note(note).actions(ui::segments("Time range", &links)).render()
}

fn throughput(points: &[Option<TrafficPoint>], rate: fn(Throughput) -> f64) -> Vec<Series> {
    vec![
        series("Produced", 1, points, |point| Some(rate(point.produced))),
        series("Consumed", 2, points, |point| Some(rate(point.consumed))),
    ]
}

fn latency(points: &[Option<TrafficPoint>]) -> Vec<Series> {
    vec![
        series("p50", 1, points, |point| Some(point.p50?.as_secs_f64())),
        series("p99", 3, points, |point| Some(point.p99?.as_secs_f64())),
    ]
}

fn series(
    label: &'static str,
    color: u8,
    points: &[Option<TrafficPoint>],
    value: impl Fn(&TrafficPoint) -> Option<f64>,
) -> Series {
    let samples = points.iter().map(|point| {
        let point = point.as_ref()?;
        // A partial zero is a gap, because the missing node may have had all the traffic.
        let value = value(point).filter(|value| *value > 0.0 || !point.is_partial)?;
        Some(Sample { value, is_partial: point.is_partial })
    });
    Series { label, color, samples: samples.collect() }
}
