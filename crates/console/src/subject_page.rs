//! The paths, the header and the tabs that the pages of a subject share.

use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::ui::{self, Page};
use crate::url::Url;
use flotilla_broker::schemas::{Format, RegistryView};
use flotilla_types::{Permission, Resource, SchemaVersion, SubjectName};
use maud::{Markup, html};
use std::num::NonZeroU32;

/// The parameter with the subject's name.
pub(crate) const SUBJECT: &str = "subject";
pub(crate) const VERSION: &str = "version";

pub(crate) const LIST: &str = "/console/schemas";
pub(crate) const DETAIL: &str = "/console/schemas/subject";
pub(crate) const VERSIONS: &str = "/console/schemas/versions";
pub(crate) const CHANGES: &str = "/console/schemas/changes";
pub(crate) const REGISTER: &str = "/console/schemas/register";

const TABS: [(&str, &str); 3] = [("Schema", DETAIL), ("Versions", VERSIONS), ("Changes", CHANGES)];

pub(crate) fn url(path: &'static str, subject: &SubjectName) -> Url {
    Url::new(path).with(SUBJECT, subject)
}

pub(crate) fn version_url(subject: &SubjectName, version: SchemaVersion) -> Url {
    url(DETAIL, subject).with(VERSION, version)
}

/// A link if the user may describe the subject. It scans all topics, so do not use it for each row of a table.
pub(crate) fn link(request: &Request, subject: &SubjectName) -> Markup {
    html! {
        @if registry(request).is_ok_and(|registry| registry.may_describe(subject)) {
            a href=(url(DETAIL, subject)) { (subject.as_str()) }
        } @else { (subject.as_str()) }
    }
}

pub(crate) fn version_link(subject: &SubjectName, version: SchemaVersion) -> Markup {
    html! { a href=(version_url(subject, version)) { (subject.as_str()) "@" (version.get()) } }
}

/// The page of a form's subject.
pub(crate) fn back(params: &Params) -> Url {
    params.required::<SubjectName>(SUBJECT).map_or(Url::new(LIST), |subject| url(DETAIL, &subject))
}

pub(crate) fn version(params: &Params, name: &str) -> Result<Option<SchemaVersion>, Error> {
    params.optional_with(name, parse_version)
}

pub(crate) fn parse_version(text: &str) -> Result<SchemaVersion, &'static str> {
    text.parse::<NonZeroU32>()
        .map(|number| SchemaVersion(number.get()))
        .map_err(|_| "expected a version number, from 1")
}

pub(crate) fn registry(request: &Request) -> Result<RegistryView<'_>, Error> {
    Ok(request.broker.local_registry(&request.context)?)
}

/// Whether to offer an action. The broker authorizes the request itself.
pub(crate) fn may(request: &Request, permission: Permission, subject: &SubjectName) -> bool {
    !request.is_read_only
        && request.broker.may(&request.context, permission, &Resource::subject(subject.as_str()))
}

pub(crate) fn format_label(name: &str) -> &str {
    match Format::from_name(name) {
        Some(Format::JsonSchema) => "JSON Schema",
        Some(Format::Protobuf) => "Protobuf",
        Some(Format::Avro) => "Avro",
        None => name,
    }
}

/// `tab` is the path of the current tab.
pub(crate) fn page(
    request: &Request,
    registry: &RegistryView<'_>,
    subject: &SubjectName,
    tab: &str,
    body: Markup,
) -> Page {
    let tabs = TABS.map(|(label, path)| (label, url(path, subject), path == tab));
    let body = html! { @if registry.may_read(subject) { (ui::tabs("Subject", &tabs)) } (body) };
    let actions = html! {
        @if may(request, Permission::Write, subject) { a.button.primary href=(url(REGISTER, subject)) { "New version" } }
    };
    let page = Page::new(subject.as_str(), body).crumb("Schemas", LIST).actions(actions);
    match registry.may_describe(subject).then(|| registry.describe(subject)) {
        Some(Ok(info)) if !info.description.is_empty() => page.summary(ui::text(&info.description)),
        _ => page,
    }
}
