//! Links between the views of a page: tabs and pagination.

use maud::{Markup, Render, html};

/// Each tab is a label, a URL and whether it is the current one.
pub(crate) fn tabs(label: &str, links: &[(&str, impl Render, bool)]) -> Markup {
    html! {
        nav.tabs aria-label=(label) {
            @for (name, href, is_current) in links { a href=(href) aria-current=[is_current.then_some("page")] { (name) } }
        }
    }
}

/// For a panel's footer. `summary` describes the visible rows, such as `101–200 of 1,500`.
pub(crate) fn pagination<U: Render>(summary: impl Render, previous: Option<U>, next: Option<U>) -> Markup {
    html! {
        div.pagination.inline {
            span.number { (summary) }
            @if previous.is_some() || next.is_some() {
                @for (label, relation, href) in [("Previous", "prev", &previous), ("Next", "next", &next)] {
                    @if let Some(href) = href {
                        a.button href=(href) rel=(relation) { (label) }
                    } @else {
                        button.button disabled { (label) }
                    }
                }
            }
        }
    }
}
