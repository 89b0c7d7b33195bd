//! The pages that belong to no section: sign-in and errors.

use crate::assets::{FAVICON, STYLESHEET};
use crate::error::{Error, timeout_marker};
use crate::ui::{self, Page};
use crate::url::{HOME, SIGN_IN, Url};
use maud::{DOCTYPE, Markup, html};

pub(crate) fn sign_in(next: &Url, error: Option<&Error>, is_optional: bool) -> Page {
    let hint = "A token of this cluster or of its OpenID provider.";
    let fields = html! {
        (ui::hidden("next", &next.to_string()))
        (ui::field("token", "Token").password().required().autofocus().hint(hint))
        (ui::submit("Sign in"))
    };
    let body = html! {
        @if let Some(error) = error { div role="alert" { (error) } }
        (ui::form(SIGN_IN, fields))
        @if is_optional { a href=(next) { "Continue without a token" } }
        p.detail { "An administrator can create a token with " code { "flotilla token create" } "." }
    };
    Page::new("Sign in", body)
}

pub(crate) fn error(error: &Error) -> Page {
    let details = html! {
        p data-timeout=[timeout_marker(&error.failure)] { (error.remedy()) }
        p { (ui::tag(error.failure.reason.name())) }
        p { (ui::link_button("Go to the overview", HOME)) }
    };
    Page::new(error.title(), ui::error(&error.failure.message, details))
}

/// A document that immediately navigates to `target`.
pub(crate) fn forward(target: &Url) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta http-equiv="refresh" content={ "0; url=" (target) };
                title { "Flotilla" }
                link rel="icon" href=(FAVICON.url());
                link rel="stylesheet" href=(STYLESHEET.url());
            }
            body.standalone { a href=(target) { "Continue to the console" } }
        }
    }
}
