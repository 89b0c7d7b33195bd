//! What surrounds every page of a signed-in user: navigation, account, theme switch and keyboard help.

use maud::{Markup, html};

use super::icon::Icon;
use super::text::{plain, text};
use crate::assets::FAVICON;
use crate::url::{HOME, SIGN_OUT, Url};

const THEMES: [(&str, &str, Icon); 3] = [
    ("system", "System theme", Icon::Monitor),
    ("light", "Light theme", Icon::Sun),
    ("dark", "Dark theme", Icon::Moon),
];

pub(crate) struct Frame<'a> {
    pub(crate) cluster: &'a str,
    /// The node that serves the page, such as `node 1`.
    pub(crate) node: &'a str,
    pub(crate) version: &'a str,
    /// `None` if the request is not authenticated.
    pub(crate) user: Option<&'a str>,
    /// The link for a user without a session, unless authentication is off.
    pub(crate) sign_in: Option<Url>,
    pub(crate) can_sign_out: bool,
    pub(crate) is_read_only: bool,
    pub(crate) navigation: &'a [Section],
    /// The result of the user's last action, or empty.
    pub(crate) notice: Markup,
}

/// An entry of the navigation.
#[derive(Clone, Copy)]
pub(crate) struct Section {
    pub(crate) label: &'static str,
    pub(crate) path: &'static str,
    pub(crate) icon: Icon,
    /// Pressing `g` and then this key opens the section.
    pub(crate) key: char,
}

impl Frame<'_> {
    pub(super) fn sidebar(&self, current_path: &str) -> Markup {
        html! {
            header.sidebar {
                (brand())
                nav.sections aria-label="Sections" {
                    @for section in self.navigation {
                        a href=(section.path) data-shortcut={ "g " (section.key) }
                            aria-current=[(section.path == current_path).then_some("page")] {
                            (section.icon) (section.label)
                        }
                    }
                }
                dl.identity {
                    dt { "Cluster" } dd title=(plain(self.cluster)) { (text(self.cluster)) }
                    dt { "Served by" } dd { (self.node) }
                    dt { "Version" } dd title=(self.version) { (self.version) }
                }
                (preferences())
                (self.account())
            }
        }
    }

    fn account(&self) -> Markup {
        let user = self.user.unwrap_or("Anonymous");
        html! {
            div.account {
                span.avatar { (Icon::User) }
                div.account-name title=(plain(user)) {
                    (text(user))
                    @if self.is_read_only { div.detail { "Full API access" } }
                }
                @if let Some(url) = &self.sign_in { a href=(url) { "Sign in" } }
                @if self.can_sign_out {
                    form method="post" action=(SIGN_OUT) {
                        button.icon-button type="submit" title="Sign out" { (Icon::SignOut) }
                    }
                }
            }
        }
    }

    pub(super) fn keyboard_help(&self) -> Markup {
        html! {
            dialog.shortcuts id="shortcuts" aria-labelledby="shortcuts-title" {
                form method="dialog" {
                    h2 id="shortcuts-title" { "Keyboard shortcuts" }
                    button.icon-button type="submit" title="Close" { (Icon::Close) }
                }
                dl {
                    @for section in self.navigation {
                        dt { "Go to " (section.label) } dd { kbd { "g" } " then " kbd { (section.key) } }
                    }
                    dt { "Search" } dd { kbd { "/" } }
                    dt { "Pause or resume live updates" } dd { kbd { "p" } }
                    dt { "Show this list" } dd { kbd { "?" } }
                }
                label.inline { input id="shortcuts-enabled" type="checkbox" checked; "Enable shortcuts" }
            }
        }
    }
}

pub(super) fn brand() -> Markup {
    html! { a.brand href=(HOME) { img src=(FAVICON.url()) alt="" width="26" height="26"; "Flotilla" } }
}

fn preferences() -> Markup {
    html! {
        div.preferences.needs-script {
            div.segments role="group" aria-label="Theme" {
                @for (name, label, icon) in THEMES {
                    button.icon-button type="button" data-set-theme=(name) title=(label) { (icon) }
                }
            }
            button.icon-button id="show-shortcuts" type="button" data-shortcut="?" title="Keyboard shortcuts" {
                (Icon::Keyboard)
            }
        }
    }
}
