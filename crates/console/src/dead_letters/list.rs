//! A group's dead letters of one topic, oldest first.

use super::selection::{self, AGE, CAUSE, CORRELATION_ID, LETTER, REASON, Selection};
use super::{cause, detail, index};
use crate::error::{Error, timeout_marker};
use crate::group_page::{self, DEAD_LETTERS, GROUP};
use crate::params::Params;
use crate::record_view;
use crate::request::Request;
use crate::response::Response;
use crate::topic_page::{self, TOPIC};
use crate::trace_link;
use crate::ui::{self, Column, Page};
use flotilla_broker::AnyGroup;
use flotilla_broker::monitor::LetterCounts;
use flotilla_broker::queue::{Cause, DeadLetter, LetterPage, ListLetters, QueueGroup};
use flotilla_types::{GroupId, Offset, Permission, Reason, TimestampMs, TopicName, record};
use maud::{Markup, Render, html};
use std::collections::BTreeMap;

/// The stored offset at which the page starts.
const FROM: &str = "from";
const COLUMNS: [Column; 8] = [
    Column::number("Letter"),
    Column::text("Cause"),
    Column::text("Reason"),
    Column::text("Key"),
    Column::number("Attempts"),
    Column::text("Job"),
    Column::number("Dead-lettered"),
    Column::number("Trace"),
];

/// A group's source topics, each with the number of its dead letters.
type Topics = BTreeMap<TopicName, Option<u64>>;

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let id = group_page::id(&request.params)?;
    let from = request.params.optional_with(FROM, selection::offset)?.unwrap_or_default();
    let (group, counts) =
        futures::future::join(load_group(request), request.broker.letter_counts(&request.context)).await;
    let mut topics = topics(&id, group.as_ref().ok(), &counts?);
    let requested = request.params.optional_with(TOPIC, TopicName::new)?;
    let Some(topic) = requested.or_else(|| default_topic(request, &topics)) else {
        return Err(group.err().unwrap_or_else(|| Error::invalid("topic is required")));
    };
    let mut params = request.params.clone();
    params.set(TOPIC, &topic);
    params.set(LETTER, "");
    topics.entry(topic).or_default();
    let content = match (load(request, &params, from).await, &group) {
        // Dead letters outlive their group, so a missing group is an error only if it never had any.
        (Ok((_, page)), Err(error)) if page.end == Offset(0) => return Err(error.clone()),
        (Ok((selection, page)), _) => panel(request, &selection, from, &page, &topics),
        (Err(error), Ok(_)) => html! { div role="alert" { (error) } },
        (Err(error), Err(_)) => return Err(error),
    };
    let body =
        html! { (toolbar(&params, &topics)) (other_topics(&id, &params, &topics)) div.letters { (content) } };
    let page = match group {
        Ok(group) => group_page::queue_page(request, &group, DEAD_LETTERS, body),
        Err(error) => Page::new(id.as_str(), body)
            .crumb("Dead letters", index::PATH)
            .summary(html! { span data-timeout=[timeout_marker(&error.failure)] { (ui::text(&error.failure.message)) } }),
    };
    Ok(page.into())
}

async fn load_group(request: &Request) -> Result<QueueGroup, Error> {
    match group_page::load(request).await? {
        AnyGroup::Queue(group) => Ok(group),
        AnyGroup::Consumer(group) => {
            Err(Error::new(Reason::NotFound, format!("group {} is a consumer group", group.id))
                .with_remedy("Only queue groups have dead letters."))
        }
    }
}

async fn load(request: &Request, params: &Params, from: Offset) -> Result<(Selection, LetterPage), Error> {
    let selection = Selection::parse(params)?;
    let page = selection.read(request, ListLetters { from, ..selection.query() }).await?;
    Ok((selection, page))
}

fn topics(id: &GroupId, group: Option<&QueueGroup>, counts: &LetterCounts) -> Topics {
    let read = group.into_iter().flat_map(|group| &group.partitions).map(|stats| (stats.topic.clone(), None));
    let counted = counts.queues.iter().filter(|queue| queue.group == *id);
    let mut topics: Topics = read.collect();
    topics.extend(counted.map(|queue| (queue.topic.clone(), queue.count)));
    topics
}

/// The first readable topic with the most dead letters.
fn default_topic(request: &Request, topics: &Topics) -> Option<TopicName> {
    let best = topics
        .iter()
        .rev()
        .max_by_key(|&(topic, count)| (topic_page::may(request, Permission::Read, topic), *count));
    best.map(|(topic, _)| topic.clone())
}

