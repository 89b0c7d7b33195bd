//! The scales and labels of a chart.

use flotilla_types::duration;
use flotilla_types::format::{elapsed, size};
use std::time::Duration;

const DIVISIONS_MAX: f64 = 4.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    Count,
    Bytes,
    Seconds,
}

impl Unit {
    /// A value with about three significant digits, such as `12.3k`, `1.5MiB` or `4ms`.
    pub(crate) fn format(self, value: f64) -> String {
        let text = match self {
            Self::Count => compact(value),
            Self::Bytes => size(value.ceil() as u64),
            Self::Seconds => elapsed((value * 1e9).round() as i128),
        };
        let (number, suffix) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
        let number =
            if number.contains('.') { number.trim_end_matches('0').trim_end_matches('.') } else { number };
        format!("{number}{suffix}")
    }
}

fn compact(value: f64) -> String {
    let prefixes = [(1e9, "G"), (1e6, "M"), (1e3, "k")];
    let (scale, prefix) =
        prefixes.into_iter().find(|(scale, _)| value / scale >= 0.9995).unwrap_or((1.0, ""));
    let scaled = value / scale;
    let decimals = usize::from(scaled < 100.0) + usize::from(scaled < 10.0);
    format!("{scaled:.decimals$}{prefix}")
}

/// A value axis from zero, with round ticks.
#[derive(Clone, Copy)]
pub(super) struct Axis {
    step: f64,
    divisions: u32,
}

impl Axis {
    pub fn new(unit: Unit, peak: f64) -> Self {
        let peak = peak.max(match unit {
            Unit::Count => 1.0,
            Unit::Bytes => 64.0,
            Unit::Seconds => 0.001,
        });
        let step_min = peak / DIVISIONS_MAX;
        let step = if unit == Unit::Bytes {
            step_min.log2().ceil().exp2()
        } else {
            let magnitude = 10_f64.powf(step_min.log10().floor());
            magnitude
                * [1.0, 2.0, 5.0].into_iter().find(|factor| factor * magnitude >= step_min).unwrap_or(10.0)
        };
        Self { step, divisions: (peak / step).ceil() as u32 }
    }

    pub fn top(self) -> f64 {
        self.step * f64::from(self.divisions)
    }

    /// From the top down.
    pub fn ticks(self) -> impl Iterator<Item = f64> {
        (0..=self.divisions).rev().map(move |tick| self.step * f64::from(tick))
    }
}

/// Evenly spaced times relative to now, oldest first.
pub(super) fn time_labels(range: Duration) -> Vec<String> {
    let divisions = [3_u32, 5]
        .into_iter()
        .find(|count| range.as_secs().is_multiple_of(u64::from(*count) * 60))
        .unwrap_or(4);
    let past = (1..=divisions).rev().map(|tick| format!("−{}", duration::format(range / divisions * tick)));
    past.chain(["now".to_owned()]).collect()
}
