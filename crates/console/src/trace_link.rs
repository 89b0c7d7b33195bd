//! Links to traces.
//!
//! A record that a node sampled has no `traceparent` header, so every record gets a link. Its target explains a missing trace.

use crate::request::Request;
use crate::ui::Icon;
use crate::url::Url;
use flotilla_broker::browse::Record;
use flotilla_broker::queue::DeadLetter;
use flotilla_input::trace_target::RecordPosition;
use flotilla_types::trace::{TRACEPARENT, TraceId};
use flotilla_types::{Permission, Resource, TopicName, TraceContext};
use maud::{Markup, html};
use std::fmt::Display;

pub(crate) const LIST: &str = "/console/traces";
pub(crate) const PATH: &str = "/console/traces/trace";
/// The parameter with the argument of `flotilla trace`.
pub(crate) const TARGET: &str = "trace";
/// The parameter with the trace ID from a record's header. A dead letter has it even after the record is deleted.
pub(crate) const CREATED_IN: &str = "created_in";
/// The parameter with the queue group whose stages are shown.
pub(crate) const GROUP: &str = "group";

pub(crate) fn is_allowed(request: &Request) -> bool {
    request.broker.may(&request.context, Permission::Describe, &Resource::CLUSTER)
}

pub(crate) fn url(target: impl Display) -> Url {
    Url::new(PATH).with(TARGET, target)
}

pub(crate) fn of_record(topic: &TopicName, record: &Record) -> Url {
    url(RecordPosition { topic: topic.clone(), partition: record.partition, offset: record.offset })
}

pub(crate) fn of_letter(request: &Request, letter: &DeadLetter) -> Option<Url> {
    if !is_allowed(request) {
        return None;
    }
    let trace = TraceId::parse(&letter.trace_id);
    // In a topic that was created again, the position belongs to another record.
    if request
        .broker
        .topic_route(&request.context, &letter.topic)
        .is_ok_and(|topic| topic.id != letter.topic_id)
    {
        return trace.map(url);
    }
    let position =
        RecordPosition { topic: letter.topic.clone(), partition: letter.partition, offset: letter.offset };
    let link = url(position).with(GROUP, &letter.group);
    Some(match trace {
        Some(trace) => link.with(CREATED_IN, trace),
        None => link,
    })
}

/// The context in a record's `traceparent` header.
pub(crate) fn context(record: &Record) -> Option<TraceContext> {
    TraceContext::parse(&record.headers.iter().rfind(|header| header.key == TRACEPARENT)?.value)
}

/// A table cell. The link is emphasized if the record itself refers to a trace.
pub(crate) fn cell(url: Option<Url>, is_traced: bool) -> Markup {
    let title = if is_traced { "Open trace" } else { "Search for a trace" };
    html! {
        td.trace-link { @if let Some(url) = url { a.traced[is_traced] href=(url) title=(title) { (Icon::Traces) } } }
    }
}

pub(crate) fn button(url: Option<Url>) -> Markup {
    html! { @if let Some(url) = url { a.button href=(url) { (Icon::Traces) "Open trace" } } }
}
