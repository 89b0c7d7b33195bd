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
    hint: Option<Markup>,
    is_password: bool,
    is_required: bool,
    has_autofocus: bool,
}

impl Field {
    pub(crate) fn value(self, value: &str) -> Self {
        Self { value: Some(value.to_owned()), ..self }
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
                input id=(id) name=(self.name) type=(kind) value=[self.value.as_deref()]
                    required[self.is_required] autofocus[self.has_autofocus]
                    autocomplete="off" autocapitalize="off" spellcheck="false"
                    aria-describedby=(help_id);
                div.field-help id=(help_id) {
                    @if let Some(hint) = &self.hint { div { (hint) } }
                }
            }
        }
    }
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
