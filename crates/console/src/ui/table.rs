//! Tables, which scroll horizontally in narrow windows.

use maud::{Markup, Render, html};

use super::text::plain;

#[derive(Clone)]
pub(crate) struct Column {
    label: &'static str,
    is_number: bool,
    sort_link: Option<Markup>,
    direction: Option<&'static str>,
}

impl Column {
    pub(crate) const fn text(label: &'static str) -> Self {
        Self { label, is_number: false, sort_link: None, direction: None }
    }

    /// A right-aligned column. Its cells need the class `number`.
    pub(crate) const fn number(label: &'static str) -> Self {
        Self { label, is_number: true, sort_link: None, direction: None }
    }

    /// `href` sorts by this column. `is_descending` is `None` unless the table is sorted by it.
    pub(crate) fn sortable(self, href: impl Render, is_descending: Option<bool>) -> Self {
        let direction =
            is_descending.map(|is_descending| if is_descending { "descending" } else { "ascending" });
        Self { sort_link: Some(html! { a href=(href) { (self.label) } }), direction, ..self }
    }
}

impl Render for Column {
    fn render(&self) -> Markup {
        html! {
            th.number[self.is_number] scope="col" aria-sort=[self.direction] {
                @if let Some(link) = &self.sort_link { (link) } @else { (self.label) }
            }
        }
    }
}

/// `label` names the table for screen readers and must be unique in the page.
pub(crate) fn table(label: &str, columns: &[Column], rows: Markup) -> Markup {
    html! {
        // Focusable, so that the arrow keys can scroll it.
        div.table role="region" aria-label=(plain(label)) tabindex="0" {
            table {
                thead { tr { @for column in columns { (column) } } }
                tbody { (rows) }
            }
        }
    }
}
