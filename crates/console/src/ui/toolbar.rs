//! A row of controls that filter a page. Their values become the query of its URL.

use maud::{Markup, html};

use super::icon::Icon;

/// Other parameters of the page need hidden fields, because submitting replaces the whole query.
pub(crate) fn toolbar(path: &str, controls: Markup) -> Markup {
    html! { form.toolbar method="get" action=(path) role="search" { (controls) button.button type="submit" { "Apply" } } }
}

/// The `/` key focuses the first search box of a page.
pub(crate) fn search(name: &str, label: &str, value: &str) -> Markup {
    html! {
        span.search {
            (Icon::Search)
            input type="search" name=(name) value=(value) placeholder=(label) aria-label=(label) data-shortcut="/"
                autocomplete="off" autocapitalize="off" spellcheck="false";
        }
    }
}

/// Each option is a value and its label.
pub(crate) fn select(name: &str, label: &str, options: &[(&str, &str)], current: &str) -> Markup {
    let id = format!("field-{name}");
    html! {
        div.field {
            label for=(id) { (label) }
            select id=(id) name=(name) {
                @for &(value, caption) in options { option value=(value) selected[value == current] { (caption) } }
            }
        }
    }
}
