//! Lists of named values, such as the settings of a topic.

use maud::{Markup, Render, html};

use super::text::text;

/// A list of [`property`] items.
pub(crate) fn properties(items: Markup) -> Markup {
    html! { dl.properties { (items) } }
}

pub(crate) fn property(name: &str, value: impl Render) -> Markup {
    html! { div { dt { (text(name)) } dd { (value) } } }
}
