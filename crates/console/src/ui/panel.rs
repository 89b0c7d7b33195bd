//! Titled sections of a page.

use maud::{Markup, Render, html};

use super::text::{plain, text};

pub(crate) fn panel(title: &str, body: impl Render) -> Panel {
    Panel { title: title.to_owned(), body: body.render(), ..Panel::default() }
}

#[derive(Default)]
pub(crate) struct Panel {
    title: String,
    body: Markup,
    note: Option<Markup>,
    actions: Option<Markup>,
    footer: Option<Markup>,
}

impl Panel {
    /// Secondary text next to the title.
    pub(crate) fn note(self, note: impl Render) -> Self {
        Self { note: Some(note.render()), ..self }
    }

    pub(crate) fn actions(self, actions: impl Render) -> Self {
        Self { actions: Some(actions.render()), ..self }
    }

    pub(crate) fn footer(self, footer: impl Render) -> Self {
        Self { footer: Some(footer.render()), ..self }
    }
}

impl Render for Panel {
    fn render(&self) -> Markup {
        html! {
            section.panel data-key=(plain(&self.title)) {
                header {
                    h2 { (text(&self.title)) }
                    @if let Some(note) = &self.note { span.detail { (note) } }
                    @if let Some(actions) = &self.actions { div.panel-actions.inline { (actions) } }
                }
                div.panel-body { (self.body) }
                @if let Some(footer) = &self.footer { footer { (footer) } }
            }
        }
    }
}

/// Places panels side by side if the window is wide enough.
pub(crate) fn columns(panels: Markup) -> Markup {
    html! { div.columns { (panels) } }
}
