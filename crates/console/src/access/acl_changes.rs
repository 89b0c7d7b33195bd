//! The actions that grant and revoke operations.

use super::fields::{self, CHECKED, PRINCIPAL, RESOURCE};
use super::page::{self, ACLS, PRINCIPAL_PAGE};
use super::{lockout, warnings};
use crate::action::{self, Action, Outcome};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::ui;
use crate::url::Url;
use flotilla_broker::admin::Rule;
use flotilla_broker::monitor::AccessState;
use flotilla_input::access::principals::EVERYONE;
use flotilla_input::access::remaining;
use flotilla_types::{Operation, Operations, Reason, ResourcePattern, shell};
use maud::{Markup, html};

pub(super) struct Grant(Rule);

impl Action for Grant {
    const PATH: &'static str = "/console/access/grant";
    const TITLE: &'static str = "Grant access";
    const TARGET: &'static [&'static str] = &[];
    const IS_DESTRUCTIVE: bool = false;

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        let params = &request.params;
        let hint = "cluster, topic:NAME, group:NAME, subject:NAME or transactional_id:NAME. A trailing * matches a prefix.";
        Ok(Some(html! {
            (fields::principal_field(params, "The name in a token or certificate, or * for everyone who authenticates."))
            (ui::field(RESOURCE, "Resource").value(fields::value(params, RESOURCE)).hint(hint).required())
            (fields::operation_boxes(params, "Operations", Operation::ALL.into_iter().collect()))
        }))
    }

    fn back(_: &Params) -> Url {
        Url::new(ACLS)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        parse_rule(params).map(Self)
    }

    fn name(&self) -> String {
        self.0.principal.clone()
    }

    fn command(&self) -> String {
        command("access grant", &self.0)
    }

    fn is_destructive(&self) -> bool {
        self.0.principal == EVERYONE || lockout::grants_full_access(&self.0)
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let (rule, state) = (&self.0, request.broker.access_state(&request.context)?);
        let warnings = warnings::grant(request, &state, rule).await;
        Ok(html! {
            p {
                @if rule.principal == EVERYONE { "Everyone who authenticates" } @else { (ui::text(&rule.principal)) }
                @if lockout::grants_full_access(rule) { " gets full access to all data, and can manage tokens and ACLs." }
                @else { " gets " (ui::text(&permission(rule))) "." }
            }
            @for warning in &warnings { p { (ui::text(warning)) } }
        })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let (rule, state) = (&self.0, request.broker.access_state(&request.context)?);
        let warnings = warnings::grant(request, &state, rule).await;
        request.broker.grant(&request.context, rule.clone()).await?;
        let message = format!("Granted {} to {}", permission(rule), rule.principal);
        Ok(Outcome { message, warnings, next: page::url(PRINCIPAL_PAGE, &rule.principal) })
    }
}

pub(super) struct Revoke(Rule);

impl Revoke {
    /// The form, with all operations of the ACL selected.
    pub fn url(rule: &Rule) -> Url {
        let url = rule
            .operations
            .each()
            .fold(Url::new(Self::PATH), |url, operation| url.with(operation.name(), CHECKED));
        url.with(PRINCIPAL, &rule.principal).with(RESOURCE, &rule.resource)
    }
}

impl Action for Revoke {
    const PATH: &'static str = "/console/access/revoke";
    const TITLE: &'static str = "Revoke access";
    const TARGET: &'static [&'static str] = &[PRINCIPAL, RESOURCE];
    const IS_DESTRUCTIVE: bool = true;

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        let (principal, resource) = parse_target(&request.params)?;
        let offered = granted(&request.broker.access_state(&request.context)?, &principal, &resource)?;
        let legend = ui::plain(&format!("Operations to revoke on {resource}"));
        Ok(Some(fields::operation_boxes(&request.params, &legend, offered)))
    }

    fn back(_: &Params) -> Url {
        Url::new(ACLS)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        parse_rule(params).map(Self)
    }

    fn name(&self) -> String {
        self.0.principal.clone()
    }

    fn command(&self) -> String {
        command("access revoke", &self.0)
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let (rule, state) = (&self.0, request.broker.access_state(&request.context)?);
        let kept = granted(&state, &rule.principal, &rule.resource)?.without(rule.operations);
        Ok(html! {
            p {
                @if kept.is_empty() { "The ACL is deleted." } @else { "The ACL keeps " (kept.to_string()) "." }
                " This also affects connected clients."
            }
            @for warning in warnings::revoked_acl(&state, rule) { p { (ui::text(&warning)) } }
            (action::warned(&lockout::of_acl(request, &state, rule)))
        })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let (rule, before) = (&self.0, request.broker.access_state(&request.context)?);
        granted(&before, &rule.principal, &rule.resource)?;
        action::require_warned(request, &lockout::of_acl(request, &before, rule))?;
        let unreachable = request.broker.revoke(&request.context, rule.clone()).await?;
        let mut warnings = warnings::revoked_acl(&before, rule);
        warnings.extend(unreachable.into_iter().map(remaining::unreachable));
        let message = format!("Revoked {} from {}", permission(rule), rule.principal);
        Ok(Outcome { message, warnings, next: page::url(PRINCIPAL_PAGE, &rule.principal) })
    }
}

fn parse_target(params: &Params) -> Result<(String, ResourcePattern), Error> {
    Ok((fields::parse_principal(params)?, params.required_with(RESOURCE, fields::parse_resource)?))
}

fn parse_rule(params: &Params) -> Result<Rule, Error> {
    let (principal, resource) = parse_target(params)?;
    Ok(Rule { principal, resource, operations: fields::parse_operations(params)? })
}

fn granted(state: &AccessState, principal: &str, resource: &ResourcePattern) -> Result<Operations, Error> {
    let rule = state.rules.iter().find(|rule| rule.principal == principal && rule.resource == *resource);
    rule.map(|rule| rule.operations)
        .ok_or_else(|| Error::new(Reason::NotFound, format!("{principal} has no ACL for {resource}")))
}

fn permission(rule: &Rule) -> String {
    format!("{} on {}", rule.operations, rule.resource)
}

fn command(path: &str, rule: &Rule) -> String {
    shell::command(path, &[&rule.principal, &rule.operations.to_string(), &rule.resource.to_string()], &[])
}
