//! Regions that the script keeps current, and the controls that show whether they are.

use maud::{Markup, html};

use super::icon::Icon;

/// The script periodically loads the page's URL again and patches this region from the one with the same id, so the
/// page must be the response to a GET. An element with an `id` or `data-key` keeps its identity when it moves.
pub(crate) fn live(id: &str, content: Markup) -> Markup {
    html! { div.stack id=(id) data-live { (content) } }
}

/// The script shows this button on pages that have a live region.
pub(super) fn toggle() -> Markup {
    html! {
        button.button.live-toggle id="live-toggle" type="button" data-shortcut="p" hidden {
            span id="live-label" {} (Icon::Pause) (Icon::Play)
        }
    }
}

/// The script shows this banner while updates fail.
pub(super) fn banner() -> Markup {
    html! {
        div.notice.tone-warning.live-banner id="live-banner" hidden {
            (Icon::Warning)
            p id="live-problem" role="alert" {}
            button.button id="live-retry" type="button" {}
        }
    }
}
