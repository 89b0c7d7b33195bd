//! The list of tokens.

use super::lockout::is_session_token;
use super::page::{self, TOKENS};
use super::token_changes::{Create, ID, Revoke, Rotate};
use crate::action::Action;
use crate::error::Error;
use crate::group_page::interval;
use crate::listing::{Listing, SortKey};
use crate::request::Request;
use crate::ui::{self, Column, Page, Tone};
use crate::url::Url;
use flotilla_broker::admin::TokenInfo;
use flotilla_broker::monitor::AccessState;
use flotilla_types::TimestampMs;
use maud::{Markup, html};

const SHOW: &str = "show";
const EXPIRY_WARNING_MS: i64 = 7 * 86_400_000;
const KEYS: [SortKey<TokenInfo>; 3] = [
    ("principal", |a, b| (&a.principal, a.created_at).cmp(&(&b.principal, b.created_at))),
    ("created", |a, b| a.created_at.cmp(&b.created_at)),
    ("ends", |a, b| a.ends_at().unwrap_or(i64::MAX).cmp(&b.ends_at().unwrap_or(i64::MAX))),
];

pub(super) fn show(request: &Request, state: AccessState, notice: Markup) -> Result<Page, Error> {
    let (listing, now) = (Listing::new(request, &KEYS)?, request.clock.wall());
    let shows_all = request.params.choice(SHOW, &[("valid", false), ("all", true)])?;
    let selected = state.tokens.iter().filter(|token| {
        (shows_all || token.is_valid_at(now))
            && listing.matches(|| format!("{} {}", token.principal, token.id))
    });
    let (shown, pagination) = listing.page(selected.collect());
    let panel = ui::panel("Tokens", table(request, shown, Some(&listing)))
        .actions(listing.filter("Tokens to show", SHOW, &[("valid", "Valid"), ("all", "All")]))
        .footer(html! { (ui::command("flotilla token list")) (pagination) });
    let body = html! { (notice) (page::search(listing.search(TOKENS, "Search principals and IDs", &[SHOW]))) (panel) };
    Ok(page::tabbed(request, TOKENS, body)
        .actions(html! { a.button.primary href=(Create::PATH) { (Create::TITLE) } }))
}

/// With a listing, the columns are sortable.
pub(super) fn table(
    request: &Request,
    tokens: Vec<&TokenInfo>,
    listing: Option<&Listing<'_, TokenInfo>>,
) -> Markup {
    if tokens.is_empty() {
        return ui::empty(
            "No matching tokens",
            "Certificates, OpenID tokens and the tokens in auth.admin_token_file are not listed.",
        );
    }
    let sortable = |label: &'static str, sort: &str| match listing {
        Some(listing) => listing.sortable(Column::text(label), sort),
        None => Column::text(label),
    };
    let columns = vec![
        sortable("Principal", "principal"),
        Column::text("ID"),
        Column::text("State"),
        sortable("Created", "-created"),
        sortable("Ends", "ends"),
    ];
    page::table(request, "Tokens", columns, html! { @for token in tokens { (row(request, token)) } })
}

fn row(request: &Request, token: &TokenInfo) -> Markup {
    let (id, now) = (token.id.to_string(), request.clock.wall());
    let links = html! {
        @if token.is_valid_at(now) {
            @for (label, path) in [("Rotate", Rotate::PATH), ("Revoke", Revoke::PATH)] {
                a href=(Url::new(path).with(ID, &id)) aria-label={ (label) " token " (id) } { (label) }
            }
        }
    };
    html! {
        tr data-key=(id) {
            th scope="row" { (page::principal(request, &token.principal)) }
            td { span.inline { span.mono { (id) } @if is_session_token(request, token.id) { (ui::tag("this session")) } } }
            td { (badge(token, now)) }
            td { (relative(token.created_at, now)) }
            td { @if let Some(end) = token.ends_at() { (relative(end, now)) } @else { span.muted { "never" } } }
            (page::actions(request, &token.principal, links))
        }
    }
}

fn badge(token: &TokenInfo, now: TimestampMs) -> Markup {
    let (tone, label) = match token.ends_at() {
        Some(end) if end <= now && token.revoked_at == Some(end) => (Tone::Neutral, "Revoked"),
        Some(end) if end <= now => (Tone::Neutral, "Expired"),
        _ if token.revoked_at.is_some() => (Tone::Info, "Rotated"),
        Some(end) if end - now < EXPIRY_WARNING_MS => (Tone::Warning, "Expires soon"),
        _ => (Tone::Good, "Valid"),
    };
    ui::badge(tone, label)
}

fn relative(time: TimestampMs, now: TimestampMs) -> Markup {
    html! { @if time > now { "in " (interval(time, now)) } @else { (interval(time, now)) " ago" } }
}
