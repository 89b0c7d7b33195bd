//! The paths, the header and the tabs that the pages of a topic share.

use crate::error::Error;
use crate::request::Request;
use crate::subject_page;
use crate::ui::{self, Page};
use crate::url::Url;
use flotilla_broker::routes::TopicRoute;
use flotilla_types::plural::counted;
use flotilla_types::{Offset, PartitionId, Permission, Resource, TopicName, dead_letter};
use maud::{Markup, html};
use std::sync::Arc;

/// The parameter with the topic's name.
pub(crate) const TOPIC: &str = "topic";

pub(crate) const LIST: &str = "/console/topics";
pub(crate) const RECORDS: &str = "/console/topics/records";
pub(crate) const RECORD: &str = "/console/topics/record";
pub(crate) const PARTITIONS: &str = "/console/topics/partitions";
pub(crate) const GROUPS: &str = "/console/topics/groups";
pub(crate) const SCHEDULES: &str = "/console/topics/schedules";
pub(crate) const SETTINGS: &str = "/console/topics/settings";
pub(crate) const ACCESS: &str = "/console/topics/access";
pub(crate) const PRODUCE: &str = "/console/topics/produce";

const TABS: [(&str, &str); 6] = [
    ("Records", RECORDS),
    ("Partitions", PARTITIONS),
    ("Groups", GROUPS),
    ("Schedules", SCHEDULES),
    ("Access", ACCESS),
    ("Settings", SETTINGS),
];

pub(crate) fn url(path: &'static str, topic: &TopicName) -> Url {
    Url::new(path).with(TOPIC, topic)
}

/// `path` is [`RECORD`] to view the record, or [`PRODUCE`] to resend it.
pub(crate) fn record_url(
    path: &'static str,
    topic: &TopicName,
    partition: PartitionId,
    offset: Offset,
) -> Url {
    url(path, topic).with("partition", partition).with("offset", offset)
}

/// The first tab that the user may view.
pub(crate) fn first_tab(request: &Request, topic: &TopicName) -> Url {
    url(if may(request, Permission::Read, topic) { RECORDS } else { PARTITIONS }, topic)
}

/// The name, as a link if the topic exists and the user may describe it.
pub(crate) fn link(request: &Request, name: &str) -> Markup {
    match TopicName::new(name).ok().filter(|topic| is_visible(request, topic)) {
        Some(topic) => html! { a href=(first_tab(request, &topic)) { (name) } },
        None => html! { (ui::text(name)) },
    }
}

/// `TOPIC/PARTITION`, as a link to its records if the user may read them.
pub(crate) fn partition_link(request: &Request, topic: &TopicName, partition: PartitionId) -> Markup {
    let name = format!("{topic}/{partition}");
    html! {
        @if may(request, Permission::Read, topic) && is_visible(request, topic) {
            a href=(url(RECORDS, topic).with("partition", partition)) { (name) }
        } @else { (name) }
    }
}

fn is_visible(request: &Request, topic: &TopicName) -> bool {
    request.broker.may(&request.context, Permission::Describe, &Resource::topic(topic.as_str()))
        && request.broker.topic_route(&request.context, topic).is_ok()
}

/// Whether to offer a link. The broker authorizes the request itself.
pub(crate) fn may(request: &Request, permission: Permission, topic: &TopicName) -> bool {
    (permission == Permission::Read || !request.is_read_only)
        && request.broker.may(&request.context, permission, &Resource::topic(topic.as_str()))
}

/// The requested topic, from this node's routing table.
pub(crate) fn load(request: &Request) -> Result<Arc<TopicRoute>, Error> {
    let name = request.params.required_with(TOPIC, TopicName::new)?;
    Ok(request.broker.topic_route(&request.context, &name)?)
}

/// `tab` is the path of the current tab.
pub(crate) fn page(request: &Request, topic: &TopicRoute, tab: &str, body: Markup) -> Page {
    let tabs: Vec<_> = TABS
        .into_iter()
        .filter(|&(_, path)| path != RECORDS || may(request, Permission::Read, &topic.name))
        .filter(|&(_, path)| path != ACCESS || request.is_administrator())
        .map(|(label, path)| (label, url(path, &topic.name), path == tab))
        .collect();
    let summary = html! {
        (counted(topic.partitions.len(), "partition")) " · " (counted(replication_factor(topic), "replica"))
        @if let Some(subject) = &topic.config.schema_subject { " · schema " (subject_page::link(request, subject)) }
        @if let Some(list) = &topic.config.schema_extra_subjects { " and " (list.as_str()) }
        @if let Some(source) = topic.labels.get(dead_letter::LABEL) { " · dead letters of " (link(request, source)) }
    };
    let actions = html! {
        @if may(request, Permission::Write, &topic.name) {
            a.button.primary href=(url(PRODUCE, &topic.name)) { "Produce record" }
        }
    };
    Page::new(topic.name.as_str(), html! { (ui::tabs("Topic", &tabs)) (body) })
        .crumb("Topics", LIST)
        .summary(summary)
        .actions(actions)
}

pub(crate) fn replication_factor(topic: &TopicRoute) -> usize {
    topic.partitions.first().map_or(0, |partition| partition.replicas.len())
}
