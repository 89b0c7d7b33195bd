//! Line charts of time series. The SVG plot stretches to any width, and the labels are HTML, so they keep their size.

mod axis;
mod line;

pub(crate) use axis::Unit;
pub(crate) use line::Sample;

use axis::Axis;
use flotilla_types::format::rfc3339;
use flotilla_types::{TimestampMs, duration};
use line::{HEIGHT, Line};
use maud::{Markup, Render, html};
use std::time::Duration;

const NO_DATA: &str = "no data";

pub(crate) struct Chart {
    pub title: &'static str,
    pub unit: Unit,
    /// All series have the same number of samples, evenly spaced over `range`.
    pub series: Vec<Series>,
    pub range: Duration,
    /// The time of the last sample.
    pub end: TimestampMs,
    /// Shown if no series has a sample.
    pub empty_text: &'static str,
}

pub(crate) struct Series {
    pub label: &'static str,
    /// The number of a `--series-N` color.
    pub color: u8,
    /// Oldest first. `None` is a gap.
    pub samples: Vec<Option<Sample>>,
}

impl Series {
    fn peak(&self) -> Option<Sample> {
        self.samples.iter().flatten().copied().max_by(|a, b| a.value.total_cmp(&b.value))
    }

    fn current(&self) -> Option<Sample> {
        self.samples.last().copied().flatten()
    }
}

impl Chart {
    /// The width of the plot in SVG units, one per step.
    fn width(&self) -> usize {
        self.series.first().map_or(0, |series| series.samples.len()).max(2) - 1
    }

    fn value_text(&self, sample: Option<Sample>) -> String {
        match sample {
            Some(Sample { value, is_partial: false }) => self.unit.format(value),
            Some(Sample { value, is_partial: true }) => format!("{} (partial)", self.unit.format(value)),
            None => NO_DATA.to_owned(),
        }
    }

    fn text_alternative(&self) -> String {
        let mut text = format!("{}, last {}.", self.title, duration::format(self.range));
        for series in &self.series {
            let (current, peak) = (self.value_text(series.current()), self.value_text(series.peak()));
            text += &format!(" {}: now {current}, peak {peak}.", series.label);
        }
        text
    }

    fn tooltip(&self, index: usize) -> String {
        let step_seconds = (self.range.as_secs_f64() / self.width() as f64).round() as i64;
        let mut text = rfc3339(self.end - (self.width() - index) as i64 * step_seconds * 1000);
        for series in &self.series {
            text += &format!(
                "\n{}: {}",
                series.label,
                self.value_text(series.samples.get(index).copied().flatten())
            );
        }
        text
    }

    fn plot(&self, axis: Axis) -> Markup {
        html! {
            svg viewBox={ "0 0 " (self.width()) " " (HEIGHT) } preserveAspectRatio="none" role="img" aria-label=(self.text_alternative()) {
                @for tick in axis.ticks() {
                    path.chart-grid d={ "M0 " (line::y(tick, axis.top())) "H" (self.width()) } {}
                }
                // In reverse, so that the first series is on top.
                @for series in self.series.iter().rev() {
                    @let line = Line::new(&series.samples, axis.top());
                    g data-series=(series.color) {
                        path.chart-area d=(line.area) {}
                        path.chart-line d=(line.solid) {}
                        path.chart-line.chart-partial d=(line.dashed) {}
                        path.chart-line.chart-dots d=(line.dots) {}
                    }
                }
                g.chart-hover {
                    @for index in 0..=self.width() {
                        rect x=(index) width="1" height=(HEIGHT) { title { (self.tooltip(index)) } }
                    }
                }
            }
        }
    }
}

impl Render for Chart {
    fn render(&self) -> Markup {
        let peak = self.series.iter().filter_map(Series::peak).map(|peak| peak.value).reduce(f64::max);
        let axis = Axis::new(self.unit, peak.unwrap_or(0.0));
        html! {
            figure.chart {
                figcaption {
                    h3 { (self.title) }
                    @for series in &self.series {
                        span.chart-legend data-series=(series.color) {
                            (series.label) " " strong { (self.value_text(series.current())) }
                        }
                    }
                }
                div.chart-y aria-hidden="true" { @for tick in axis.ticks() { span { (self.unit.format(tick)) } } }
                (self.plot(axis))
                @if peak.is_none() { p.chart-empty { (self.empty_text) } }
                div.chart-x aria-hidden="true" { @for label in axis::time_labels(self.range) { span { (label) } } }
            }
        }
    }
}

#[cfg(test)]
mod tests;
