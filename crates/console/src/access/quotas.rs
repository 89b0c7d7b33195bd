//! The list of quotas.

use super::fields;
use super::page::{self, QUOTAS};
use super::quota_changes::{Remove, Set, entity_url};
use crate::action::Action;
use crate::error::Error;
use crate::listing::{Listing, SortKey};
use crate::request::Request;
use crate::ui::{self, Column, Page};
use flotilla_broker::monitor::AccessState;
use flotilla_input::quota::texts;
use flotilla_types::quota::{QuotaEntity, QuotaEntry, QuotaLimits};
use maud::{Markup, html};

const KEYS: [SortKey<QuotaEntry>; 1] = [("principal", |a, b| a.0.cmp(&b.0))];

pub(super) fn show(request: &Request, state: AccessState, notice: Markup) -> Result<Page, Error> {
    let listing = Listing::new(request, &KEYS)?;
    let (shown, pagination) =
        listing.page(state.quotas.iter().filter(|(name, _)| listing.matches(|| name.to_string())).collect());
    let panel = ui::panel("Quotas", table(request, shown))
        .note("Per node. Each limit comes from the most specific quota that has it")
        .footer(html! { (ui::command("flotilla quota list")) (pagination) });
    let body = html! { (notice) (page::search(listing.search(QUOTAS, "Search principals", &[]))) (panel) };
    Ok(page::tabbed(request, QUOTAS, body)
        .actions(html! { a.button.primary href=(Set::PATH) { (Set::TITLE) } }))
}

pub(super) fn table(request: &Request, quotas: Vec<&QuotaEntry>) -> Markup {
    if quotas.is_empty() {
        return ui::empty("No matching quota", "A quota throttles the bytes and requests of a principal.");
    }
    let columns = vec![
        Column::text("Principal"),
        Column::text("Client ID"),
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

fn row(request: &Request, entity: &QuotaEntity, limits: QuotaLimits) -> Markup {
    let (name, QuotaEntity { principal, client_id }) = (entity.to_string(), entity);
    let links = html! {
        a href=(Set::url(entity, limits)) aria-label={ "Edit the quota of " (name) } { "Edit" }
        a href=(entity_url(Remove::PATH, entity)) aria-label={ "Remove the quota of " (name) } { "Remove" }
    };
    html! {
        tr {
            th scope="row" { @if principal.is_empty() { span.muted { "all" } } @else { (page::principal(request, principal)) } }
            td {
                @if client_id.is_empty() { span.muted { "all" } }
                @else if fields::is_token(client_id) { span.muted { "a token" } }
                @else { (ui::text(client_id)) }
            }
            @for (text, limit) in texts(limits).into_iter().zip(limits.each()) {
                td.number { @if limit > Some(0) { (text) "/s" } @else { span.muted { (text) } } }
            }
            (page::actions(request, &name, links))
        }
    }
}
