//! The table of the catalog.

use super::load::{self, Selection};
use super::{LIST, SEARCH, export};
use crate::error::Error;
use crate::request::Request;
use crate::response::Response;
use crate::ui::{self, Column, Page};
use crate::url::Url;
use crate::{group_page, partial, subject_page, topic_page};
use flotilla_export::catalog::{Entry, Hidden};
use flotilla_types::TopicName;
use maud::{Markup, html};
use std::collections::BTreeSet;

const READERS_SHOWN: usize = 4;

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let Selection { listing, entries, missing, .. } = load::selection(request).await?;
    let (shown, pagination) = listing.page(entries.iter().collect());
    let columns = [
        listing.sortable(Column::text("Topic"), "topic"),
        listing.sortable(Column::text("Owner"), "owner"),
        Column::text("Schema"),
        listing.sortable(Column::text("Read by"), "-readers"),
        Column::text("Dead-letter topics"),
    ];
    let content = if !shown.is_empty() {
        ui::table("Catalog", &columns, html! { @for entry in shown { (row(request, entry)) } })
    } else if request.params.text(SEARCH).is_some() {
        ui::empty("No matching topics", html! { a href=(LIST) { "Show all topics" } })
    } else {
        ui::empty(
            "No topics",
            "A topic's labels owner and description, its schema and its groups appear here.",
        )
    };
    let panel = ui::panel("Topics", content)
        .actions(html! { @if missing.is_none() && !entries.is_empty() { (export::menu(request)) } })
        .footer(html! { (ui::command("flotilla catalog")) (pagination) });
    let body = html! {
        @if let Some(missing) = &missing { (partial::incomplete(missing, "Groups may be missing, so exporting is disabled.")) }
        (listing.search(LIST, "Search topics, owners, schemas and groups", &[]))
        div.catalog { (panel) }
    };
    Ok(Page::new("Catalog", body).summary("The topics, schemas and groups that you may describe").into())
}

fn row(request: &Request, entry: &Entry) -> Markup {
    html! {
        tr {
            th scope="row" {
                @if let Ok(topic) = TopicName::new(&entry.topic) {
                    a href=(topic_page::first_tab(request, &topic)) { (ui::text(&entry.topic)) }
                }
                @if let Some(text) = &entry.description { div.detail.description { (ui::text(text)) } }
                @if !entry.dead_letters_of.is_empty() {
                    div.detail.description { "Dead letters of " (topics(request, &entry.dead_letters_of)) }
                }
            }
            td.names { (entry.owner.as_deref().map_or_else(ui::missing, ui::text)) }
            td.names { (schema(entry)) }
            td.names { (readers(entry)) }
            td.names { (topics(request, &entry.dead_letter_topics)) }
        }
    }
}

fn topics(request: &Request, names: &BTreeSet<String>) -> Markup {
    let topics: Vec<_> = names.iter().filter_map(|name| TopicName::new(name).ok()).collect();
    if topics.is_empty() { ui::missing() } else { group_page::topic_links(request, topics.iter()) }
}

fn schema(entry: &Entry) -> Markup {
    let Some(subject) = &entry.subject else { return ui::missing() };
    if matches!(entry.hidden, Some(Hidden::Subject)) {
        return html! { (subject) div.detail { "Hidden by ACLs" } };
    }
    html! {
        a href=(Url::new(subject_page::DETAIL).with(subject_page::SUBJECT, subject)) { (subject) }
        div.detail {
            (subject_page::format_label(entry.format.unwrap_or_default()))
            @if let Some(latest) = entry.versions.last() { " · v" (latest) }
            @if let Some(level) = entry.compatibility { " · " (level) }
        }
        @if let Some(list) = &entry.extra_subjects { div.detail { "Also accepts " (list) } }
    }
}

fn readers(entry: &Entry) -> Markup {
    let omitted = entry.groups.len().saturating_sub(READERS_SHOWN);
    html! {
        @for group in entry.groups.iter().take(READERS_SHOWN) {
            div.reader {
                a href=(Url::new(group_page::DETAIL).with(group_page::GROUP, &group.group_id)) { (group.group_id) }
                @if group.dead_letter_topic.is_some() { " " (ui::tag("queue")) }
                @if let Some(filter) = &group.filter { " " span.tag title=(ui::plain(filter)) { "filtered" } }
            }
        }
        @if omitted > 0 {
            div.reader { a href=(Url::new(topic_page::GROUPS).with(topic_page::TOPIC, &entry.topic)) { "and " (omitted) " more" } }
        }
        @if entry.groups.is_empty() { (ui::missing()) }
    }
}
