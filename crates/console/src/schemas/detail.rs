//! One version of a subject, with its references and the subject's settings.

use super::compatibility::{self, SetCompatibility};
use super::source;
use crate::action::Action;
use crate::error::Error;
use crate::request::Request;
use crate::response::Response;
use crate::subject_page::{self, DETAIL, SUBJECT, VERSION, format_label, version_link};
use crate::ui::{self, Tone};
use crate::{catalog, group_page, record_view};
use flotilla_broker::schemas::{SchemaInfo, SubjectInfo, VersionEntry};
use flotilla_types::{Permission, SubjectName, shell};
use maud::{Markup, Render, html};

const REFERRERS_SHOWN: usize = 20;

pub(super) fn show(request: &Request) -> Result<Response, Error> {
    let subject: SubjectName = request.params.required(SUBJECT)?;
    let number = subject_page::version(&request.params, VERSION)?;
    let registry = subject_page::registry(request)?;
    // A reference grants access to one version, and `describe` only to the settings.
    let info = registry.may_describe(&subject).then(|| registry.describe(&subject)).transpose()?;
    let settings = info.as_ref().map(|info| settings_panel(request, &subject, info)).unwrap_or_default();
    let (main, details) = if info.is_some() && number.is_none() && !registry.may_read(&subject) {
        let remedy = "It requires read on the subject, or read or write on a topic that uses it.";
        (
            ui::panel("Definition", ui::empty("You may not read this schema", remedy)).render(),
            Markup::default(),
        )
    } else {
        let version = registry.version(&subject, number)?;
        (
            definition_panel(&version, info.as_ref()),
            details_panel(&version, &registry.referrers(&subject, version.version)),
        )
    };
    let body = html! { div.record-layout.schema { (main) div.stack { (details) (settings) } } };
    Ok(subject_page::page(request, &registry, &subject, DETAIL, body).into())
}

fn definition_panel(version: &SchemaInfo, subject: Option<&SubjectInfo>) -> Markup {
    let latest = subject.and_then(|info| info.latest.as_ref()).map(|latest| latest.0);
    let state = html! {
        @if version.is_deleted { (ui::badge(Tone::Warning, "Deleted")) }
        @else if latest == Some(version.version) { (ui::badge(Tone::Good, "Latest")) }
        @else if let Some(latest) = latest { span.detail { "The latest version is " (latest.get()) } }
    };
    let name = format!("{}@{}", version.schema.subject, version.version);
    ui::panel(&format!("Version {}", version.version), source::highlighted(&version.schema))
        .note(format_label(&version.schema.format))
        .actions(state)
        .footer(ui::command(&shell::command("schema get", &[&name], &[])))
        .render()
}

fn details_panel(version: &SchemaInfo, referrers: &[VersionEntry]) -> Markup {
    let schema = &version.schema;
    let labels =
        html! { @for (key, value) in &schema.labels { div { (ui::text(&format!("{key}={value}"))) } } };
    let references = html! {
        @for to in &schema.references { div { code { (ui::text(&to.name)) } " → " (version_link(&to.subject, to.version)) } }
    };
    let users = html! {
        @for user in referrers.iter().take(REFERRERS_SHOWN) { div { (version_link(user.subject(), user.version())) } }
        @if referrers.len() > REFERRERS_SHOWN { "and " (referrers.len() - REFERRERS_SHOWN) " more" }
    };
    let items = html! {
        (ui::property("Schema ID", version.id.get()))
        (ui::property("Registered", html! { (record_view::time(version.created_at)) " UTC" }))
        @if !schema.labels.is_empty() { (ui::property("Labels", labels)) }
        @if !schema.references.is_empty() { (ui::property("References", references)) }
        @if !referrers.is_empty() { (ui::property("Referenced by", users)) }
    };
    ui::panel("This version", ui::properties(items)).render()
}

fn settings_panel(request: &Request, subject: &SubjectName, info: &SubjectInfo) -> Markup {
    let level = html! { (compatibility::level(info)) div.detail { (compatibility::guarantee(info.effective_compatibility)) } };
    let topics = html! {
        @if info.topics.is_empty() { (ui::missing()) } @else {
            (group_page::topic_links(request, info.topics.iter()))
            div.detail { a href=(catalog::search_url(subject.as_str())) { "Topics and their readers" } }
        }
    };
    let items = html! {
        (ui::property("Compatibility", level))
        @if !info.owner.is_empty() { (ui::property("Owner", ui::text(&info.owner))) }
        (ui::property("Required by", topics))
    };
    let actions = html! {
        @if subject_page::may(request, Permission::Alter, subject) {
            a.button href=(subject_page::url(SetCompatibility::PATH, subject)) { (SetCompatibility::TITLE) }
        }
    };
    ui::panel("Subject", ui::properties(items)).actions(actions).render()
}