fn toolbar(params: &Params, topics: &Topics) -> Markup {
    let value = |name: &str| params.text(name).unwrap_or_default();
    let topics: Vec<_> = topics.keys().map(|topic| (topic.as_str(), topic.as_str())).collect();
    let mut causes = vec![("", "Any")];
    causes.extend(Cause::ALL.map(cause::names));
    let controls = html! {
        (ui::hidden(GROUP, value(GROUP)))
        (ui::search(REASON, "Word in the reason", value(REASON)))
        (ui::select(TOPIC, "Topic", &topics, value(TOPIC)))
        (ui::select(CAUSE, "Cause", &causes, value(CAUSE)))
        (ui::field(AGE, "Age").value(value(AGE)).placeholder("<1h or >7d"))
        (ui::field(CORRELATION_ID, "Correlation ID").value(value(CORRELATION_ID)))
    };
    html! { div.record-toolbar { (ui::toolbar(DEAD_LETTERS, controls)) } }
}

/// The list and its actions cover one topic, but a queue's count covers all.
fn other_topics(group: &GroupId, params: &Params, topics: &Topics) -> Markup {
    let others: Vec<(&TopicName, u64)> = topics
        .iter()
        .map(|(topic, count)| (topic, count.unwrap_or(0)))
        .filter(|(topic, count)| *count > 0 && params.text(TOPIC) != Some(topic.as_str()))
        .collect();
    html! {
        @if !others.is_empty() {
            p.detail {
                "In the queue's other topics: "
                @for (index, (topic, count)) in others.into_iter().enumerate() {
                    @if index > 0 { ", " }
                    a href=(group_page::url(DEAD_LETTERS, group).with(TOPIC, topic)) { (ui::number(count)) " of " (topic.as_str()) }
                }
            }
        }
    }
}

fn panel(
    request: &Request,
    selection: &Selection,
    from: Offset,
    page: &LetterPage,
    topics: &Topics,
) -> Markup {
    let (url, is_first) = (selection.url(DEAD_LETTERS), from == Offset(0));
    let footer = html! {
        (ui::command(&selection.command("list", &[])))
        div.pagination.inline {
            span.number { (page.letters.len()) " shown" }
            @if !is_first { a.button href=(url) { "First" } }
            @if let Some(next) = page.next { a.button href=(url.with(FROM, next)) rel="next" { "Next" } }
        }
    };
    let Some(first) = page.letters.first() else {
        let body = match page.next {
            Some(_) => ui::empty("No matches yet", "The search continues on the next page."),
            None if !is_first => ui::empty("No further dead letters", "Return to the first page."),
            None if selection.is_filtered() => {
                ui::empty("No matching dead letters", "Change or clear the filters.")
            }
            None => ui::empty(
                "No dead letters",
                "Records appear here if they are rejected, fail too often or expire.",
            ),
        };
        return ui::panel("Dead letters", body).footer(footer).render();
    };
    let (now, total) =
        (request.clock.wall(), topics.get(&selection.topic).copied().flatten().unwrap_or(page.total));
    let rows = html! { @for letter in &page.letters { (row(request, selection, letter, now)) } };
    ui::panel("Dead letters", ui::table("Dead letters", &COLUMNS, rows))
        .note(format!("{} in {}, oldest first", ui::number(total), first.stored_in.0))
        .actions(selection.actions(request))
        .footer(footer)
        .render()
}

fn row(request: &Request, selection: &Selection, letter: &DeadLetter, now: TimestampMs) -> Markup {
    let (offset, key) = (letter.stored_offset.get(), record::find_key(&letter.record).ok().flatten());
    html! {
        tr.record data-key=(offset) {
            th.number scope="row" { a href=(selection.queue_url(detail::PATH).with(LETTER, offset)) { (offset) } }
            td { (cause::badge(letter)) }
            td.record-value {
                @if letter.reason.is_empty() { (ui::missing()) } @else { (record_view::value_preview(Some(letter.reason.as_bytes()))) }
            }
            td.record-key { @if letter.is_copy { (record_view::preview(key)) } @else { (ui::tag("no copy")) } }
            td.number { (letter.attempts) }
            td { (detail::job_link(request, letter)) }
            td.number.muted { (group_page::interval(letter.at, now)) " ago" }
            (trace_link::cell(trace_link::of_letter(request, letter), !letter.trace_id.is_empty()))
        }
    }
}
