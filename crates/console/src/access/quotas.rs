//! The list of quotas.

use super::page::{self, QUOTAS};
use super::quota_changes::{Remove, Set, limits};
use crate::action::Action;
use crate::error::Error;
use crate::listing::{Listing, SortKey};
use crate::request::Request;
use crate::ui::{self, Column, Page};
use flotilla_broker::monitor::AccessState;
use flotilla_types::Quota;
use maud::{Markup, html};

const KEYS: [SortKey<(String, Quota)>; 1] = [("principal", |a, b| a.0.cmp(&b.0))];

pub(super) fn show(request: &Request, state: AccessState, notice: Markup) -> Result<Page, Error> {
    let listing = Listing::new(request, &KEYS)?;
    let (shown, pagination) =
        listing.page(state.quotas.iter().filter(|(name, _)| listing.matches(|| name.clone())).collect());
    let panel = ui::panel("Quotas", table(request, shown))
        .note("Per node. A principal's own quota replaces the one for everyone")
        .footer(html! { (ui::command("flotilla quota list")) (pagination) });
    let body = html! { (notice) (page::search(listing.search(QUOTAS, "Search principals", &[]))) (panel) };
    Ok(page::tabbed(request, QUOTAS, body)
        .actions(html! { a.button.primary href=(Set::PATH) { (Set::TITLE) } }))
}

pub(super) fn table(request: &Request, quotas: Vec<&(String, Quota)>) -> Markup {
    if quotas.is_empty() {
        return ui::empty("No matching quota", "A quota throttles the bytes and requests of a principal.");
    }
    let columns = vec![
        Column::text("Principal"),
        Column::number("Produce"),
        Column::number("Fetch"),
        Column::number("Requests"),
    ];
    page::table(
        request,
        "Quotas",
        columns,
        html! { @for (name, quota) in quotas { (row(request, name, *quota)) } },
    )
}

fn row(request: &Request, principal: &str, quota: Quota) -> Markup {
    let links = html! {
        a href=(Set::url(principal, quota)) aria-label={ "Edit the quota of " (principal) } { "Edit" }
        a href=(page::url(Remove::PATH, principal)) aria-label={ "Remove the quota of " (principal) } { "Remove" }
    };
    html! {
        tr {
            th scope="row" { (page::principal(request, principal)) }
            @for (_, limit) in limits(quota) {
                td.number { @if let Some(limit) = limit { (limit) "/s" } @else { span.muted { "unlimited" } } }
            }
            (page::actions(request, principal, links))
        }
    }
}
