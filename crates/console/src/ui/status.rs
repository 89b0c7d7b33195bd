//! Indicators of state. Each has an icon or text, so that none depends on color alone.

use maud::{Markup, Render, html};

use super::icon::Icon;
use super::text::plain;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Tone {
    #[default]
    Neutral,
    Info,
    Good,
    Warning,
    Danger,
}

impl Tone {
    /// The CSS class that sets `--tone` and `--tone-soft`.
    pub(crate) fn class(self) -> &'static str {
        match self {
            Self::Neutral => "tone-neutral",
            Self::Info => "tone-info",
            Self::Good => "tone-good",
            Self::Warning => "tone-warning",
            Self::Danger => "tone-danger",
        }
    }

    pub(super) fn icon(self) -> Icon {
        match self {
            Self::Neutral => Icon::Neutral,
            Self::Info => Icon::Info,
            Self::Good => Icon::Good,
            Self::Warning => Icon::Warning,
            Self::Danger => Icon::Danger,
        }
    }
}

pub(crate) fn badge(tone: Tone, label: &str) -> Markup {
    html! { span class={ "badge " (tone.class()) } { (tone.icon()) (plain(label)) } }
}

/// An attribute that is neither good nor bad, such as a role.
pub(crate) fn tag(label: impl Render) -> Markup {
    html! { span.tag { (label) } }
}

/// A bar that is filled to `fraction`. Only screen readers present `label`.
pub(crate) fn meter(label: &str, fraction: f64, tone: Tone, caption: impl Render) -> Markup {
    // The cast turns NaN, from 0 of 0, into 0.
    let percent = (fraction.clamp(0.0, 1.0) * 100.0).round() as u8;
    html! {
        span class={ "meter " (tone.class()) } {
            svg role="meter" aria-label=(plain(label)) aria-valuenow=(percent) {
                rect width={ (percent) "%" } height="100%" rx="3" {}
            }
            span { (caption) }
        }
    }
}
