//! A segmented control: links to alternative views of the same data.

use maud::{Markup, html};

/// Each link has a label, a URL, and whether it is the current view. `label` must be unique in the page.
pub(crate) fn segments(label: &str, links: &[(&str, String, bool)]) -> Markup {
    html! {
        div.segments role="group" aria-label=(label) {
            @for (text, href, is_current) in links {
                a href=(href) aria-current=[is_current.then_some("true")] { (text) }
            }
        }
    }
}
