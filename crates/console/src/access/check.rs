//! Finds the ACL that allows or denies a principal an operation.

use super::acl_changes::Grant;
use super::fields::{self, CHECKED, PRINCIPAL, RESOURCE};
use super::page::{self, CHECK, OWN};
use super::warnings;
use crate::action::Action;
use crate::error::Error;
use crate::request::Request;
use crate::response::Response;
use crate::ui::{self, Tone};
use crate::url::Url;
use flotilla_types::access::Verdict;
use flotilla_types::{Permission, shell};
use maud::{Markup, Render, html};

const OPERATION: &str = "operation";

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    if !request.is_administrator() {
        return Ok(Response::Redirect(Url::new(OWN)));
    }
    let params = &request.params;
    let result = if params.text(PRINCIPAL).is_some() {
        verdict(request).await.unwrap_or_else(|error| error.for_read().render())
    } else {
        let text = "Enter a principal and a resource to see whether an ACL allows the operation.";
        ui::panel("Result", ui::empty("Check a permission", text)).render()
    };
    let notice = page::enforcement(request).await;
    let operations: Vec<(&str, &str)> = Permission::ALL.iter().map(|one| (one.name(), one.name())).collect();
    let controls = html! {
        (ui::field(PRINCIPAL, "Principal").value(fields::value(params, PRINCIPAL)).required())
        (ui::select(OPERATION, "Operation", &operations, fields::value(params, OPERATION)))
        (ui::field(RESOURCE, "Resource").value(fields::value(params, RESOURCE)).placeholder("topic:orders").required())
    };
    Ok(page::tabbed(request, CHECK, html! { (notice) (page::search(ui::toolbar(CHECK, controls))) (result) })
        .into())
}

async fn verdict(request: &Request) -> Result<Markup, Error> {
    let Request { broker, context, params, .. } = request;
    let principal = fields::parse_principal(params)?;
    let operation: Permission = params.required(OPERATION)?;
    let resource = params.required_with(RESOURCE, fields::parse_resource)?;
    let verdict = match broker.check_access(context, principal.clone(), operation, resource.clone()).await? {
        Verdict::Allowed(rule) => {
            let reason = html! { "Allowed by the ACL " code { (ui::text(&rule.to_string())) } };
            ui::notice(Tone::Good, &format!("{principal} may {operation} {resource}"), reason)
        }
        Verdict::Denied(rule) => {
            let reason = html! { "Denied by the ACL " code { (ui::text(&rule.to_string())) } };
            ui::notice(Tone::Danger, &format!("{principal} may not {operation} {resource}"), reason)
        }
        Verdict::NoAcl => {
            let state = broker.access_state(context)?;
            let hint = warnings::principal(request, &state, &principal).await;
            let grant = page::url(Grant::PATH, &principal)
                .with(operation.operation().name(), CHECKED)
                .with(RESOURCE, &resource);
            let reason = html! {
                p { (ui::text(hint.as_deref().unwrap_or("No ACL allows it."))) }
                a.button href=(grant) { (Grant::TITLE) }
            };
            ui::notice(Tone::Danger, &format!("{principal} may not {operation} {resource}"), reason)
        }
    };
    let command = shell::command("access check", &[&principal, operation.name(), &resource.to_string()], &[]);
    Ok(ui::panel("Result", verdict).footer(ui::command(&command)).render())
}
