//! Lists of ACLs: all of them, or those that apply to a resource.

use super::acl_changes::{Deny, Grant, Revoke};
use super::fields::{self, RESOURCE};
use super::lockout::grants_full_access;
use super::page::{self, ACLS};
use crate::action::Action;
use crate::error::Error;
use crate::listing::{Listing, SortKey};
use crate::request::Request;
use crate::response::Response;
use crate::topic_page;
use crate::ui::{self, Column, Page, Tone};
use crate::url::Url;
use flotilla_broker::monitor::AccessState;
use flotilla_types::access::{Acl, Effect};
use flotilla_types::{ResourceClass, ResourcePattern};
use maud::{Markup, Render, html};

const KEYS: [SortKey<Acl>; 2] =
    [("principal", |a, b| a.principal.cmp(&b.principal)), ("resource", |a, b| a.resource.cmp(&b.resource))];

pub(super) fn show(request: &Request, mut state: AccessState, notice: Markup) -> Result<Page, Error> {
    let params = &request.params;
    if let Some(resource) = params.optional_with(RESOURCE, fields::parse_resource)? {
        state.rules.retain(|rule| applies_to(rule, &resource));
    }
    let controls = html! {
        (ui::search("q", "Search principals, resources and operations", fields::value(params, "q")))
        (ui::field(RESOURCE, "Applies to").value(fields::value(params, RESOURCE)).placeholder("topic:orders"))
        @if let Some(sort) = params.text("sort") { (ui::hidden("sort", sort)) }
    };
    let acls = panel(request, &state.rules, None)?;
    let body = html! { (notice) (page::search(ui::toolbar(ACLS, controls))) (acls) };
    Ok(page::tabbed(request, ACLS, body)
        .actions(html! { a.button href=(Deny::PATH) { (Deny::TITLE) } a.button.primary href=(Grant::PATH) { (Grant::TITLE) } }))
}

pub(crate) async fn of_topic(request: &Request) -> Result<Response, Error> {
    page::for_administrator(request, topic_tab).await
}

fn topic_tab(request: &Request, mut state: AccessState, notice: Markup) -> Result<Page, Error> {
    let topic = topic_page::load(request)?;
    let resource = ResourcePattern::of(ResourceClass::Topic, topic.name.as_str()).map_err(Error::invalid)?;
    state.rules.retain(|rule| applies_to(rule, &resource));
    let acls = panel(request, &state.rules, Some(Url::new(Grant::PATH).with(RESOURCE, resource)))?;
    Ok(topic_page::page(request, &topic, topic_page::ACCESS, html! { (notice) (acls) }))
}

/// Whether the ACL allows or denies anything on at least one resource of the pattern.
fn applies_to(rule: &Acl, pattern: &ResourcePattern) -> bool {
    rule.covers_everything()
        || rule.resource.covers(&pattern.resource())
        || pattern.covers(&rule.resource.resource())
}

/// `grant` is the link to a form that adds to these ACLs.
pub(super) fn panel(request: &Request, rules: &[Acl], grant: Option<Url>) -> Result<Markup, Error> {
    let listing = Listing::new(request, &KEYS)?;
    let (shown, pagination) =
        listing.page(rules.iter().filter(|rule| listing.matches(|| rule.to_string())).collect());
    let columns = vec![
        listing.sortable(Column::text("Principal"), "principal"),
        listing.sortable(Column::text("Resource"), "resource"),
        Column::text("Operations"),
    ];
    let content = if shown.is_empty() {
        ui::empty("No matching ACLs", "A request that no ACL allows is denied.")
    } else {
        page::table(request, "ACLs", columns, html! { @for rule in shown { (row(request, rule)) } })
    };
    Ok(ui::panel("ACLs", content)
        .actions(html! { @if let Some(url) = grant { a.button href=(url) { (Grant::TITLE) } } })
        .footer(
            html! { @if request.is_administrator() { (ui::command("flotilla access list")) } (pagination) },
        )
        .render())
}

fn row(request: &Request, rule: &Acl) -> Markup {
    let resource = ui::text(&rule.resource.to_string());
    let revoke = html! { a href=(Revoke::url(rule)) aria-label={ "Revoke " (ui::plain(&rule.to_string())) } { "Revoke" } };
    html! {
        tr {
            th scope="row" { (page::principal(request, &rule.principal)) }
            th.mono scope="row" {
                @if request.is_administrator() { a href=(Url::new(ACLS).with(RESOURCE, &rule.resource)) { (resource) } }
                @else { (resource) }
            }
            td {
                div.inline {
                    @if rule.effect == Effect::Deny { (ui::badge(Tone::Danger, "Deny")) }
                    @for operation in rule.operations.each() { (ui::tag(operation.name())) }
                    @if grants_full_access(rule) { span.detail { "full access" } }
                }
            }
            (page::actions(request, &rule.principal, revoke))
        }
    }
}
