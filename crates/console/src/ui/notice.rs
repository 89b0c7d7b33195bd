//! Messages: notices within a page, and the states that replace missing content.

use maud::{Markup, Render, html};

use super::icon::Icon;
use super::status::Tone;
use super::text::text;

pub(crate) fn notice(tone: Tone, title: &str, body: impl Render) -> Markup {
    html! {
        div class={ "notice " (tone.class()) } {
            (tone.icon())
            div { strong { (text(title)) } div.prose { (body) } }
        }
    }
}

/// Replaces content that does not exist. `body` should explain how to create it.
pub(crate) fn empty(title: &str, body: impl Render) -> Markup {
    placeholder(Tone::Neutral, Icon::Empty, title, &body.render())
}

/// Replaces content that could not be loaded. `body` should give the cause and the remedy.
pub(crate) fn error(title: &str, body: impl Render) -> Markup {
    placeholder(Tone::Danger, Icon::Warning, title, &body.render())
}

fn placeholder(tone: Tone, icon: Icon, title: &str, body: &Markup) -> Markup {
    html! {
        div class={ "placeholder " (tone.class()) } {
            (icon)
            strong { (text(title)) }
            div.prose { (body) }
        }
    }
}
