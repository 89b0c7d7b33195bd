//! The fields of the access forms. A token that is pasted into one is never displayed or logged.

use crate::error::Error;
use crate::params::Params;
use crate::ui;
use flotilla_input::access::principals::{EVERYONE, reject_token};
use flotilla_types::access::{AclOperation, AclOperations};
use flotilla_types::{Operation, ResourcePattern, principal};
use maud::{Markup, html};

pub(super) const PRINCIPAL: &str = "principal";
pub(super) const RESOURCE: &str = "resource";
/// The value of a checked box.
pub(super) const CHECKED: &str = "on";

pub(super) fn is_token(text: &str) -> bool {
    text.split([' ', '"', '\'', '=', ':', ',']).any(|word| reject_token(word).is_err())
}

/// Must precede parsing, because other errors quote the invalid value.
pub(super) fn reject_tokens(params: &Params) -> Result<(), Error> {
    if params.values().any(is_token) {
        return Err(Error::invalid("a field contains a token, which is a secret")
            .with_remedy("Enter its principal or its ID instead. The ID is the 16 digits after flotilla_."));
    }
    Ok(())
}

/// The value to display in a field.
pub(super) fn value<'a>(params: &'a Params, name: &str) -> &'a str {
    params.text(name).filter(|text| !is_token(text)).unwrap_or_default()
}

/// A name, or `*`.
pub(super) fn parse_principal(params: &Params) -> Result<String, Error> {
    reject_tokens(params)?;
    let name = params.required::<String>(PRINCIPAL)?.trim().to_owned();
    if name != EVERYONE {
        principal::check(&name).map_err(Error::invalid)?;
    }
    Ok(name)
}

pub(super) fn parse_resource(text: &str) -> Result<ResourcePattern, String> {
    text.trim().parse()
}

pub(super) fn parse_operations(params: &Params) -> Result<AclOperations, Error> {
    let mut checked = Vec::new();
    for operation in AclOperations::ALL.each() {
        checked.extend(params.choice(operation.name(), &[("off", None), (CHECKED, Some(operation))])?);
    }
    if checked.is_empty() {
        return Err(Error::invalid("expected at least one operation"));
    }
    Ok(checked.into_iter().collect())
}

pub(super) fn principal_field(params: &Params, hint: &str) -> Markup {
    html! { (ui::field(PRINCIPAL, "Principal").value(value(params, PRINCIPAL)).hint(hint).required()) }
}

pub(super) fn operation_boxes(params: &Params, legend: &str, offered: AclOperations) -> Markup {
    html! {
        fieldset.checkboxes {
            legend { (legend) }
            @for operation in offered.each() {
                label {
                    input type="checkbox" name=(operation.name()) checked[params.text(operation.name()) == Some(CHECKED)];
                    span { (operation.name()) } " " span.muted { (meaning(operation)) }
                }
            }
        }
    }
}

fn meaning(operation: AclOperation) -> &'static str {
    match operation.native() {
        _ if !AclOperations::NATIVE.has(operation) => "",
        Operation::Read => "Consume records, join a group, get schemas",
        Operation::Write => "Produce records, run transactions, register schemas",
        Operation::Create => "Create a topic",
        Operation::Delete => "Delete or trim, and purge dead letters",
        Operation::Alter => "Change settings and offsets, and manage nodes",
        Operation::Describe => "View the state. Every allowed operation implies it",
        Operation::Admin => "All operations. On the cluster, full access to everything",
    }
}
