//! Tables, which scroll horizontally in narrow windows.

use maud::{Markup, html};

use super::text::plain;

#[derive(Clone, Copy)]
pub(crate) struct Column {
    label: &'static str,
    is_number: bool,
}

impl Column {
    pub(crate) const fn text(label: &'static str) -> Self {
        Self { label, is_number: false }
    }

    /// A right-aligned column. Its cells need the class `number`.
    pub(crate) const fn number(label: &'static str) -> Self {
        Self { label, is_number: true }
    }
}

/// `label` names the table for screen readers and must be unique in the page.
pub(crate) fn table(label: &str, columns: &[Column], rows: Markup) -> Markup {
    html! {
        // Focusable, so that the arrow keys can scroll it.
        div.table role="region" aria-label=(plain(label)) tabindex="0" {
            table {
                thead { tr { @for column in columns { th.number[column.is_number] scope="col" { (column.label) } } } }
                tbody { (rows) }
            }
        }
    }
}
