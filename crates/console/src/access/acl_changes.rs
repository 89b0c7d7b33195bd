//! The actions that grant, deny and revoke operations.

use super::fields::{self, CHECKED, PRINCIPAL, RESOURCE};
use super::page::{self, ACLS, PRINCIPAL_PAGE};
use super::{lockout, warnings};
use crate::action::{self, Action, Outcome, effects};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::ui;
use crate::url::Url;
use flotilla_broker::monitor::AccessState;
use flotilla_broker::{Change, ChangeResult};
use flotilla_input::access::principals::EVERYONE;
use flotilla_input::access::remaining;
use flotilla_types::access::{Acl, AclChanges, AclOperations, Effect};
use flotilla_types::{Reason, shell};
use maud::{Markup, html};

/// The parameter that selects the deny ACL for a revocation.
const DENY: &str = "deny";

pub(super) type Grant = Add<false>;
pub(super) type Deny = Add<true>;

pub(super) struct Add<const DENIES: bool>(Acl);

impl<const DENIES: bool> Action for Add<DENIES> {
    const PATH: &'static str = if DENIES { "/console/access/deny" } else { "/console/access/grant" };
    const TITLE: &'static str = if DENIES { "Deny access" } else { "Grant access" };
    const TARGET: &'static [&'static str] = &[];
    const IS_DESTRUCTIVE: bool = false;

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        let params = &request.params;
        let hint = "cluster, topic:NAME, group:NAME, subject:NAME or transactional_id:NAME. A trailing * matches a prefix.";
        let has_kafka_operation = AclOperations::KAFKA.each().any(|one| params.text(one.name()).is_some());
        Ok(Some(html! {
            (fields::principal_field(params, "The name in a token or certificate, or * for everyone who authenticates."))
            (ui::field(RESOURCE, "Resource").value(fields::value(params, RESOURCE)).hint(hint).required())
            (fields::operation_boxes(params, "Operations", AclOperations::NATIVE))
            details open[has_kafka_operation] {
                summary { "Operations with Kafka's meaning" }
                (fields::operation_boxes(params, "Kafka operations", AclOperations::KAFKA))
            }
        }))
    }

    fn back(_: &Params) -> Url {
        Url::new(ACLS)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        let effect = if DENIES { Effect::Deny } else { Effect::Allow };
        let acl = Acl { effect, ..parse_rule(params)? };
        acl.check().map_err(Error::invalid)?;
        Ok(Self(acl))
    }

    fn name(&self) -> String {
        self.0.principal.clone()
    }

    fn command(&self) -> String {
        command(if DENIES { "access deny" } else { "access grant" }, &self.0, &[])
    }

    fn is_destructive(&self) -> bool {
        DENIES || self.0.principal == EVERYONE || lockout::grants_full_access(&self.0)
    }

    fn change(&self) -> Option<Change> {
        Some(addition(&self.0))
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let (rule, state) = (&self.0, request.broker.access_state(&request.context)?);
        let (effects, _) = effects::review(request, addition(rule)).await?;
        let warnings = warnings::grant(request, &state, rule).await;
        Ok(html! {
            p {
                @if rule.principal == EVERYONE { "Everyone who authenticates" } @else { (ui::text(&rule.principal)) }
                @if lockout::grants_full_access(rule) { " gets full access to all data, and can manage tokens and ACLs." }
                @else if rule.covers_everything() { " loses all access. This also affects connected clients." }
                @else if DENIES { " is denied " (ui::text(&permission(rule))) ". This also affects connected clients." }
                @else { " gets " (ui::text(&permission(rule))) "." }
            }
            (effects)
            @for warning in &warnings { p { (ui::text(warning)) } }
        })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let (rule, state) = (&self.0, request.broker.access_state(&request.context)?);
        let mut warnings = warnings::grant(request, &state, rule).await;
        warnings.extend(unreached(effects::apply(request, addition(rule)).await?));
        let verb = if DENIES { "Denied" } else { "Granted" };
        let message = format!("{verb} {} to {}", permission(rule), rule.principal);
        Ok(Outcome { message, warnings, next: page::url(PRINCIPAL_PAGE, &rule.principal) })
    }
}

