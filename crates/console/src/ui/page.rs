//! A page's title and content, and the HTML document around them.

use maud::{DOCTYPE, Markup, html};

use super::frame::{Frame, brand};
use super::live::{banner, toggle};
use super::text::{plain, text};
use crate::assets::{FAVICON, SCRIPT, STYLESHEET};

#[derive(Default)]
pub(crate) struct Page {
    title: String,
    body: Markup,
    section: &'static str,
    status: Markup,
}

impl Page {
    pub(crate) fn new(title: impl Into<String>, body: Markup) -> Self {
        Self { title: title.into(), body, ..Self::default() }
    }

    /// Highlights the navigation entry with this path.
    pub(crate) fn section(self, section: &'static str) -> Self {
        Self { section, ..self }
    }

    /// Shown next to the title, and updated with the live regions.
    pub(crate) fn status(self, status: Markup) -> Self {
        Self { status, ..self }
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
                        (toggle())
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
                div.inline { h1 { (text(&self.title)) } (self.status) }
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
