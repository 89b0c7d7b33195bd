//! The paths, tabs and links that the access pages share.

use super::fields::{self, PRINCIPAL};
use super::warnings;
use crate::error::Error;
use crate::request::Request;
use crate::response::Response;
use crate::ui::{self, Column, Page, Tone};
use crate::url::Url;
use flotilla_broker::monitor::AccessState;
use flotilla_input::access::principals::EVERYONE;
use maud::{Markup, html};

pub(super) const ACLS: &str = "/console/access";
pub(super) const TOKENS: &str = "/console/access/tokens";
pub(super) const QUOTAS: &str = "/console/access/quotas";
pub(super) const CHECK: &str = "/console/access/check";
pub(super) const PRINCIPAL_PAGE: &str = "/console/access/principal";
pub(crate) const OWN: &str = "/console/access/own";

const TABS: [(&str, &str); 5] =
    [("ACLs", ACLS), ("Tokens", TOKENS), ("Quotas", QUOTAS), ("Check", CHECK), ("Your access", OWN)];

/// Renders a page. The markup is a notice if the ACLs are not enforced on all clients.
type View = fn(&Request, AccessState, Markup) -> Result<Page, Error>;

/// Redirects other users to their own permissions.
pub(super) async fn for_administrator(request: &Request, view: View) -> Result<Response, Error> {
    if !request.is_administrator() {
        return Ok(Response::Redirect(Url::new(OWN)));
    }
    fields::reject_tokens(&request.params)?;
    let state = request.broker.access_state(&request.context)?;
    let notice = enforcement(request).await;
    Ok(view(request, state, notice)?.into())
}

pub(super) async fn enforcement(request: &Request) -> Markup {
    let warning = warnings::anonymous_access(request).await;
    html! { @if let Some(warning) = warning { (ui::notice(Tone::Warning, "Authentication is not required", warning)) } }
}

/// `tab` is the path of the current tab.
pub(super) fn tabbed(request: &Request, tab: &str, body: Markup) -> Page {
    let tabs = TABS.map(|(label, path)| (label, path, path == tab));
    Page::new("Access", html! { @if request.is_administrator() { (ui::tabs("Access", &tabs)) } (body) })
}

/// Marks a toolbar in which the script replaces a pasted token with its id.
pub(super) fn search(toolbar: Markup) -> Markup {
    html! { div data-token-search { (toolbar) } }
}

pub(super) fn url(path: &'static str, principal: &str) -> Url {
    Url::new(path).with(PRINCIPAL, principal)
}

/// The API accepts a token as the name of a principal. Such a name is neither displayed nor put into a link.
pub(super) fn principal(request: &Request, name: &str) -> Markup {
    if fields::is_token(name) {
        return ui::badge(Tone::Danger, "A token, not a principal: remove it with the CLI");
    }
    let label = ui::text(if name == EVERYONE { "Everyone (*)" } else { name });
    html! { @if request.is_administrator() { a href=(url(PRINCIPAL_PAGE, name)) { (label) } } @else { (label) } }
}

/// A table whose rows end with [`actions`].
pub(super) fn table(request: &Request, label: &str, mut columns: Vec<Column>, rows: Markup) -> Markup {
    columns.extend(request.is_administrator().then(|| Column::number("Actions")));
    ui::table(label, &columns, rows)
}

pub(super) fn actions(request: &Request, principal: &str, links: Markup) -> Markup {
    html! { @if request.is_administrator() { td.number.row-actions { @if !fields::is_token(principal) { (links) } } } }
}
