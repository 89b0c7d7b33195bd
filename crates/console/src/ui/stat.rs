//! The key figures at the top of a page.

use maud::{Markup, Render, html};

use super::status::Tone;

/// A row of [`stat`] figures.
pub(crate) fn stats(figures: Markup) -> Markup {
    html! { dl.stats { (figures) } }
}

pub(crate) fn stat(label: &str, value: impl Render) -> Stat {
    Stat { label: label.to_owned(), value: value.render(), ..Stat::default() }
}

#[derive(Default)]
pub(crate) struct Stat {
    label: String,
    value: Markup,
    unit: Option<String>,
    detail: Option<Markup>,
    tone: Tone,
}

impl Stat {
    pub(crate) fn unit(self, unit: &str) -> Self {
        Self { unit: Some(unit.to_owned()), ..self }
    }

    pub(crate) fn detail(self, detail: impl Render) -> Self {
        Self { detail: Some(detail.render()), ..self }
    }

    pub(crate) fn tone(self, tone: Tone) -> Self {
        Self { tone, ..self }
    }
}

impl Render for Stat {
    fn render(&self) -> Markup {
        html! {
            div class={ "stat " (self.tone.class()) } {
                dt { (self.label) @if self.tone != Tone::Neutral { (self.tone.icon()) } }
                dd.stat-value {
                    (self.value)
                    @if let Some(unit) = &self.unit { " " span.detail { (unit) } }
                }
                @if let Some(detail) = &self.detail { dd.detail { (detail) } }
            }
        }
    }
}