pub(super) struct Revoke(Acl);

impl Revoke {
    /// The form, with all operations of the ACL selected.
    pub fn url(rule: &Acl) -> Url {
        let url = rule
            .operations
            .each()
            .fold(Url::new(Self::PATH), |url, operation| url.with(operation.name(), CHECKED));
        let url = if rule.effect == Effect::Deny { url.with(DENY, CHECKED) } else { url };
        url.with(PRINCIPAL, &rule.principal).with(RESOURCE, &rule.resource)
    }
}

impl Action for Revoke {
    const PATH: &'static str = "/console/access/revoke";
    const TITLE: &'static str = "Revoke access";
    const TARGET: &'static [&'static str] = &[PRINCIPAL, RESOURCE, DENY];
    const IS_DESTRUCTIVE: bool = true;

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        let target = parse_target(&request.params)?;
        let offered = granted(&request.broker.access_state(&request.context)?, &target)?;
        let verb = if target.effect == Effect::Deny { "stop denying" } else { "revoke" };
        let legend = ui::plain(&format!("Operations to {verb} on {}", target.resource));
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
        let deny = (self.0.effect == Effect::Deny).then_some(("--deny", None));
        command("access revoke", &self.0, deny.as_slice())
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let (rule, state) = (&self.0, request.broker.access_state(&request.context)?);
        let (effects, _) = effects::review(request, removal(&state, rule)?).await?;
        Ok(html! {
            p { "The change also affects connected clients." }
            (effects)
            @for warning in warnings::revoked_acl(request, &state, rule) { p { (ui::text(&warning)) } }
            (action::warned(&lockout::of_acl(request, &state, rule)))
        })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let (rule, before) = (&self.0, request.broker.access_state(&request.context)?);
        let change = removal(&before, rule)?;
        action::require_warned(request, &lockout::of_acl(request, &before, rule))?;
        let mut warnings = warnings::revoked_acl(request, &before, rule);
        warnings.extend(unreached(effects::apply(request, change).await?));
        let verb = if rule.effect == Effect::Deny { "Removed the deny of" } else { "Revoked" };
        let message = format!("{verb} {} from {}", permission(rule), rule.principal);
        Ok(Outcome { message, warnings, next: page::url(PRINCIPAL_PAGE, &rule.principal) })
    }
}

fn addition(rule: &Acl) -> Change {
    Change::Acls(AclChanges::adding(vec![rule.clone()]))
}

fn removal(state: &AccessState, rule: &Acl) -> Result<Change, Error> {
    let similar = rule.operations.with_similar().within(granted(state, rule)?);
    Ok(Change::Acls(AclChanges::removing(vec![rule.with(rule.operations.and(similar))])))
}

fn unreached(result: ChangeResult) -> Vec<String> {
    let ChangeResult::UnreachedNodes(nodes) = result else { return Vec::new() };
    nodes.into_iter().map(remaining::unreachable).collect()
}

/// The result has no operations.
fn parse_target(params: &Params) -> Result<Acl, Error> {
    Ok(Acl {
        principal: fields::parse_principal(params)?,
        resource: params.required_with(RESOURCE, fields::parse_resource)?,
        effect: params.choice(DENY, &[("off", Effect::Allow), (CHECKED, Effect::Deny)])?,
        operations: AclOperations::default(),
    })
}

fn parse_rule(params: &Params) -> Result<Acl, Error> {
    Ok(parse_target(params)?.with(fields::parse_operations(params)?))
}

fn granted(state: &AccessState, target: &Acl) -> Result<AclOperations, Error> {
    let rule = state.rules.iter().find(|rule| rule.key() == target.key());
    rule.map(|rule| rule.operations).ok_or_else(|| {
        Error::new(Reason::NotFound, format!("{} has no ACL for {}", target.principal, target.resource))
    })
}

fn permission(rule: &Acl) -> String {
    format!("{} on {}", rule.operations, rule.resource)
}

fn command(path: &str, rule: &Acl, options: &[(&str, Option<&str>)]) -> String {
    shell::command(
        path,
        &[&rule.principal, &rule.operations.to_string(), &rule.resource.to_string()],
        options,
    )
}
