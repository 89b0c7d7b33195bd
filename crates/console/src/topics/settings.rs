//! The settings and labels of a topic, with links to the actions that change it.

use super::delete::Delete;
use super::fields;
use super::trim::Trim;
use super::update::Update;
use crate::action::Action;
use crate::error::Error;
use crate::request::Request;
use crate::response::Response;
use crate::topic_page::{self, SETTINGS};
use crate::ui::{self, Column};
use flotilla_broker::routes::TopicRoute;
use flotilla_types::format::rfc3339;
use flotilla_types::topic::{Cleanup, Kind};
use flotilla_types::{Permission, Resource, shell};
use maud::{Markup, html};

pub(super) fn show(request: &Request) -> Result<Response, Error> {
    let topic = topic_page::load(request)?;
    request.broker.authorize(
        &request.context,
        Permission::DescribeConfigs,
        Resource::topic(topic.name.as_str()),
    )?;
    let may = |permission| topic_page::may(request, permission, &topic.name);
    let link = |label: &str, path| ui::link_button(label, &topic_page::url(path, &topic.name).to_string());
    let command = shell::command("topic describe", &[topic.name.as_str()], &[("--output", Some("wide"))]);
    let settings = ui::panel("Settings", table(&topic))
        .actions(html! { @if may(Permission::Alter) && may(Permission::AlterConfigs) { (link("Edit", Update::PATH)) } })
        .footer(ui::command(&command));
    let removal = html! {
        p.muted { "Trimming deletes the oldest records and keeps the topic. Both actions show a dry run first." }
        div.inline { (link(Trim::TITLE, Trim::PATH)) (link(Delete::TITLE, Delete::PATH)) }
    };
    let body = html! {
        (settings)
        (ui::columns(html! { (ui::panel("Details", details(&topic))) (ui::panel("Labels", labels(&topic))) }))
        @if may(Permission::Delete) { (ui::panel("Delete data", removal)) }
    };
    Ok(topic_page::page(request, &topic, SETTINGS, body).into())
}

fn table(topic: &TopicRoute) -> Markup {
    let is_compact_only = topic.resolved.cleanup == Cleanup::Compact;
    let rows = html! {
        @for (setting, value) in topic.config.entries() {
            tr {
                th.mono scope="row" { (setting.name) }
                td {
                    @if is_compact_only && matches!(setting.kind, Kind::Retention | Kind::SizeLimit) {
                        div.inline { "unlimited" (ui::tag("compacted")) }
                    }
                    @else if let Some(value) = value { strong { (ui::text(&value.to_string())) } }
                    @else { div.inline { (fields::default_text(setting)) (ui::tag("default")) } }
                }
                td.wrap.muted { (setting.help) }
            }
        }
    };
    ui::table("Settings", &["Setting", "Value", "Description"].map(Column::text), rows)
}

fn details(topic: &TopicRoute) -> Markup {
    ui::properties(html! {
        (ui::property("Topic ID", html! { code { (topic.id.to_wire()) } }))
        (ui::property("Created", rfc3339(topic.created_at)))
        (ui::property("Partitions", ui::number(topic.partitions.len() as u64)))
        (ui::property("Replication factor", topic_page::replication_factor(topic)))
    })
}

fn labels(topic: &TopicRoute) -> Markup {
    if topic.labels.is_empty() {
        return html! { p.muted { "This topic has no labels." } };
    }
    ui::properties(html! { @for (key, value) in &topic.labels { (ui::property(key, ui::text(value))) } })
}
