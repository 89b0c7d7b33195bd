//! The page of one dead letter.

use super::selection::{self, LETTER, Selection};
use super::{cause, index};
use crate::error::{Error, timeout_marker};
use crate::group_page::{self, DEAD_LETTERS, JOB};
use crate::record_view::{self, ValueView};
use crate::request::Request;
use crate::response::Response;
use crate::ui::{self, Page};
use crate::{topic_page, trace_link};
use flotilla_broker::browse::{Converter, Record};
use flotilla_broker::queue::DeadLetter;
use flotilla_types::Reason;
use flotilla_types::plural::counted;
use maud::{Markup, Render, html};

pub(super) const PATH: &str = "/console/dead-letters/letter";

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let (view, selection) = (ValueView::parse(request)?, Selection::parse(&request.params)?);
    let offset = request.params.required_with(LETTER, selection::offset)?;
    let letter = selection
        .read(request, selection.query())
        .await?
        .letters
        .pop()
        .ok_or_else(|| selection.not_found())?;
    let original = read_original(request, &letter).await.map_err(Error::for_read);
    let (status, footer) = (cause::badge(&letter), ui::command(&selection.command("show", &[])));
    let summary = html! { "Job " (job_link(request, &letter)) };
    let trace = trace_link::button(trace_link::of_letter(request, &letter));
    let render = move |converter: &Converter| {
        let copy = Record { schema_id: letter.schema_id, ..Record::parse(&letter.record, letter.timestamp) };
        let record = if letter.is_copy { Some(&copy) } else { original.as_ref().ok() };
        let value = match record {
            Some(record) => view.panel(record.value.as_deref(), converter.decode(record), footer),
            None => {
                let body = ui::empty(
                    "No copy",
                    "The dead letter only refers to the original record, which cannot be read.",
                );
                ui::panel("Value", body).footer(footer).render()
            }
        };
        content(&letter, value, metadata(&letter, record, original.as_ref().err()), record.unwrap_or(&copy))
    };
    let body = request.broker.with_converter(&request.context, &selection.topic, render).await?;
    let page = Page::new(format!("Dead letter {offset}"), body)
        .crumb("Dead letters", index::PATH)
        .crumb(selection.group.as_str(), &selection.queue_url(DEAD_LETTERS).to_string())
        .status(status)
        .summary(summary)
        .actions(html! { (trace) (selection.actions(request)) });
    Ok(page.into())
}

async fn read_original(request: &Request, letter: &DeadLetter) -> Result<Record, Error> {
    if request.broker.topic_route(&request.context, &letter.topic)?.id != letter.topic_id {
        return Err(Error::new(
            Reason::NotFound,
            format!("topic {} was deleted and created again", letter.topic),
        ));
    }
    Ok(request.broker.read_record(&request.context, &letter.topic, letter.partition, letter.offset).await?.0)
}

/// The job's address. It links to the job's page, unless the topic was deleted.
pub(super) fn job_link(request: &Request, letter: &DeadLetter) -> Markup {
    let DeadLetter { topic, partition, offset, group, .. } = letter;
    let exists =
        request.broker.topic_route(&request.context, topic).is_ok_and(|route| route.id == letter.topic_id);
    let address = format!("{topic}/{partition}@{offset}");
    html! {
        @if exists { a href=(group_page::job_url(JOB, group, topic, (*partition, *offset))) { (address) } } @else { (address) }
    }
}

fn content(letter: &DeadLetter, value: Markup, metadata: Markup, record: &Record) -> Markup {
    let reason = html! {
        @if letter.reason.is_empty() { p.muted { "No reason was reported." } } @else { (ui::code("Reason", &letter.reason)) }
        @if !letter.stack.is_empty() { (ui::code("Stack", &letter.stack)) }
    };
    html! {
        div.record-layout {
            div.stack { (ui::panel("Cause", html! { div.stack { (reason) } }).note(cause::explanation(letter))) (value) }
            div.stack {
                (ui::panel("History", history(letter)).note("UTC"))
                (ui::panel("Metadata", metadata))
                (ui::panel("Headers", record_view::headers(&record.headers)))
            }
        }
    }
}

/// A dead letter stores the number of attempts, but the times of only the first delivery and the last failure.
fn history(letter: &DeadLetter) -> Markup {
    let events = [
        ("Produced", Some(letter.timestamp)),
        ("Due for delivery", letter.deliver_at.filter(|time| *time <= letter.at)),
        ("First attempt", letter.first_delivery),
        ("Expired", letter.expire_at.filter(|time| *time <= letter.at)),
    ];
    html! {
        ol.history {
            @for (label, time) in events {
                @if let Some(time) = time { li { span { (label) } (record_view::time(time)) } }
            }
            li {
                div { "Dead-lettered" div.detail { "after " (counted(letter.attempts, "failed attempt")) } }
                (record_view::time(letter.at))
            }
        }
    }
}

/// `error` is the reason why the original record cannot be read.
fn metadata(letter: &DeadLetter, record: Option<&Record>, error: Option<&Error>) -> Markup {
    let position = format!("{}/{}, offset {}", letter.topic, letter.partition, letter.offset);
    let url = topic_page::record_url(topic_page::RECORD, &letter.topic, letter.partition, letter.offset);
    let original = html! {
        @if let Some(error) = error {
            (position) div.detail data-timeout=[timeout_marker(&error.failure)] { (ui::text(&error.failure.message)) }
        } @else {
            a href=(url) { (position) }
        }
    };
    let text = |value: &str| record_view::field(Some(value.as_bytes()));
    ui::properties(html! {
        (ui::property("Original", original))
        @if let Some(record) = record {
            (ui::property("Key", record_view::field(record.key.as_deref())))
            @if let Some(id) = &record.message_id { (ui::property("Message ID", text(id))) }
        }
        @if !letter.trace_id.is_empty() { (ui::property("Trace ID", text(&letter.trace_id))) }
        (ui::property("Stored in", html! { (letter.stored_in.0.as_str()) @if !letter.is_copy { " " (ui::tag("no copy")) } }))
    })
}
