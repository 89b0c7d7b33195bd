//! A page's title and content, and the HTML document around them.

use maud::{DOCTYPE, Markup, Render, html};

use super::frame::{Frame, brand};
use super::live::{banner, toggle};
use super::text::{plain, text};
use crate::assets::{FAVICON, SCRIPT, STYLESHEET};

#[derive(Default)]
pub(crate) struct Page {
    title: String,
    body: Markup,
    section: &'static str,
    crumbs: Vec<Markup>,
    status: Markup,
    summary: Markup,
    actions: Markup,
}

impl Page {
    pub(crate) fn new(title: impl Into<String>, body: Markup) -> Self {
        Self { title: title.into(), body, ..Self::default() }
    }

    /// Highlights the navigation entry with this path, unless the page has selected one.
    pub(crate) fn section(self, section: &'static str) -> Self {
        if self.section.is_empty() { Self { section, ..self } } else { self }
    }

    /// Appends a link to an ancestor of this page.
    pub(crate) fn crumb(mut self, label: &str, href: &str) -> Self {
        self.crumbs.push(html! { a href=(href) { (text(label)) } });
        self
    }

    /// Shown next to the title, and updated with the live regions.
    pub(crate) fn status(self, status: Markup) -> Self {
        Self { status, ..self }
    }

    /// Shown below the title, and updated with the live regions.
    pub(crate) fn summary(self, summary: impl Render) -> Self {
        Self { summary: summary.render(), ..self }
    }

    pub(crate) fn actions(self, actions: Markup) -> Self {
        Self { actions, ..self }
    }

    /// The document with navigation.
    pub(crate) fn framed(&self, frame: &Frame<'_>) -> Markup {
        self.document(
            "framed",
            html! {
                a.button.skip-link href="#content" { "Skip to content" }
                (frame.sidebar(self.section))
                main.stack id="content" tabindex="-1" {
                    div.page-header {
                        (self.heading())
                        div.inline { (self.actions) (toggle()) }
                    }
                    (banner())
                    (frame.notice)
                    (self.body)
                }
                (frame.keyboard_help())
            },
        )
    }

    /// The document for a user who is not signed in, which reveals nothing about the cluster.
    pub(crate) fn standalone(&self) -> Markup {
        self.document(
            "standalone",
            html! { header { (brand()) } main.stack { (self.heading()) (self.body) } },
        )
    }

    fn heading(&self) -> Markup {
        html! {
            div.page-heading id="page-heading" {
                @if !self.crumbs.is_empty() {
                    nav.crumbs aria-label="Breadcrumbs" { @for crumb in &self.crumbs { (crumb) } }
                }
                div.inline { h1 { (text(&self.title)) } (self.status) }
                div.muted { (self.summary) }
            }
        }
    }

    fn document(&self, layout: &str, content: Markup) -> Markup {
        html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { (plain(&self.title)) " · Flotilla" }
                    link rel="icon" type="image/svg+xml" href=(FAVICON.url());
                    link rel="stylesheet" href=(STYLESHEET.url());
                    // Not deferred, so that the selected theme applies to the first paint.
                    script src=(SCRIPT.url()) {}
                }
                body class=(layout) {
                    (content)
                    div.visually-hidden id="announcement" role="status" {}
                }
            }
        }
    }
}
