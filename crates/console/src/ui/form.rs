//! Forms, their fields and buttons.

use maud::{Markup, Render, html};

pub(crate) fn form(action: &str, fields: Markup) -> Markup {
    html! { form.form method="post" action=(action) { (fields) } }
}

/// A labelled input. Its name must be unique in the page.
pub(crate) fn field(name: &str, label: &str) -> Field {
    Field { name: name.to_owned(), label: label.to_owned(), ..Field::default() }
}

#[derive(Default)]
pub(crate) struct Field {
    name: String,
    label: String,
    value: Option<String>,
    placeholder: Option<String>,
    rows: Option<u8>,
    hint: Option<Markup>,
    is_password: bool,
    is_required: bool,
    has_autofocus: bool,
}

impl Field {
    pub(crate) fn value(self, value: &str) -> Self {
        Self { value: Some(value.to_owned()), ..self }
    }

    /// Describes what a blank field means.
    pub(crate) fn placeholder(self, placeholder: &str) -> Self {
        Self { placeholder: Some(placeholder.to_owned()), ..self }
    }

    /// Makes the field multiline. Browsers submit its line breaks as CRLF.
    pub(crate) fn rows(self, rows: u8) -> Self {
        Self { rows: Some(rows), ..self }
    }

    pub(crate) fn hint(self, hint: impl Render) -> Self {
        Self { hint: Some(hint.render()), ..self }
    }

    pub(crate) fn password(self) -> Self {
        Self { is_password: true, ..self }
    }

    pub(crate) fn required(self) -> Self {
        Self { is_required: true, ..self }
    }

    pub(crate) fn autofocus(self) -> Self {
        Self { has_autofocus: true, ..self }
    }
}

impl Render for Field {
    fn render(&self) -> Markup {
        let id = format!("field-{}", self.name);
        let help_id = format!("{id}-help");
        let kind = if self.is_password { "password" } else { "text" };
        html! {
            div.field {
                label for=(id) { (self.label) }
                @if let Some(rows) = self.rows {
                    textarea id=(id) name=(self.name) rows=(rows) placeholder=[self.placeholder.as_deref()]
                        required[self.is_required] autofocus[self.has_autofocus]
                        autocomplete="off" autocapitalize="off" spellcheck="false" aria-describedby=(help_id) {
                        // HTML parsers drop the first line feed.
                        "\n" (self.value.as_deref().unwrap_or_default())
                    }
                } @else {
                    input id=(id) name=(self.name) type=(kind) value=[self.value.as_deref()] placeholder=[self.placeholder.as_deref()]
                        required[self.is_required] autofocus[self.has_autofocus]
                        autocomplete="off" autocapitalize="off" spellcheck="false"
                        aria-describedby=(help_id);
                }
                div.field-help id=(help_id) {
                    @if let Some(hint) = &self.hint { div { (hint) } }
                }
            }
        }
    }
}

/// Optional fields, which are submitted even while they are collapsed.
pub(crate) fn disclosure(label: &str, is_open: bool, fields: Markup) -> Markup {
    html! { details.disclosure open[is_open] { summary { (label) } (fields) } }
}

pub(crate) fn hidden(name: &str, value: &str) -> Markup {
    html! { input type="hidden" name=(name) value=(value); }
}

pub(crate) fn submit(label: &str) -> Markup {
    html! { button.button.primary type="submit" { (label) } }
}

pub(crate) fn link_button(label: &str, href: &str) -> Markup {
    html! { a.button href=(href) { (label) } }
}
